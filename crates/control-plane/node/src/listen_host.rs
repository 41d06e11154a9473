//! Resolves a host name in `--listen-addr` to an address of this machine.
//!
//! Docker's early documentation uses one (`--listen-addr node01:2377`), but Docker itself accepts only addresses and
//! interfaces. A name that does not resolve to this machine is left unchanged, and `addresses` rejects it.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use swarm_network::addresses::{HostAddress, host_addresses};
use tokio::net::lookup_host;

use crate::addresses::{MANAGER_PORT, split};

/// A machine's own name is usually in its hosts file. If not, this allows for the resolver's second attempt after 5 s.
const LOOKUP_MAX: Duration = Duration::from_secs(10);

/// Replaces a host name in `listen` with this machine's address of that name.
pub(crate) async fn as_address(listen: &str) -> String {
    let found = async {
        let (name, port) = split(listen, MANAGER_PORT)?;
        let host = host_addresses().ok()?;
        if !is_name(name, &host) {
            return None;
        }
        let looked_up = tokio::time::timeout(LOOKUP_MAX, lookup_host((name, port))).await;
        let addresses: Vec<IpAddr> =
            looked_up.ok()?.ok()?.map(|address: SocketAddr| address.ip()).collect();
        Some(SocketAddr::new(own_address(&addresses, &host)?, port).to_string())
    };
    found.await.unwrap_or_else(|| listen.to_owned())
}

/// Whether the text is neither an address nor an interface.
fn is_name(text: &str, host: &[HostAddress]) -> bool {
    !text.is_empty()
        && text.parse::<IpAddr>().is_err()
        && !host.iter().any(|address| address.interface == text)
}

/// The address that other nodes can reach, if there is one. Prefers IPv4, since a node advertises only one address.
fn own_address(found: &[IpAddr], host: &[HostAddress]) -> Option<IpAddr> {
    let is_own = |ip: &&IpAddr| host.iter().any(|address| address.address.addr() == **ip);
    found.iter().filter(is_own).min_by_key(|ip| (ip.is_loopback(), ip.is_ipv6())).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn machine() -> Vec<HostAddress> {
        [("lo", "127.0.0.1/8"), ("eth0", "10.0.0.1/24"), ("eth0", "fd00::1/64")]
            .map(|(interface, address)| HostAddress {
                interface: interface.to_owned(),
                address: address.parse().expect("an address"),
                up: true,
                device: true,
            })
            .to_vec()
    }

    #[test]
    fn a_name_is_neither_an_address_nor_an_interface() {
        for (text, expect) in [
            ("", false),
            ("eth0", false),
            ("10.0.0.9", false),
            ("fd00::9", false),
            ("node01", true),
        ] {
            assert_eq!(is_name(text, &machine()), expect, "{text}");
        }
    }

    #[test]
    fn a_name_resolves_to_an_address_of_this_machine() {
        for (found, expect) in [
            (vec!["127.0.0.1", "fd00::1", "10.0.0.1"], Some("10.0.0.1")),
            (vec!["fd00::1"], Some("fd00::1")),
            (vec!["127.0.0.1"], Some("127.0.0.1")),
            (vec!["127.0.1.1"], None),
            (vec!["10.0.0.2"], None),
            (vec![], None),
        ] {
            let found: Vec<IpAddr> =
                found.iter().map(|ip| ip.parse().expect("an address")).collect();
            let expect = expect.map(|ip: &str| ip.parse().expect("an address"));
            assert_eq!(own_address(&found, &machine()), expect, "{found:?}");
        }
    }

    #[tokio::test]
    async fn leaves_everything_but_names_of_this_machine_unchanged() {
        for listen in ["", "0.0.0.0:2377", "10.0.0.1", ":99", "no such name:2377"] {
            assert_eq!(as_address(listen).await, listen);
        }
        assert_eq!(as_address("localhost:99").await, "127.0.0.1:99");
    }
}
