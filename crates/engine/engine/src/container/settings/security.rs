//! The settings of `--security-opt`.

use bollard_stubs::models::HostConfig;
use oci_spec::runtime::LinuxSeccomp;
use swarm_base::error::{Error, Result};
use swarm_oci::spec::capabilities::CapabilitySet;
use swarm_oci::{apparmor, seccomp};

/// The parsed options.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Security {
    /// `None` is the default profile, `unconfined` is no profile, and anything else is the JSON of a profile, never a
    /// path.
    seccomp: Option<String>,
    pub(crate) no_new_privileges: bool,
    pub(crate) writable_cgroups: bool,
    /// The values of `label=`.
    pub(crate) labels: Vec<String>,
}

impl Security {
    /// Parses the options. Unknown ones are rejected with Docker's message.
    pub(crate) fn of(host: &HostConfig) -> Result<Self> {
        let mut security = Self::default();
        for option in host.security_opt.iter().flatten() {
            let invalid =
                |step: u8| Error::invalid(format!("invalid --security-opt {step}: \"{option}\""));
            if option == "no-new-privileges" {
                security.no_new_privileges = true;
                continue;
            }
            if option == "writable-cgroups" {
                security.writable_cgroups = true;
                continue;
            }
            let pair = option.split_once('=').or_else(|| option.split_once(':'));
            let (key, value) = pair.ok_or_else(|| invalid(1))?;
            match key {
                "no-new-privileges" => {
                    security.no_new_privileges =
                        swarm_base::boolean(value).ok_or_else(|| invalid(2))?;
                }
                "writable-cgroups" => {
                    security.writable_cgroups = value.parse().map_err(|_| invalid(2))?;
                }
                "seccomp" if value == "builtin" => security.seccomp = None,
                "seccomp" => security.seccomp = Some(value.to_owned()),
                // Has no effect if the kernel has no AppArmor, as in Docker.
                "apparmor" => {}
                // Has no effect without the daemon's `--selinux-enabled`, as in Docker.
                "label" if !value.is_empty() => security.labels.push(value.to_owned()),
                _ => return Err(invalid(2)),
            }
        }
        if let Some(profile) = security.seccomp.as_deref().filter(|p| *p != "unconfined") {
            seccomp::parse(profile, CapabilitySet(0))?;
        }
        Ok(security)
    }

    /// The seccomp profile; `None` if the container has none.
    pub(crate) fn profile(
        &self,
        privileged: bool,
        kept: CapabilitySet,
    ) -> Result<Option<LinuxSeccomp>> {
        match self.seccomp.as_deref() {
            Some("unconfined") => Ok(None),
            None if privileged => Ok(None),
            None => seccomp::default_profile(kept).map(Some),
            Some(profile) => seccomp::parse(profile, kept).map(Some),
        }
    }
}

/// The AppArmor profile of a container; `None` if the host has no AppArmor.
pub(crate) fn apparmor_profile(host: &HostConfig) -> Option<String> {
    let options = host.security_opt.iter().flatten().rev();
    let mut wanted =
        options.filter_map(|option| option.strip_prefix("apparmor")?.strip_prefix(['=', ':']));
    apparmor::profile(apparmor::is_supported(), wanted.next(), swarm_oci::spec::is_privileged(host))
}
