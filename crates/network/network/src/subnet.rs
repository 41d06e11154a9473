//! Chooses the default bridge's subnet: the first of Docker's private ranges that overlaps with nothing in use. No side
//! effects.

use std::net::Ipv4Addr;

use ipnet::{IpNet, Ipv4Net};

/// The addresses to which a host may translate its ingress ports, in the order of preference. They are private, like that
/// of Docker's ingress sandbox, because users' firewalls recognize containers by that. Each is the first address of every
/// subnet that contains it, so it takes nothing from any network.
pub const INGRESS_ADDRESSES: [Ipv4Addr; 3] =
    [Ipv4Addr::new(172, 16, 0, 0), Ipv4Addr::new(192, 168, 0, 0), Ipv4Addr::new(10, 0, 0, 0)];

/// The first of [`INGRESS_ADDRESSES`] that no machine has, by the host's addresses and the destinations of its routes.
pub fn choose_ingress_address(own: &[Ipv4Addr], routes: &[Ipv4Net]) -> Option<Ipv4Addr> {
    // Only in a /31 or a /32 is the first address that of a machine.
    let is_routed =
        |address| routes.iter().any(|to| to.prefix_len() >= 31 && to.network() == address);
    INGRESS_ADDRESSES.into_iter().find(|address| !own.contains(address) && !is_routed(*address))
}

/// The first default range that overlaps with none of the subnets in use.
pub fn choose(in_use: &[Ipv4Net]) -> Option<Ipv4Net> {
    candidates().find(|candidate| !in_use.iter().any(|used| overlap(candidate, used)))
}

/// The bridge's previous subnet if it is still free, or else the first free default range.
pub fn choose_with(before: Option<Ipv4Net>, in_use: &[Ipv4Net]) -> Option<Ipv4Net> {
    before
        .filter(|before| !in_use.iter().any(|used| overlap(before, used)))
        .or_else(|| choose(in_use))
}

/// The first free subnet of one family in these pools, which each have the length of their subnets' prefixes.
pub fn choose_from(pools: &[(IpNet, u8)], is_ipv6: bool, in_use: &[IpNet]) -> Option<IpNet> {
    let is_free = |own: &IpNet| !in_use.iter().any(|used| used.contains(own) || own.contains(used));
    let pools = pools.iter().filter(|(base, _)| base.addr().is_ipv6() == is_ipv6);
    // A pool inside a used subnet may have more candidates than can be tried.
    let pools = pools.filter(|(base, _)| !in_use.iter().any(|used| used.contains(base)));
    pools.filter_map(|(base, size)| base.subnets(*size).ok()).flatten().take(1 << 20).find(is_free)
}

/// The bridge's own address in a subnet: the given address, or the first one if only the network is given.
pub fn gateway(subnet: Ipv4Net) -> Option<Ipv4Net> {
    match subnet.prefix_len() {
        32 => return None,
        31 => return Some(subnet),
        _ => {}
    }
    let first = Ipv4Addr::from(u32::from(subnet.network()) + 1);
    let address = if subnet.addr() == subnet.network() { first } else { subnet.addr() };
    Ipv4Net::new(address, subnet.prefix_len()).ok()
}

/// 172.17.0.0/16 to 172.31.0.0/16, then 192.168.0.0/20 onwards.
fn candidates() -> impl Iterator<Item = Ipv4Net> {
    let large = (17..=31).map(|second| (Ipv4Addr::new(172, second, 0, 0), 16));
    let small = (0..16).map(|block| (Ipv4Addr::new(192, 168, block * 16, 0), 20));
    large.chain(small).filter_map(|(address, prefix)| Ipv4Net::new(address, prefix).ok())
}

fn overlap(a: &Ipv4Net, b: &Ipv4Net) -> bool {
    a.contains(&b.network()) || b.contains(&a.network())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn choose_skips_what_overlaps() {
        for (in_use, expect) in [
            (vec![], Some("172.17.0.0/16")),
            (vec!["172.17.0.1/16"], Some("172.18.0.0/16")),
            (vec!["172.17.44.0/24", "172.18.255.255/32"], Some("172.19.0.0/16")),
            (vec!["10.0.0.0/8"], Some("172.17.0.0/16")),
            (vec!["172.16.0.0/12"], Some("192.168.0.0/20")),
            (vec!["172.16.0.0/12", "192.168.1.0/24"], Some("192.168.16.0/20")),
            (vec!["172.16.0.0/12", "192.168.0.0/16"], None),
        ] {
            let subnets: Vec<Ipv4Net> =
                in_use.iter().map(|s| s.parse().expect("a subnet")).collect();
            assert_eq!(choose(&subnets).map(|s| s.to_string()).as_deref(), expect, "{in_use:?}");
        }
    }

    #[test]
    fn the_ingress_address_is_that_of_no_machine() {
        let [first, second, third] = INGRESS_ADDRESSES;
        for (own, routes, expect) in [
            (vec![], vec!["0.0.0.0/0", "172.16.0.0/12", "172.16.0.0/30"], Some(first)),
            (vec![first], vec!["172.16.0.0/24"], Some(second)),
            (vec![], vec!["172.16.0.0/31", "192.168.0.0/32"], Some(third)),
            (vec![first, second, third], vec![], None),
        ] {
            let routes: Vec<Ipv4Net> =
                routes.iter().map(|to| to.parse().expect("a subnet")).collect();
            assert_eq!(choose_ingress_address(&own, &routes), expect, "{own:?} {routes:?}");
        }
    }

    #[test]
    fn gateway_of() {
        for (subnet, expect) in [
            ("172.17.0.0/16", Some("172.17.0.1/16")),
            ("10.1.2.3/24", Some("10.1.2.3/24")),
            ("10.0.0.0/30", Some("10.0.0.1/30")),
            ("10.0.0.0/31", Some("10.0.0.0/31")),
            ("10.0.0.0/32", None),
        ] {
            let gateway = gateway(subnet.parse().expect("a subnet")).map(|g| g.to_string());
            assert_eq!(gateway.as_deref(), expect, "{subnet}");
        }
    }
}
