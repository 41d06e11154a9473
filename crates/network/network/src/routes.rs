//! The private subnets that the host routes to. A container on an overlay network with such a subnet can't reach the
//! machines in it.

use ipnet::Ipv4Net;
use rtnetlink::packet_route::route::RouteType;
use swarm_base::is_public;

use crate::Result;
use crate::netlink::{Netlink, destination_v4};

/// The managers store the list for every node. The largest subnets are kept.
const SUBNETS_MAX: usize = 32;
/// A route to all of 10.0.0.0/8 says nothing of where machines are, and routes to single addresses come and go.
const PREFIX_LENGTHS: std::ops::RangeInclusive<u8> = 9..=30;

/// The destinations of the host's routes in all tables, without the subnets of the engine's own `bridges`. Blocks.
pub fn routed_subnets(bridges: &[Ipv4Net]) -> Result<Vec<Ipv4Net>> {
    let routes = Netlink::open()?.routes_v4()?;
    let unicast = routes.iter().filter(|route| route.header.kind == RouteType::Unicast);
    Ok(select(unicast.filter_map(destination_v4).collect(), bridges))
}

fn select(mut subnets: Vec<Ipv4Net>, bridges: &[Ipv4Net]) -> Vec<Ipv4Net> {
    subnets.retain(|subnet| {
        PREFIX_LENGTHS.contains(&subnet.prefix_len())
            && !is_public(subnet.network().into())
            // The link to the ingress router has such a subnet, and no overlay network does.
            && !subnet.network().is_link_local()
            && !bridges.iter().any(|bridge| bridge.contains(subnet))
    });
    let mut subnets = Ipv4Net::aggregate(&subnets);
    subnets.sort_by_key(Ipv4Net::prefix_len);
    subnets.truncate(SUBNETS_MAX);
    subnets
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_the_private_subnets_of_other_machines() {
        let subnets = |text: &str| -> Vec<Ipv4Net> {
            text.split_whitespace().map(|subnet| subnet.parse().expect("a subnet")).collect()
        };
        for (routes, expect) in [
            ("10.0.1.0/24 10.0.0.0/16 192.168.0.0/24", "10.0.0.0/16 192.168.0.0/24"),
            ("10.0.0.0/8 10.0.1.0/24 10.1.0.1/32", "10.0.1.0/24"),
            ("0.0.0.0/1 198.51.100.0/24 172.17.0.0/16 169.254.0.0/30", ""),
        ] {
            assert_eq!(select(subnets(routes), &subnets("172.17.0.1/16")), subnets(expect));
        }
    }
}
