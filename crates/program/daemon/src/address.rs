//! Parses `--host`: dockerd's formats of an address, with its defaults.
//!
//! An address without a host means localhost, so that nobody exposes a daemon to the network by omitting the host.

use std::fmt;
use std::net::Ipv6Addr;
use std::path::PathBuf;

use anyhow::{Context as _, bail};

/// Where the API listens by default.
pub const DEFAULT_SOCKET: &str = "/run/swarm.sock";
/// The default host of an address.
pub(crate) const LOCALHOST: &str = "localhost";
/// dockerd's ports without and with TLS.
const PORT: u16 = 2375;
const TLS_PORT: u16 = 2376;
/// The file descriptor of the first socket that systemd passes.
const FIRST_PASSED: usize = 3;

/// A socket to listen on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Address {
    /// `unix://path`
    Unix(PathBuf),
    /// `tcp://host:port`
    Tcp {
        /// A name or an address; an IPv6 address without its brackets.
        host: String,
        port: u16,
        /// Whether the user named the host.
        is_chosen: bool,
    },
    /// `fd://` or `fd://3`: all sockets that systemd passes, or one of them by its index from 0.
    Passed(Option<usize>),
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unix(path) => write!(f, "unix://{}", path.display()),
            Self::Tcp { host, port, .. } if host.contains(':') => {
                write!(f, "tcp://[{host}]:{port}")
            }
            Self::Tcp { host, port, .. } => write!(f, "tcp://{host}:{port}"),
            Self::Passed(None) => f.write_str("fd://"),
            Self::Passed(Some(index)) => write!(f, "fd://{}", index + FIRST_PASSED),
        }
    }
}

/// Parses `hosts` and drops duplicates; returns the default socket if there are none.
pub(crate) fn addresses(hosts: &[String], with_tls: bool) -> anyhow::Result<Vec<Address>> {
    let mut found: Vec<Address> = Vec::new();
    for host in hosts {
        let address = parse(host.trim(), with_tls)
            .with_context(|| format!("invalid bind address ({host})"))?;
        if !found.iter().any(|other| other.to_string() == address.to_string()) {
            found.push(address);
        }
    }
    if found.is_empty() {
        found.push(Address::Unix(DEFAULT_SOCKET.into()));
    }
    Ok(found)
}

fn parse(text: &str, with_tls: bool) -> anyhow::Result<Address> {
    let default_port = if with_tls { TLS_PORT } else { PORT };
    let (protocol, rest) = match text.split_once("://") {
        None if text.is_empty() => ("unix", ""),
        None => ("tcp", text),
        Some(parts) => parts,
    };
    match protocol {
        "tcp" => tcp(rest, default_port),
        "unix" if rest.contains("://") => bail!("expected the path of a socket"),
        "unix" if rest.is_empty() => Ok(Address::Unix(DEFAULT_SOCKET.into())),
        "unix" => Ok(Address::Unix(rest.into())),
        "fd" if ["", "*"].contains(&rest) => Ok(Address::Passed(None)),
        "fd" => {
            let number = rest.parse::<usize>().ok();
            let index = number.and_then(|number| number.checked_sub(FIRST_PASSED));
            index.map(|index| Address::Passed(Some(index))).with_context(|| {
                format!("expected fd:// or the number of a passed socket, from {FIRST_PASSED}")
            })
        }
        other => bail!("unsupported proto '{other}'"),
    }
}

fn tcp(text: &str, default_port: u16) -> anyhow::Result<Address> {
    if text.contains('/') {
        bail!("should not contain a path element");
    }
    let (host, port) = match text.strip_prefix('[') {
        Some(rest) => {
            let (host, port) = rest.split_once(']').context("missing ']' in address")?;
            // The name of an interface may follow: `fe80::1%eth0`.
            let address = host.split('%').next().unwrap_or_default();
            address.parse::<Ipv6Addr>().with_context(|| format!("invalid IPv6 address {host}"))?;
            let port = if port.is_empty() { ":" } else { port };
            (host, port.strip_prefix(':').with_context(|| format!("invalid port: {port}"))?)
        }
        None => text.split_once(':').unwrap_or((text, "")),
    };
    if port.contains(':') {
        bail!("an IPv6 address must be in brackets, as in tcp://[::1]:{default_port}");
    }
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    if !text.starts_with('[') && !host.chars().all(is_plain) {
        bail!("invalid host name {host:?}");
    }
    let port = match port {
        "" => default_port,
        port => port.parse().ok().with_context(|| format!("invalid port: {port}"))?,
    };
    let is_chosen = !host.is_empty();
    let host = if is_chosen { host } else { LOCALHOST }.to_owned();
    Ok(Address::Tcp { host, port, is_chosen })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(host: &str, with_tls: bool) -> Result<String, String> {
        addresses(&[host.to_owned()], with_tls)
            .map(|found| found.iter().map(ToString::to_string).collect())
            .map_err(|error| format!("{error:#}"))
    }

    #[test]
    fn parses_dockerds_address_formats() {
        for (host, expect) in [
            ("", "unix:///run/swarm.sock"),
            (" ", "unix:///run/swarm.sock"),
            ("unix://", "unix:///run/swarm.sock"),
            ("unix:///run/a.sock", "unix:///run/a.sock"),
            ("unix://a/b.sock", "unix://a/b.sock"),
            ("tcp://", "tcp://localhost:2375"),
            ("tcp://:2375", "tcp://localhost:2375"),
            (":6666", "tcp://localhost:6666"),
            (" tcp://:7777 ", "tcp://localhost:7777"),
            ("localhost", "tcp://localhost:2375"),
            ("localhost:", "tcp://localhost:2375"),
            ("0.0.0.0", "tcp://0.0.0.0:2375"),
            ("tcp://0.0.0.0:8080", "tcp://0.0.0.0:8080"),
            ("tcp://docker.com:2375", "tcp://docker.com:2375"),
            ("[::1]", "tcp://[::1]:2375"),
            ("[::1]:", "tcp://[::1]:2375"),
            ("tcp://[::]:5555", "tcp://[::]:5555"),
            ("tcp://[fe80::1%eth0]:5555", "tcp://[fe80::1%eth0]:5555"),
            ("fd://", "fd://"),
            ("fd://*", "fd://"),
            ("fd://4", "fd://4"),
        ] {
            assert_eq!(read(host, false).as_deref(), Ok(expect), "{host:?}");
        }
        for (host, expect) in [("tcp://", "tcp://localhost:2376"), ("a:1", "tcp://a:1")] {
            assert_eq!(read(host, true).as_deref(), Ok(expect), "{host:?}");
        }
    }

    #[test]
    fn refuses_invalid_addresses() {
        for (host, expect) in [
            ("udp://127.0.0.1:2375", "unsupported proto 'udp'"),
            ("://", "unsupported proto ''"),
            ("npipe:////./pipe/a", "unsupported proto 'npipe'"),
            ("tcp://unix:///run/a.sock", "should not contain a path element"),
            ("tcp://:2375/path", "should not contain a path element"),
            ("unix://tcp://127.0.0.1", "expected the path of a socket"),
            ("something with spaces", "invalid host name"),
            ("tcp://user@host:1", "invalid host name"),
            ("tcp://:port", "invalid port: port"),
            ("tcp://a:99999", "invalid port: 99999"),
            ("tcp://a:-1", "invalid port: -1"),
            ("tcp://::1", "must be in brackets"),
            ("tcp://[::1", "missing ']'"),
            ("tcp://[a.b]:1", "invalid IPv6 address a.b"),
            ("tcp://[::1]2", "invalid port: 2"),
            ("fd://2", "from 3"),
            ("fd://docker", "from 3"),
        ] {
            let error = read(host, false).expect_err(host);
            assert!(error.starts_with(&format!("invalid bind address ({host}): ")), "{error}");
            assert!(error.contains(expect), "{error}");
        }
    }

    #[test]
    fn drops_duplicate_addresses() {
        let hosts = ["tcp://:1", "localhost:1", "tcp://127.0.0.1:1"].map(str::to_owned);
        assert_eq!(addresses(&hosts, false).expect("addresses").len(), 2);
        let none = addresses(&[], true).expect("the default");
        assert_eq!(none, [Address::Unix(DEFAULT_SOCKET.into())]);
    }
}
