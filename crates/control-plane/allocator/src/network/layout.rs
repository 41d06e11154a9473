//! The IPv4 addresses that an allocated network has for tasks and services.

use std::collections::BTreeSet;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr};

use ipnet::{Ipv4Net, Ipv6Net};
use swarm_proto::v1::{IpamConfig, Network};

use crate::ranges::Ranges;

/// The IPv4 subnets of a network.
#[derive(Debug)]
pub(crate) struct Layout {
    /// Each subnet, with the part of it from which addresses are chosen.
    subnets: Vec<(Ipv4Net, Ipv4Net)>,
    /// Gateways, auxiliary addresses, and the first and last address of each subnet.
    reserved: BTreeSet<u32>,
}

impl Layout {
    /// `None` unless the network is an overlay with an IPv4 subnet.
    pub(crate) fn of(network: &Network) -> Option<Self> {
        let ipam = network.ipam.as_ref().filter(|_| network.is_overlay())?;
        let mut layout = Self { subnets: Vec::new(), reserved: BTreeSet::new() };
        for config in &ipam.configs {
            layout.reserved.extend(reserved(config));
            let Ok(subnet) = config.subnet.parse::<Ipv4Net>() else { continue };
            let range = config.range.parse().ok().filter(|range| subnet.contains(range));
            layout.subnets.push((subnet, range.unwrap_or(subnet)));
            layout.reserved.extend([subnet.network(), subnet.broadcast()].map(Ipv4Addr::to_bits));
        }
        (!layout.subnets.is_empty()).then_some(layout)
    }

    /// The addresses that are given without a request.
    pub(crate) fn usable(&self) -> Ranges {
        let mut usable = Ranges::default();
        for range in Ipv4Net::aggregate(&self.subnets.iter().map(|(_, range)| *range).collect()) {
            usable.insert(range.network().to_bits()..=range.broadcast().to_bits());
        }
        self.reserved.iter().for_each(|address| usable.remove(*address));
        usable
    }

    pub(crate) fn is_reserved(&self, address: u32) -> bool {
        self.reserved.contains(&address)
    }

    /// The address with the prefix length of its subnet; `None` if it is in none.
    pub(crate) fn with_prefix(&self, address: u32) -> Option<Ipv4Net> {
        let address = Ipv4Addr::from_bits(address);
        let (subnet, _) = self.subnets.iter().find(|(subnet, _)| subnet.contains(&address))?;
        Ipv4Net::new(address, subnet.prefix_len()).ok()
    }
}

impl fmt::Display for Layout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = |(subnet, range): &(Ipv4Net, Ipv4Net)| {
            if subnet == range { subnet.to_string() } else { format!("{subnet} (range {range})") }
        };
        f.write_str(&self.subnets.iter().map(name).collect::<Vec<_>>().join(", "))
    }
}

/// The gateway and the auxiliary addresses. One of IPv6 reserves the IPv4 address from which it would be derived.
fn reserved(config: &IpamConfig) -> impl Iterator<Item = u32> {
    let prefix = config.subnet.parse::<Ipv6Net>().ok().map(|subnet| subnet.network().to_bits());
    let addresses = config.reserved.values().chain([&config.gateway]);
    addresses.filter_map(move |text| match text.parse().ok()? {
        IpAddr::V4(address) => Some(address.to_bits()),
        IpAddr::V6(address) => u32::try_from(address.to_bits().checked_sub(prefix?)?).ok(),
    })
}
