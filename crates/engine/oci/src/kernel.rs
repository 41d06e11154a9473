//! Kernel versions, and the oldest one that the engine runs on.

use std::fmt;
use std::str::FromStr;

use serde::Deserialize;
use swarm_base::error::{Error, Result};

/// Every mount of a container needs mount_setattr(2) from Linux 5.12, and ingress ports need packet rules from 5.13.
const OLDEST: KernelVersion = KernelVersion(5, 13);

/// Refuses a kernel on which no container would start.
pub fn check_kernel() -> Result<()> {
    check_release(&release())
}

fn check_release(release: &str) -> Result<()> {
    if release.parse().is_ok_and(|version: KernelVersion| version < OLDEST) {
        return Err(Error::system(format!(
            "Linux {release} is too old: swarm needs Linux {OLDEST} or later"
        )));
    }
    Ok(())
}

/// The running kernel's release, such as `6.1.0-28-amd64`.
fn release() -> String {
    let name = nix::sys::utsname::uname();
    name.map_or_default(|name| name.release().to_string_lossy().into_owned())
}

/// Major and minor number, as in a seccomp profile's `minKernel`: `4.8`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct KernelVersion(u32, u32);

/// A text does not start with a major and a minor number.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid kernel version: {text:?}, expected 'VersionMajor.VersionMinor'")]
pub(crate) struct InvalidKernelVersion {
    text: String,
}

impl KernelVersion {
    /// The running kernel's version. One that can't be parsed counts as the oldest.
    pub(crate) fn running() -> Self {
        release().parse().unwrap_or(OLDEST)
    }
}

impl fmt::Display for KernelVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.0, self.1)
    }
}

impl FromStr for KernelVersion {
    type Err = InvalidKernelVersion;

    fn from_str(text: &str) -> std::result::Result<Self, InvalidKernelVersion> {
        let mut numbers = text.split(|c: char| !c.is_ascii_digit()).map(str::parse);
        match (numbers.next(), numbers.next()) {
            (Some(Ok(major)), Some(Ok(minor))) => Ok(Self(major, minor)),
            _ => Err(InvalidKernelVersion { text: text.to_owned() }),
        }
    }
}

impl TryFrom<String> for KernelVersion {
    type Error = InvalidKernelVersion;

    fn try_from(text: String) -> std::result::Result<Self, InvalidKernelVersion> {
        text.parse()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compares_by_number() {
        let version = |text: &str| text.parse::<KernelVersion>();
        assert!(version("6.18.44-fc").expect("a version") > version("6.9").expect("a version"));
        assert_eq!(version("4.8"), Ok(KernelVersion(4, 8)));
        assert!(version("four").is_err());
    }

    #[test]
    fn refuses_old_kernels_by_name() {
        for release in ["5.13.0", "5.14.0-503.el9.x86_64", "6.1.0-28-arm64", "10.0", "custom"] {
            assert!(check_release(release).is_ok(), "{release}");
        }
        for release in ["5.12.19", "5.10.0-33-amd64", "4.18.0-553.el8.x86_64"] {
            assert_eq!(
                check_release(release).expect_err("too old").to_string(),
                format!("Linux {release} is too old: swarm needs Linux 5.13 or later")
            );
        }
    }
}
