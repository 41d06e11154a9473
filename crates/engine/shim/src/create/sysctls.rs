//! Applies a container's kernel settings, and refuses those that would change the host.

use std::fs::File;
use std::io::{self, Write as _};
use std::path::Path;

use nix::fcntl::{OFlag, openat};
use nix::sys::stat::Mode;
use oci_spec::runtime::LinuxNamespaceType::{Ipc, Network, Uts};
use oci_spec::runtime::{Linux, LinuxNamespaceType};
use swarm_files::mount_tree::MountTree;

use crate::failure::{During as _, Failure};

/// The settings of System V IPC, in `/proc/sys/kernel`.
const OF_IPC: [&str; 8] =
    ["msgmax", "msgmnb", "msgmni", "sem", "shmall", "shmmax", "shmmni", "shm_rmid_forced"];

/// This process must be in the container's namespaces. It uses a new procfs, in which no mount of the container can
/// stand in for a setting. In the host's, a lookup would take longer with every container.
pub(super) fn apply(linux: &Linux) -> Result<(), Failure> {
    let own: Vec<_> =
        linux.namespaces().iter().flatten().map(|namespace| namespace.typ()).collect();
    let settings = || linux.sysctl().iter().flatten();
    // The namespaces may be those of another container, so a refusal must come before any change.
    for (name, _) in settings() {
        if let Some(why) = refusal(name, &own) {
            return Err(Failure { exit_code: 128, message: format!("sysctl {name} {why}") });
        }
    }
    let proc = MountTree::create("proc", Path::new("proc"), &[]).during("procfs")?;
    for (name, value) in settings() {
        // No `..` survives this.
        let path = format!("sys/{}", name.replace('.', "/"));
        let file = openat(&proc, path.as_str(), OFlag::O_WRONLY | OFlag::O_CLOEXEC, Mode::empty());
        file.map_err(io::Error::from)
            .and_then(|file| File::from(file).write_all(value.as_bytes()))
            .during(format_args!("sysctl {name}: write /proc/{path}"))?;
    }
    Ok(())
}

/// Why a container with these namespaces may not have a setting, in runc's words.
fn refusal(name: &str, own: &[LinuxNamespaceType]) -> Option<&'static str> {
    const GLOBAL: &str = "is not in a separate kernel namespace";
    const IN_HOST_IPC: &str = "is not allowed in the hosts ipc namespace";
    let (namespace, why) = match name.split(['.', '/']).collect::<Vec<_>>()[..] {
        ["net", ..] => (Network, "not allowed in host network namespace"),
        ["fs", "mqueue", ..] => (Ipc, IN_HOST_IPC),
        ["kernel", setting] if OF_IPC.contains(&setting) => (Ipc, IN_HOST_IPC),
        ["kernel", "domainname"] => (Uts, GLOBAL),
        ["kernel", "hostname"] => {
            return Some("is not allowed as it conflicts with the OCI hostname field");
        }
        _ => return Some(GLOBAL),
    };
    (!own.contains(&namespace)).then_some(why)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: [LinuxNamespaceType; 3] = [Ipc, Network, Uts];

    #[test]
    fn a_setting_needs_its_namespace() {
        for (name, needed) in [
            ("net.core.somaxconn", Network),
            ("net/core/somaxconn", Network),
            ("fs.mqueue.msg_max", Ipc),
            ("kernel.sem", Ipc),
            ("kernel.domainname", Uts),
        ] {
            for own in ALL {
                assert_eq!(refusal(name, &[own]).is_none(), own == needed, "{name} with {own}");
            }
        }
    }

    #[test]
    fn settings_of_the_whole_machine_are_refused() {
        for name in
            ["vm.swappiness", "kernel/core_pattern", "kernel.hostname", "fs.file-max", ".net.x", ""]
        {
            assert!(refusal(name, &ALL).is_some(), "{name}");
        }
    }
}
