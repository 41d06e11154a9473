//! The address of a receiver of logs. Pure.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// Where a receiver listens.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Address {
    Tcp(HostPort),
    Udp(HostPort),
    /// A socket for streams or for datagrams.
    Unix(PathBuf),
}

/// A host, without the brackets of an IPv6 address, and a port.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct HostPort {
    pub(super) host: String,
    pub(super) port: u16,
}

impl HostPort {
    /// Parses the part of a URL after its scheme, and ignores a path. Without a host it means this machine.
    pub(super) fn parse(text: &str, default_port: Option<u16>) -> Option<Self> {
        let text = text.split('/').next().unwrap_or(text);
        let (host, port) = match text.strip_prefix('[') {
            Some(rest) => rest.split_once(']')?,
            None => text.split_at(text.find(':').unwrap_or(text.len())),
        };
        let port = match port {
            "" => default_port?,
            port => port.strip_prefix(':')?.parse().ok()?,
        };
        let host = if host.is_empty() { "127.0.0.1" } else { host };
        let is_plain = !host.contains(|c: char| c.is_whitespace() || c.is_control());
        is_plain.then(|| Self { host: host.to_owned(), port })
    }
}

/// The scheme of a URL, which may be empty, and the rest.
pub(super) fn split_scheme(url: &str) -> (&str, &str) {
    url.split_once("://").unwrap_or(("", url))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_hosts_and_ports() {
        for (text, expect) in [
            ("a:1", Some(("a", 1))),
            ("a", Some(("a", 9))),
            (":1", Some(("127.0.0.1", 1))),
            ("[::1]:1/", Some(("::1", 1))),
            ("[::1]", Some(("::1", 9))),
            ("a:65536", None),
            ("::1", None),
            ("[::1", None),
        ] {
            let found = HostPort::parse(text, Some(9));
            assert_eq!(found.as_ref().map(|own| (own.host.as_str(), own.port)), expect, "{text}");
        }
    }
}
