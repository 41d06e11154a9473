//! Whether the calling thread's namespace reaches others over IPv6. Nothing here sends a packet.

use std::fs;
use std::net::{IpAddr, Ipv6Addr};

use crate::addresses::source_towards;

/// An address that is reserved for documentation, and that hardly anybody uses for that. Only a default route leads to it.
const OUTSIDE: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0xffff, 0xffff, 0, 0, 0, 0x83);
/// How the names of engines' bridges begin. Their subnets say nothing about the host's own link.
const BRIDGE_PREFIXES: [&str; 3] = ["br-", "docker", "swarm"];

/// The source of packets to the outside, if there is a default route and an address that can use it.
pub fn way_out() -> Option<Ipv6Addr> {
    match source_towards(OUTSIDE.into())? {
        IpAddr::V6(source) if !source.is_unicast_link_local() && !source.is_loopback() => {
            Some(source)
        }
        _ => None,
    }
}

/// Whether the host has a way out, or a global address. A private address alone, such as that of a VPN, does not count.
pub fn is_connected() -> bool {
    // Unlike netlink, this table does not visit the link of every container.
    way_out().is_some()
        || fs::read_to_string("/proc/thread-self/net/if_inet6").is_ok_and(|it| has_global(&it))
}

/// Whether a link has this address.
pub(crate) fn has_address(link: &str, address: Ipv6Addr) -> bool {
    let table = fs::read_to_string("/proc/thread-self/net/if_inet6").unwrap_or_default();
    addresses(&table).any(|own| own == (address, link))
}

fn has_global(table: &str) -> bool {
    addresses(table).any(|(address, link)| {
        address.to_bits() >> 125 == 1 && !BRIDGE_PREFIXES.iter().any(|it| link.starts_with(it))
    })
}

/// The addresses in the kernel's table, each with the name of its link.
fn addresses(table: &str) -> impl Iterator<Item = (Ipv6Addr, &str)> {
    table.lines().filter_map(|line| {
        let mut fields = line.split_ascii_whitespace();
        let address = u128::from_str_radix(fields.next()?, 16).ok()?;
        Some((Ipv6Addr::from_bits(address), fields.next_back()?))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_global_address_of_the_hosts_own_links_counts() {
        for (line, expect) in [
            ("00000000000000000000000000000001 01 80 10 80       lo", false),
            ("fe800000000000000000000000000001 02 40 20 80     eth0", false),
            ("fd7a115ca1e000000000000000000001 03 80 00 80 tailscale0", false),
            ("20010db8000100000000000000000001 04 40 00 80   swarm0", false),
            ("20010db8000100000000000000000001 02 40 00 80     eth0", true),
            ("", false),
        ] {
            assert_eq!(has_global(line), expect, "{line}");
        }
    }
}
