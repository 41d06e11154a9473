//! What an operator sets for a user. The command line and the leader parse it in the same way.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;
use std::time::Duration;

use rustls_pki_types::DnsName;

/// The most that a certificate's common name may have.
const NAME_BYTES_MAX: usize = 64;
const MANAGER_PORT: u16 = 2377;
const DAY: u64 = 24 * 3600;

/// Why a setting is invalid. Users see these texts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum InvalidSetting {
    #[error(
        "a user's name has 2 to {NAME_BYTES_MAX} characters: lowercase letters and digits, and after the first also . _ + -"
    )]
    Name,
    #[error("the role must be viewer, deployer or admin")]
    Role,
    #[error("a deployer needs at least one --stack")]
    NoStack,
    #[error(
        "only a deployer takes --network, --port, --image and --domain, and an admin takes no --stack"
    )]
    NeedlessGrant,
    #[error(
        "a user's stack has a name of lowercase letters and digits, and after the first also -"
    )]
    Stack,
    #[error("a network must be named like shared_proxy, and can't be bridge, host or ingress")]
    Network,
    #[error("a port must be a number from 1 to 65535, or a range such as 8000-8099")]
    Port,
    #[error("an image must be named by its repository, without a tag or a digest")]
    Image,
    #[error("a domain must be like shop.example.org, or like *.example.org for all names below it")]
    Domain,
    #[error(
        "a deployer can have at most {} stacks, networks, ports, images and domains together",
        crate::grant::ENTRIES_MAX
    )]
    LargeGrant,
    #[error("the address must be a host name or an IP address, with or without a port")]
    Address,
    #[error("the expiry must be a duration from 1s to 3650d, such as 12h or 90d")]
    Lifetime,
}

/// A user's name. It is also valid as the name of a file and of a Docker context.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UserName(String);

impl FromStr for UserName {
    type Err = InvalidSetting;

    fn from_str(text: &str) -> Result<Self, InvalidSetting> {
        let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
        let is_valid = (2..=NAME_BYTES_MAX).contains(&text.len())
            && text.starts_with(is_plain)
            && text.chars().all(|c| is_plain(c) || "._+-".contains(c));
        is_valid.then(|| Self(text.to_owned())).ok_or(InvalidSetting::Name)
    }
}

impl fmt::Display for UserName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Where a user reaches a manager.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Address {
    /// By an IP address, which the manager may not know as its own, as behind NAT.
    Ip(SocketAddr),
    /// By a host name and a port.
    Name(String, u16),
}

impl FromStr for Address {
    type Err = InvalidSetting;

    fn from_str(text: &str) -> Result<Self, InvalidSetting> {
        let text = text.trim_prefix("tcp://");
        let ip = text.trim_matches(['[', ']']).parse::<IpAddr>();
        if let Ok(addr) = text.parse().or(ip.map(|ip| SocketAddr::new(ip, MANAGER_PORT))) {
            let is_usable = addr.port() != 0 && !addr.ip().is_unspecified();
            return is_usable.then_some(Self::Ip(addr)).ok_or(InvalidSetting::Address);
        }
        let (host, port) = match text.split_once(':') {
            Some((host, port)) => (host, port.parse().ok().filter(|port| *port != 0)),
            None => (text, Some(MANAGER_PORT)),
        };
        let port = port.filter(|_| DnsName::try_from(host).is_ok());
        port.map(|port| Self::Name(host.to_owned(), port)).ok_or(InvalidSetting::Address)
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ip(addr) => addr.fmt(f),
            Self::Name(host, port) => write!(f, "{host}:{port}"),
        }
    }
}

/// How long credentials are valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lifetime(u64);

impl Lifetime {
    /// As long as a node's certificate.
    pub const DEFAULT: Self = Self(90 * DAY);

    /// Checks a number of seconds.
    pub fn from_seconds(seconds: u64) -> Result<Self, InvalidSetting> {
        (1..=3650 * DAY).contains(&seconds).then_some(Self(seconds)).ok_or(InvalidSetting::Lifetime)
    }

    /// The number of seconds.
    pub fn seconds(self) -> u64 {
        self.0
    }
}

/// Reads a duration as Docker writes it, or a number of days.
impl FromStr for Lifetime {
    type Err = InvalidSetting;

    fn from_str(text: &str) -> Result<Self, InvalidSetting> {
        let seconds = match text.strip_suffix('d') {
            Some(days) => days.parse().ok().and_then(|days: u64| days.checked_mul(DAY)),
            None => swarm_base::duration(text).as_ref().map(Duration::as_secs),
        };
        Self::from_seconds(seconds.unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_plain() {
        for name in ["ab", "ci-2.shop_eu+x", &"a".repeat(64)] {
            assert!(name.parse::<UserName>().is_ok(), "{name}");
        }
        for name in
            ["", "a", "Alice", "-a", "..", "a/b", "a b", "(root)", "é", "a\n", &"a".repeat(65)]
        {
            assert_eq!(name.parse::<UserName>(), Err(InvalidSetting::Name), "{name}");
        }
    }

    #[test]
    fn addresses_get_the_managers_port() {
        for (text, expect) in [
            ("10.0.0.1", Some("10.0.0.1:2377")),
            ("tcp://10.0.0.1:443", Some("10.0.0.1:443")),
            ("fd00::1", Some("[fd00::1]:2377")),
            ("[fd00::1]", Some("[fd00::1]:2377")),
            ("[fd00::1]:1", Some("[fd00::1]:1")),
            ("swarm.example.org", Some("swarm.example.org:2377")),
            ("node1:2378", Some("node1:2378")),
            ("", None),
            ("0.0.0.0:2377", None),
            ("10.0.0.1:0", None),
            ("10.0.0.256", None),
            ("node1:", None),
            ("node1/path", None),
            ("ssh://node1", None),
        ] {
            let address = text.parse::<Address>().ok().map(|address| address.to_string());
            assert_eq!(address.as_deref(), expect, "{text}");
        }
    }

    #[test]
    fn lifetimes_have_bounds() {
        for (text, expect) in [
            ("1s", Some(1)),
            ("1h30m", Some(5400)),
            ("3650d", Some(3650 * DAY)),
            ("3651d", None),
            ("999999999999999999d", None),
            ("500ms", None),
            ("0", None),
            ("-1h", None),
            ("90", None),
        ] {
            assert_eq!(text.parse().ok().map(Lifetime::seconds), expect, "{text}");
        }
    }
}
