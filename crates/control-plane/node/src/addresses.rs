//! Chooses the addresses that a member listens on and advertises, from the user's options and the machine's interfaces.
//!
//! Mirrors moby's `daemon/cluster/listen_addr.go`. The crate `network` chooses among interfaces.

use std::net::{IpAddr, SocketAddr};

use ipnet::Ipv4Net;
use swarm_network::addresses::{HostAddress, host_addresses, source_towards};
use swarm_network::advertise::{AdvertiseError, resolve as resolve_host, resolve_advertise};

use crate::error::NodeError;

/// The port that managers listen on by default.
pub(crate) const MANAGER_PORT: u16 = 2377;

/// The addresses of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Addresses {
    /// Where a manager listens.
    pub(crate) listen: SocketAddr,
    /// The address that other nodes dial. None if a worker could not determine it.
    pub(crate) advertise: Option<SocketAddr>,
    /// The data path's address, if it differs from the advertised one.
    pub(crate) data_path: Option<IpAddr>,
    /// Whether the user has named none of them.
    pub(crate) is_detected: bool,
}

impl Addresses {
    /// For a node whose advertised address was only detected: its tunnels use the address through which it reaches the
    /// managers, which may be that of a VPN.
    pub(crate) fn detect_data_path(&mut self, managers: &[String]) {
        let manager = managers.iter().find_map(|text| split(text, MANAGER_PORT)?.0.parse().ok());
        let source = manager.and_then(source_towards).filter(|source| !source.is_loopback());
        let differs = |source: &IpAddr| self.advertise.is_some_and(|own| own.ip() != *source);
        if self.data_path.is_none() && self.listen.ip().is_unspecified() {
            self.data_path = source.filter(differs);
        }
    }
}

/// The user's options. Empty strings mean defaults.
pub(crate) struct Given<'a> {
    pub(crate) listen: &'a str,
    pub(crate) advertise: &'a str,
    pub(crate) data_path: &'a str,
    pub(crate) default_advertise: &'a str,
    /// The engine's own subnets, which other nodes cannot reach.
    pub(crate) managed: &'a [Ipv4Net],
}

/// Resolves the user's options on this machine. The first manager must know its address (`must_advertise`). A joining
/// node can leave it open, since the manager that it dials sees the address.
pub(crate) fn resolve(given: &Given<'_>, must_advertise: bool) -> Result<Addresses, NodeError> {
    let host = host_addresses().map_err(|error| NodeError::system(error.to_string()))?;
    resolve_on(given, must_advertise, &host)
}

fn resolve_on(
    given: &Given<'_>,
    must_advertise: bool,
    host: &[HostAddress],
) -> Result<Addresses, NodeError> {
    let (listen_host, listen_port) =
        split(given.listen, MANAGER_PORT).ok_or_else(|| invalid(&AdvertiseError::BadListen))?;
    let listen_host = if listen_host.is_empty() { "0.0.0.0" } else { listen_host };
    let listen_ip =
        resolve_host(listen_host, host, true).map_err(|_| invalid(&AdvertiseError::BadListen))?;
    let listen = SocketAddr::new(listen_ip, listen_port);
    let (advertise_host, port) = split(given.advertise, listen_port)
        .ok_or_else(|| invalid(&AdvertiseError::BadAdvertise))?;
    // If the manager listens on a single address, it also advertises that one.
    let listen_text = listen_ip.to_string();
    let advertise_host = match advertise_host {
        "" if given.default_advertise.is_empty() && !listen_ip.is_unspecified() => &*listen_text,
        text => text,
    };
    let advertise =
        match resolve_advertise(advertise_host, given.default_advertise, host, given.managed) {
            Ok(ip) => Some(SocketAddr::new(ip, port)),
            Err(error) if must_advertise || !given.advertise.is_empty() => {
                return Err(invalid(&error));
            }
            Err(_) => None,
        };
    let data_path = match given.data_path {
        "" => None,
        text => Some(
            resolve_host(text, host, false).map_err(|_| invalid(&AdvertiseError::BadDataPath))?,
        ),
    };
    let named = [advertise_host, given.default_advertise, given.data_path];
    let is_detected = named.iter().all(|text| text.is_empty());
    Ok(Addresses { listen, advertise, data_path, is_detected })
}

fn invalid(error: &AdvertiseError) -> NodeError {
    NodeError::invalid(error.to_string())
}

/// Splits `host`, `host:port`, `[v6]:port` or a bare IPv6 address into host and port. None if the port is not a number.
pub(crate) fn split(text: &str, default_port: u16) -> Option<(&str, u16)> {
    if let Some(rest) = text.strip_prefix('[') {
        let (host, port) = rest.split_once(']')?;
        return match port {
            "" => Some((host, default_port)),
            port => Some((host, port.strip_prefix(':')?.parse().ok()?)),
        };
    }
    match text.split_once(':') {
        Some((host, port)) if !port.contains(':') => Some((host, port.parse().ok()?)),
        _ => Some((text, default_port)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn splits_hosts_from_ports() {
        for (text, expect) in [
            ("", Some(("", 2377))),
            ("eth0", Some(("eth0", 2377))),
            ("10.0.0.1:99", Some(("10.0.0.1", 99))),
            ("[::1]:99", Some(("::1", 99))),
            ("[::1]", Some(("::1", 2377))),
            ("fe80::1", Some(("fe80::1", 2377))),
            ("10.0.0.1:port", None),
            ("10.0.0.1:99999", None),
        ] {
            assert_eq!(split(text, 2377), expect, "{text}");
        }
    }
}
