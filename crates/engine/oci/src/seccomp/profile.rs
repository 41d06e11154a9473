//! Docker's seccomp profiles: rules that depend on the container's capabilities and the machine's architecture.
//!
//! Mirrors moby's `profiles/seccomp`: resolving a profile produces a plain OCI `linux.seccomp`.

use oci_spec::OciSpecError;
use oci_spec::runtime::{
    Arch, LinuxSeccomp, LinuxSeccompAction, LinuxSeccompArg, LinuxSeccompBuilder, LinuxSyscall,
    LinuxSyscallBuilder,
};
use serde::Deserialize;
use swarm_base::error::{Error, Result};
use swarm_http::json;

use crate::kernel::KernelVersion;
use crate::spec::capabilities::CapabilitySet;

pub(super) const DEFAULT: &str = include_str!("default.json");
/// Go's name for this machine's architecture.
const ARCHITECTURE: &str = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
/// libseccomp's name for it.
pub(super) const NATIVE: Arch =
    if cfg!(target_arch = "aarch64") { Arch::ScmpArchAarch64 } else { Arch::ScmpArchX86_64 };
/// The architecture of the older, 32-bit programs that this machine also runs.
const OLDER: Arch =
    if cfg!(target_arch = "aarch64") { Arch::ScmpArchArm } else { Arch::ScmpArchX86 };

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Profile {
    default_action: LinuxSeccompAction,
    default_errno_ret: Option<u32>,
    #[serde(default)]
    architectures: Vec<Arch>,
    #[serde(default)]
    arch_map: Vec<ArchitectureFamily>,
    #[serde(default)]
    syscalls: Vec<Rule>,
}

/// An architecture, and the others whose programs it also runs.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct ArchitectureFamily {
    architecture: Arch,
    #[serde(default)]
    sub_architectures: Vec<Arch>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Rule {
    #[serde(default)]
    names: Vec<String>,
    /// The old form with one name per rule.
    name: Option<String>,
    action: LinuxSeccompAction,
    errno_ret: Option<u32>,
    args: Option<Vec<LinuxSeccompArg>>,
    includes: Option<Condition>,
    excludes: Option<Condition>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Condition {
    #[serde(default)]
    caps: Vec<String>,
    #[serde(default)]
    arches: Vec<String>,
    /// Matches kernels from this version on, such as `4.8`.
    min_kernel: Option<KernelVersion>,
}

/// Docker's default profile for a container with these capabilities.
pub fn default_profile(capabilities: CapabilitySet) -> Result<LinuxSeccomp> {
    let mut profile = parse(DEFAULT, capabilities)?;
    profile.set_architectures(Some(vec![NATIVE, OLDER]));
    Ok(profile)
}

/// Resolves a user's profile (its JSON text).
pub fn parse(text: &str, capabilities: CapabilitySet) -> Result<LinuxSeccomp> {
    let profile: Profile = json::from_bytes(text.as_bytes()).map_err(|e| {
        Error::invalid(format!("Decoding seccomp profile failed: {e}")).with_source(e)
    })?;
    if !profile.architectures.is_empty() && !profile.arch_map.is_empty() {
        return Err(Error::invalid(
            "Decoding seccomp profile failed: 'architectures' and 'archMap' were specified in the seccomp profile, use either 'architectures' or 'archMap'",
        ));
    }
    if profile.syscalls.iter().any(|rule| rule.name.is_some() && !rule.names.is_empty()) {
        return Err(Error::invalid(
            "Decoding seccomp profile failed: 'name' and 'names' were specified in the seccomp profile, use either 'name' or 'names'",
        ));
    }

    let mut architectures = profile.architectures;
    for family in profile.arch_map.into_iter().filter(|family| family.architecture == NATIVE) {
        architectures.push(family.architecture);
        architectures.extend(family.sub_architectures);
    }

    let kernel = KernelVersion::running();
    let wanted = profile.syscalls.into_iter().filter(|rule| applies(rule, capabilities, kernel));
    let syscalls = wanted.map(resolve).collect::<std::result::Result<Vec<_>, _>>();

    let mut builder = LinuxSeccompBuilder::default().default_action(profile.default_action);
    if let Some(errno) = profile.default_errno_ret {
        builder = builder.default_errno_ret(errno);
    }
    if !architectures.is_empty() {
        builder = builder.architectures(architectures);
    }
    syscalls
        .and_then(|syscalls| builder.syscalls(syscalls).build())
        .map_err(|e| Error::invalid(format!("Decoding seccomp profile failed: {e}")).with_source(e))
}

fn applies(rule: &Rule, capabilities: CapabilitySet, kernel: KernelVersion) -> bool {
    let architecture = |list: &[String]| list.iter().any(|name| name == ARCHITECTURE);
    let included = rule.includes.as_ref().is_none_or(|condition| {
        condition.caps.iter().all(|cap| capabilities.has(cap))
            && (condition.arches.is_empty() || architecture(&condition.arches))
            && condition.min_kernel.is_none_or(|wanted| kernel >= wanted)
    });
    let excluded = rule.excludes.as_ref().is_some_and(|condition| {
        condition.caps.iter().any(|cap| capabilities.has(cap))
            || architecture(&condition.arches)
            || condition.min_kernel.is_some_and(|wanted| kernel >= wanted)
    });
    included && !excluded
}

fn resolve(rule: Rule) -> std::result::Result<LinuxSyscall, OciSpecError> {
    let mut names = rule.names;
    names.extend(rule.name);
    let mut builder = LinuxSyscallBuilder::default().names(names).action(rule.action);
    if let Some(errno) = rule.errno_ret {
        builder = builder.errno_ret(errno);
    }
    if let Some(args) = rule.args.filter(|args| !args.is_empty()) {
        builder = builder.args(args);
    }
    builder.build()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resolves_by_capability() {
        let permits = |bits: u64, name: &str| {
            let profile = default_profile(CapabilitySet(bits)).expect("the default profile");
            let rules = profile.syscalls().clone().unwrap_or_default();
            rules.iter().any(|rule| {
                rule.action() == LinuxSeccompAction::ScmpActAllow
                    && rule.args().is_none()
                    && rule.names().iter().any(|n| n == name)
            })
        };
        let sys_admin = 1 << 21;
        assert!(permits(0, "read") && !permits(0, "mount") && permits(sys_admin, "mount"));
        assert!(!permits(0, "clone3") && permits(sys_admin, "clone3"));
        let by_kernel = |version: &str| {
            let rule = format!(
                r#"{{ "names": ["read"], "action": "SCMP_ACT_ALLOW", "includes": {{ "minKernel": "{version}" }} }}"#
            );
            let text = format!(r#"{{ "defaultAction": "SCMP_ACT_ERRNO", "syscalls": [{rule}] }}"#);
            parse(&text, CapabilitySet(0))
                .map(|profile| profile.syscalls().iter().flatten().count())
        };
        assert_eq!(by_kernel("4.8").ok(), Some(1));
        assert_eq!(by_kernel("999.0").ok(), Some(0));
        assert!(by_kernel("new").is_err());
        let as_go_reads_it = r#"{ "DefaultAction": "SCMP_ACT_ERRNO", "architectures": null, "archMap": null,
            "Syscalls": [{ "Names": ["read"], "action": "SCMP_ACT_ALLOW", "args": null, "includes": { "caps": null } }] }"#;
        let rules =
            parse(as_go_reads_it, CapabilitySet(0)).map(|p| p.syscalls().iter().flatten().count());
        assert_eq!(rules.ok(), Some(1));
        let twice = r#"{ "defaultAction": "SCMP_ACT_ERRNO",
            "syscalls": [{ "name": "read", "names": ["write"], "action": "SCMP_ACT_ALLOW" }] }"#;
        assert!(parse(twice, CapabilitySet(0)).is_err());
        let broken = parse("{", CapabilitySet(0)).map_err(|e| e.to_string());
        assert!(broken.is_err_and(|m| m.starts_with("Decoding seccomp profile failed")));
    }
}
