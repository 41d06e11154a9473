//! AppArmor: chooses the profile that confines a container, and provides the default profile.
//!
//! Mirrors moby. The profile has the same name as Docker's, so `--security-opt apparmor=docker-default` and profiles
//! that refer to it work here too. Each daemon loads it for its first container, in place of an older version. It
//! loads it again if it is missing, since an upgrade of the host's AppArmor package unloads profiles that it does not know.

use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

use parking_lot::Mutex;
use swarm_base::error::{Error, Result};

/// The name of the default profile.
const DEFAULT: &str = "docker-default";
/// The name that stands for no confinement.
pub const UNCONFINED: &str = "unconfined";
const ENABLED: &str = "/sys/module/apparmor/parameters/enabled";
const LOADED: &str = "/sys/kernel/security/apparmor/profiles";
const PARSER: &str = "/sbin/apparmor_parser";
/// Without an ABI, the parser may leave out the rules for networks. From 4.0 on, `network` excludes Unix sockets.
const ABI: (&str, &str) = ("/etc/apparmor.d/abi/3.0", "abi <abi/3.0>,\n");

/// The default profile. Other mechanisms restrict files and capabilities. This profile also forbids mounting, changing
/// kernel settings in /proc and /sys, and tracing processes that are not in containers.
const PROFILE: &str = r#"#include <tunables/global>

profile docker-default flags=(attach_disconnected,mediate_deleted) {
  #include <abstractions/base>

  file,
  network,
  # The seccomp profile forbids these too, but can't see the arguments of socketcall(2) in 32-bit programs.
  deny network alg,
  deny network vsock,
  capability,
  umount,
  deny mount,

  # Signals come from the daemon and other unconfined processes of the host, from runtimes, and from containers.
  signal (receive) peer=unconfined,
  signal (receive) peer=runc,
  signal (receive) peer=crun,
  signal (send, receive) peer=docker-default,
  ptrace (trace, read, tracedby, readby) peer=docker-default,

  # In /proc, a container may write only to the files of its processes and to kernel.shm*.
  deny @{PROC}/* w,
  deny @{PROC}/{[^1-9],[^1-9][^0-9],[^1-9s][^0-9y][^0-9s],[^1-9][^0-9][^0-9][^0-9/]*}/** w,
  deny @{PROC}/sys/[^k]** w,
  deny @{PROC}/sys/kernel/{?,??,[^s][^h][^m]**} w,
  deny @{PROC}/sysrq-trigger rwklx,
  deny @{PROC}/kcore rwklx,

  # In /sys, it may only use its cgroups.
  deny /sys/[^f]*/** wklx,
  deny /sys/f[^s]*/** wklx,
  deny /sys/fs/[^c]*/** wklx,
  deny /sys/fs/c[^g]*/** wklx,
  deny /sys/fs/cg[^r]*/** wklx,
  deny /sys/firmware/** rwklx,
  deny /sys/devices/virtual/powercap/** rwklx,
  deny /sys/kernel/security/** rwklx,
}
"#;

/// Whether AppArmor is enabled in the kernel and profiles can be loaded.
pub fn is_supported() -> bool {
    let enabled = fs::read_to_string(ENABLED).is_ok_and(|text| text.starts_with('Y'));
    enabled && Path::new(PARSER).exists()
}

/// The profile of a container; `None` if the host has no AppArmor, whatever the container asks for.
pub fn profile(supported: bool, wanted: Option<&str>, privileged: bool) -> Option<String> {
    let default = if privileged { UNCONFINED } else { DEFAULT };
    supported.then(|| wanted.filter(|name| !name.is_empty()).unwrap_or(default).to_owned())
}

/// Loads the default profile if a container needs it and the kernel may not have this version.
pub fn ensure_loaded(profile: &str) -> Result<()> {
    // Containers that start together wait for one run of the parser.
    static HAS_LOADED: Mutex<bool> = Mutex::new(false);
    let mut has_loaded = HAS_LOADED.lock();
    let is_present = || is_loaded(&fs::read_to_string(LOADED).unwrap_or_default());
    if profile != DEFAULT || (*has_loaded && is_present()) {
        return Ok(());
    }
    let failed = |why: String| {
        let message =
            "AppArmor enabled on system but the docker-default profile could not be loaded";
        Error::system(format!("{message}: {why}"))
    };
    let mut parser = Command::new(PARSER)
        .arg("-Kr")
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(|error| failed(error.to_string()))?;
    if let Some(mut input) = parser.stdin.take() {
        // If the parser exits early, its stderr says why.
        let _ = input.write_all(text().as_bytes());
    }
    let output = parser.wait_with_output().map_err(|error| failed(error.to_string()))?;
    if output.status.success() {
        *has_loaded = true;
        return Ok(());
    }
    Err(failed(String::from_utf8_lossy(&output.stderr).trim().to_owned()))
}

/// The default profile for this host's parser.
fn text() -> String {
    [if Path::new(ABI.0).exists() { ABI.1 } else { "" }, PROFILE].concat()
}

/// Searches the kernel's list of profiles, which has lines like `docker-default (enforce)`.
fn is_loaded(profiles: &str) -> bool {
    profiles.lines().any(|line| line.split(' ').next() == Some(DEFAULT))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chooses_the_profile_as_docker_does() {
        let check = |wanted, privileged, expect: &str| {
            assert_eq!(profile(true, wanted, privileged).as_deref(), Some(expect));
            assert_eq!(profile(false, wanted, privileged), None);
        };
        check(None, false, "docker-default");
        check(Some(""), false, "docker-default");
        check(None, true, "unconfined");
        check(Some("web"), true, "web");
        check(Some("unconfined"), false, "unconfined");
        assert!(is_loaded("man_groff (enforce)\ndocker-default (enforce)\n"));
        assert!(!is_loaded("docker-default-2 (enforce)\n"));
    }

    #[test]
    fn the_parser_accepts_the_default_profile() {
        if !swarm_testkit::require(Path::new(PARSER).exists(), "needs apparmor_parser") {
            return;
        }
        let directory = tempfile::tempdir().expect("directory");
        let path = directory.path().join("profile");
        fs::write(&path, text()).expect("write");
        let mut parser = Command::new(PARSER);
        let output = parser.args(["--skip-kernel-load", "--skip-cache"]).arg(&path).output();
        let output = output.expect("the parser runs");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }
}
