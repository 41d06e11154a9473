//! The only way for a test to skip its checks: it names what the machine lacks.
//!
//! Test runners hide the output of tests that pass, so the reasons also go to the file `SKIP_LOG`, which `./dev test`
//! prints at its end.

use std::fs::File;
use std::io::Write;

/// Whether a test can run here. If not, reports the reason; with `CI=true` that is a failure instead.
#[must_use]
pub fn require(condition: bool, reason: &str) -> bool {
    let is_ci = std::env::var("CI").as_deref() == Ok("true");
    assert!(condition || !is_ci, "tests must not be skipped in CI: {reason}");
    optional(condition, reason)
}

/// Like [`require`], for a program that only `./dev nightly` installs. It is a failure only with `ALL_TOOLS=true`.
#[must_use]
pub fn optional_tool(is_installed: bool, reason: &str) -> bool {
    let is_required = std::env::var("ALL_TOOLS").as_deref() == Ok("true");
    assert!(is_installed || !is_required, "no tool may be missing with ALL_TOOLS=true: {reason}");
    optional(is_installed, reason)
}

/// Like [`require`], but never a failure. Only for features of the kernel, which can't be installed.
#[must_use]
pub fn optional(condition: bool, reason: &str) -> bool {
    if !condition {
        report(reason);
    }
    condition
}

/// Whether the test runs as root.
#[must_use]
pub fn require_root() -> bool {
    require(nix::unistd::geteuid().is_root(), "needs root")
}

/// Whether hosts can be created here: needs root and the commands that hosts use.
#[must_use]
pub fn require_hosts() -> bool {
    require_root() && ["nsenter", "unshare", "sleep"].into_iter().all(require_command)
}

/// Whether the hosts of a [rough](crate::Lab::rough) lab can be created here.
#[must_use]
pub fn require_rough_hosts() -> bool {
    require_hosts()
        && require_command("ip")
        && require(std::path::Path::new("/dev/net/tun").exists(), "needs TAP devices")
}

/// Whether a command is installed.
#[must_use]
pub fn require_command(name: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let found = std::env::split_paths(&path).any(|directory| directory.join(name).is_file());
    require(found, &format!("needs the command {name}"))
}

fn report(reason: &str) {
    println!("skipped: {reason}");
    if let Some(path) = std::env::var_os("SKIP_LOG") {
        let line = format!("{}: {reason}\n", std::thread::current().name().unwrap_or("a test"));
        let mut log = File::options().create(true).append(true).open(path).expect("open SKIP_LOG");
        log.write_all(line.as_bytes()).expect("write to SKIP_LOG");
    }
}
