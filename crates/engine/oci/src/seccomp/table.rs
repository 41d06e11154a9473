//! The numbers of system calls on each architecture, by the names that profiles use, which are libseccomp's.

use std::str::FromStr;

use oci_spec::runtime::Arch;

use super::profile::NATIVE;

/// 32-bit ARM has a few calls of its own from this number on, far beyond those that all architectures share.
pub(super) const ARM_PRIVATE_NUMBERS: u32 = 0x000f_0000;
/// Those calls in the order of their numbers, which begin at 1.
const ARM_PRIVATE_CALLS: [&str; 6] =
    ["breakpoint", "cacheflush", "usr26", "usr32", "set_tls", "get_tls"];

/// The system calls of one architecture.
pub(super) struct Table {
    /// `AUDIT_ARCH_…` of `linux/audit.h`.
    pub(super) kernel_name: u32,
    /// Returns `None` if the architecture has no such call.
    pub(super) number: fn(&str) -> Option<u32>,
}

impl Table {
    /// Returns `None` if the architecture, such as x32, has no programs of its own on this machine.
    pub(super) fn of(architecture: Arch) -> Option<Self> {
        match architecture {
            Arch::ScmpArchNative => Self::of(NATIVE),
            Arch::ScmpArchX86_64 => Some(Self { kernel_name: 0xc000_003e, number: x86_64 }),
            Arch::ScmpArchX86 => Some(Self { kernel_name: 0x4000_0003, number: x86 }),
            Arch::ScmpArchAarch64 => Some(Self { kernel_name: 0xc000_00b7, number: aarch64 }),
            Arch::ScmpArchArm => Some(Self { kernel_name: 0x4000_0028, number: arm }),
            _ => None,
        }
    }
}

fn x86_64(name: &str) -> Option<u32> {
    syscalls::x86_64::Sysno::from_str(name).ok()?.id().try_into().ok()
}

fn x86(name: &str) -> Option<u32> {
    syscalls::x86::Sysno::from_str(name).ok()?.id().try_into().ok()
}

fn aarch64(name: &str) -> Option<u32> {
    // The crate `syscalls` has another name for this call.
    let name = if name == "newfstatat" { "fstatat" } else { name };
    syscalls::aarch64::Sysno::from_str(name).ok()?.id().try_into().ok()
}

fn arm(name: &str) -> Option<u32> {
    if let Some((number, _)) = (1..).zip(ARM_PRIVATE_CALLS).find(|(_, call)| *call == name) {
        return Some(ARM_PRIVATE_NUMBERS + number);
    }
    // The kernel has two names for this call.
    let name = if name == "sync_file_range2" { "arm_sync_file_range" } else { name };
    syscalls::arm::Sysno::from_str(name).ok()?.id().try_into().ok()
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use serde_json::Value;
    use swarm_testkit::require_command;

    use super::super::profile::DEFAULT;
    use super::*;

    /// With libseccomp's names for them.
    const ARCHITECTURES: [(Arch, &str); 4] = [
        (Arch::ScmpArchX86_64, "x86_64"),
        (Arch::ScmpArchX86, "x86"),
        (Arch::ScmpArchAarch64, "aarch64"),
        (Arch::ScmpArchArm, "arm"),
    ];

    fn number(architecture: Arch, name: &str) -> Option<u32> {
        (Table::of(architecture).expect("a table").number)(name)
    }

    fn names_of_default_profile() -> Vec<String> {
        let profile: Value = serde_json::from_str(DEFAULT).expect("JSON");
        let rules = profile["syscalls"].as_array().expect("rules");
        let names = rules.iter().flat_map(|rule| rule["names"].as_array().expect("names"));
        names.map(|name| name.as_str().expect("a name").to_owned()).collect()
    }

    #[test]
    fn every_name_of_the_default_profile_is_a_call() {
        let mut unknown = names_of_default_profile();
        unknown.retain(|name| ARCHITECTURES.iter().all(|(own, _)| number(*own, name).is_none()));
        assert_eq!(unknown, ["riscv_hwprobe"]);
    }

    #[test]
    fn names_resolve_as_in_libseccomp_on_each_architecture() {
        if !require_command("scmp_sys_resolver") {
            return;
        }
        for (architecture, label) in ARCHITECTURES {
            let mut compared = 0;
            for name in names_of_default_profile() {
                let mut resolver = Command::new("scmp_sys_resolver");
                let output = resolver.args(["-a", label, &name]).output().expect("its output");
                // The number is negative if the architecture lacks the call, or libseccomp is older than it.
                if let Ok(expected) = String::from_utf8_lossy(&output.stdout).trim().parse() {
                    assert_eq!(number(architecture, &name), Some(expected), "{name} on {label}");
                    compared += 1;
                }
            }
            assert!(compared > 250, "{compared} calls on {label}");
        }
    }
}
