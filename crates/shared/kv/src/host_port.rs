//! The address of a store's host, or of an engine that a discovery service lists: `host:port`.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr};

use swarm_base::log::shown;
use swarm_http::url::masked;
use thiserror::Error;

/// The maximum length of a DNS name (RFC 1035).
const HOST_CHARACTERS_MAX: usize = 253;

/// The address where a store or an engine listens.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HostPort {
    /// A name or an IP address, without brackets.
    pub host: String,
    /// The port as it was written.
    pub port: String,
}

/// An invalid address, with Go's error message.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("address {address}: {problem}")]
pub struct HostPortError {
    address: String,
    problem: &'static str,
}

impl HostPortError {
    /// An error about this address, whose password is hidden.
    pub fn new(address: &str, problem: &'static str) -> Self {
        Self { address: shown(&masked(address), 80), problem }
    }
}

impl HostPort {
    /// Parses an address like Go's `net.SplitHostPort`, but also rejects hosts and ports that can't be dialled. An
    /// empty host is the local machine.
    ///
    /// # Errors
    /// [`HostPortError`], which says what is wrong.
    pub fn parse(address: &str) -> Result<Self, HostPortError> {
        let failed = |problem| HostPortError::new(address, problem);
        let (host, port) = match address.strip_prefix('[') {
            Some(rest) => {
                let (host, after) =
                    rest.split_once(']').ok_or_else(|| failed("missing ']' in address"))?;
                if !is_ipv6(host) {
                    return Err(failed("no IPv6 address in brackets"));
                }
                match after.strip_prefix(':') {
                    Some(port) if !port.contains(':') => (host, port),
                    Some(_) => return Err(failed("too many colons in address")),
                    None => return Err(failed("missing port in address")),
                }
            }
            None => {
                let (host, port) =
                    address.rsplit_once(':').ok_or_else(|| failed("missing port in address"))?;
                if host.contains(':') {
                    return Err(failed("too many colons in address"));
                }
                if !host.chars().all(is_of_name) {
                    return Err(failed("invalid character in address"));
                }
                (host, port)
            }
        };
        if host.chars().nth(HOST_CHARACTERS_MAX).is_some() {
            return Err(failed("host name too long in address"));
        }
        // Check for digits first: `parse` would also accept a sign.
        let is_port = port.bytes().all(|byte| byte.is_ascii_digit())
            && port.parse::<u16>().is_ok_and(|port| port > 0);
        if is_port {
            Ok(Self { host: host.to_owned(), port: port.to_owned() })
        } else {
            Err(failed("invalid port in address"))
        }
    }
}

/// Letters of any language are allowed, because names are passed to DNS as they are.
fn is_of_name(c: char) -> bool {
    c.is_alphanumeric() || "-_.".contains(c)
}

/// Accepts a zone, too: `fe80::1%eth0`.
fn is_ipv6(host: &str) -> bool {
    let (address, zone) = host.split_once('%').unwrap_or((host, "0"));
    address.parse::<Ipv6Addr>().is_ok() && !zone.is_empty() && zone.chars().all(is_of_name)
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

/// Whether other machines can dial this address: it has a numeric port, and its host is neither empty nor unspecified.
pub fn is_dialable(text: &str) -> bool {
    let is_own = |host: &str| {
        host.is_empty() || host.parse::<IpAddr>().is_ok_and(|address| address.is_unspecified())
    };
    HostPort::parse(text).is_ok_and(|entry| !is_own(&entry.host))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_host_and_port() {
        for (text, expect) in [
            ("1.1.1.1:1111", true),
            ("hostname:1111", true),
            ("host-name_42:1111", true),
            ("[2001:db8:0:f101::3]:2375", true),
            ("127.0.0.1:65535", true),
            (":2375", false),
            ("0.0.0.0:2375", false),
            ("[::]:2375", false),
            ("[::1]:2375", true),
            ("1.1.1.1", false),
            ("1.1.1.1:", false),
            ("hostname:0", false),
            ("hostname:65536", false),
            ("hostname:-1", false),
            ("http://hostname:1", false),
            ("1.1.1.1: 4000", false),
            ("1.1.1.1:m2", false),
            ("2001:db8:0:f101::3:2375", false),
            ("[2001:db8::3]:3:2375", false),
            ("[2001:db8::3", false),
            ("[fe80::1%eth0]:2375", true),
            ("[fe80::1%]:2375", false),
            ("[[]:", false),
            ("[[]:2375", false),
            ("[]:2375", false),
            ("[a]:2375", false),
            ("[10.0.0.1]:2375", false),
            ("a]:2375", false),
            ("a[:2375", false),
            ("hostname:+1", false),
            ("me:secret@hostname:1", false),
            ("me@hostname:1", false),
            ("host\u{feff}name:1", false),
            ("b\u{fc}cher.example:1", true),
        ] {
            assert_eq!(is_dialable(text), expect, "{text}");
        }
        let named = |length: usize| is_dialable(&format!("{}:1", "a".repeat(length)));
        assert!(named(253) && !named(254));
        assert!(HostPort::parse(":2375").is_ok(), "an engine beside its manager");
        let shown = HostPort::parse("[::1]:2375").map(|entry| entry.to_string());
        assert_eq!(shown.as_deref(), Ok("[::1]:2375"));
        let refused = HostPort::parse("1.1.1.1").expect_err("no port").to_string();
        assert_eq!(refused, "address 1.1.1.1: missing port in address");
        let refused = HostPort::parse("tcp://me:secret@a:1").expect_err("no password").to_string();
        assert_eq!(refused, "address tcp://xxxxx:xxxxx@a:1: too many colons in address");
    }
}
