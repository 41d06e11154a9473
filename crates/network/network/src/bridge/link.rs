//! The bridge's own interface: created or taken over, with its address and the kernel settings that it needs.

use std::net::{IpAddr, Ipv4Addr};

use ipnet::{IpNet, Ipv4Net};
use rtnetlink::packet_route::address::{AddressAttribute, AddressMessage};

use crate::firewall::forwarding::{self, IpVersion};
use crate::netlink::{Netlink, destination_v4, link_kind};
use crate::{Error, MacAddress, Result, nft, subnet, sysctl};

use super::{BridgeConfig, GatewayMode};

/// Creates the bridge or takes it over; returns its index, and its address with the subnet's prefix.
///
/// The subnet is the configured one, or else that of an existing bridge, or else the one in the state file if it is
/// still free, or else the first free one. A bridge without IPv4 gets 0.0.0.0/0, which nothing uses.
pub(super) fn ensure(
    netlink: &mut Netlink,
    config: &BridgeConfig,
    recorded: Option<Ipv4Net>,
) -> Result<(u32, Ipv4Net)> {
    let existing = netlink.link_by_name(&config.name)?;
    if existing.as_ref().is_some_and(|link| link_kind(link).as_deref() != Some("bridge")) {
        return Err(Error::NotABridge(config.name.clone()));
    }
    let present = match &existing {
        Some(link) => addresses_of(netlink, link.header.index)?,
        None => Vec::new(),
    };
    let mut subnet = Ipv4Net::default();
    if config.has_ipv4 {
        let chosen = match config.bip.or_else(|| present.first().copied()) {
            Some(subnet) => subnet,
            None => choose(netlink, recorded, &[], &config.pools)?,
        };
        subnet = subnet::gateway(chosen).ok_or(Error::SubnetTooSmall(chosen))?;
    }
    let index = match existing {
        Some(link) => link.header.index,
        None => create(netlink, config, subnet.addr())?,
    };
    if config.has_address_v4() {
        for other in present.iter().filter(|other| **other != subnet && !config.keeps_addresses) {
            netlink.delete_address(index, *other)?;
        }
        netlink.add_address(index, subnet)?;
    }
    let name = &config.name;
    // A container must not become the host's router by sending router advertisements.
    sysctl::set_if_present(&format!("ipv6/conf/{name}/accept_ra"), "0")?;
    if config.mode_v6 == GatewayMode::Isolated {
        // Containers would reach the host at the bridge's link-local address.
        sysctl::set_if_present(&format!("ipv6/conf/{name}/disable_ipv6"), "1")?;
    } else if let Some(address) = config.ipv6 {
        sysctl::set(&format!("ipv6/conf/{name}/accept_dad"), "0")?;
        sysctl::set(&format!("ipv6/conf/{name}/disable_ipv6"), "0")?;
        netlink.add_address_v6(index, address)?;
    }
    netlink.set_link_group(index, nft::BRIDGE_GROUP)?;
    netlink.link_up(index)?;
    Ok((index, subnet))
}

/// Lets the kernel forward packets, and route those from the host's loopback to the bridge.
pub(super) fn allow_forwarding(config: &BridgeConfig) -> Result<()> {
    if config.internal {
        return Ok(());
    }
    if config.ip_forward && config.ipv6.is_some() {
        forwarding::enable(IpVersion::V6)?;
    }
    if config.ip_forward && config.has_ipv4 {
        forwarding::enable(IpVersion::V4)?;
    }
    // Only the packet rules keep containers from the host's loopback.
    let routes_loopback = if config.has_rules && config.has_ipv4 { "1" } else { "0" };
    sysctl::set(&format!("ipv4/conf/{}/route_localnet", config.name), routes_loopback)
}

/// Makes the bridge's frames pass the packet rules, whatever the host's setting is. Returns false if the kernel has not
/// loaded br_netfilter, and so can't do that.
pub(super) fn filter_frames(netlink: &mut Netlink, name: &str) -> Result<bool> {
    if !sysctl::exists("bridge/bridge-nf-call-iptables") {
        return Ok(false);
    }
    netlink.filter_bridge(name).map(|()| true)
}

/// The first range of `pools`, or else of the defaults, that overlaps neither with `taken` nor with an address or route of the host.
pub fn free_subnet(taken: &[Ipv4Net], pools: &[(IpNet, u8)]) -> Result<Ipv4Net> {
    choose(&mut Netlink::open()?, None, taken, pools)
}

fn create(netlink: &mut Netlink, config: &BridgeConfig, address: Ipv4Addr) -> Result<u32> {
    // If the bridge does not take the subnet's first address, a container or a router has it, and its Ethernet address.
    let own = if config.has_address_v4() { address } else { Ipv4Addr::UNSPECIFIED };
    netlink.add_bridge(&config.name, MacAddress::for_endpoint(own), config.mtu)?;
    match netlink.link_by_name(&config.name)? {
        Some(link) => Ok(link.header.index),
        None => Err(Error::NotABridge(config.name.clone())),
    }
}

fn choose(
    netlink: &mut Netlink,
    recorded: Option<Ipv4Net>,
    taken: &[Ipv4Net],
    pools: &[(IpNet, u8)],
) -> Result<Ipv4Net> {
    let addresses = netlink.addresses()?;
    let routes = netlink.routes_v4()?;
    let in_use: Vec<Ipv4Net> = addresses
        .iter()
        .filter_map(address_v4)
        .chain(routes.iter().filter_map(destination_v4))
        // VPNs replace the default route with two routes of half the address space each.
        .filter(|subnet| subnet.prefix_len() > 1)
        // The route of ingress ports leaves the subnets around it free.
        .filter(|route| !subnet::INGRESS_ADDRESSES.map(Ipv4Net::from).contains(route))
        .chain(taken.iter().copied())
        .collect();
    if pools.iter().all(|(base, _)| base.addr().is_ipv6()) {
        return subnet::choose_with(recorded, &in_use).ok_or(Error::NoFreeSubnet);
    }
    let in_use: Vec<IpNet> = in_use.into_iter().map(IpNet::V4).collect();
    let is_usable =
        |own: &IpNet| !in_use.iter().any(|used| used.contains(own) || own.contains(used));
    let kept = recorded
        .map(IpNet::V4)
        .filter(is_usable)
        .filter(|own| pools.iter().any(|(base, _)| base.contains(own)));
    match kept.or_else(|| subnet::choose_from(pools, false, &in_use)) {
        Some(IpNet::V4(subnet)) => Ok(subnet),
        _ => Err(Error::NoFreeSubnet),
    }
}

fn addresses_of(netlink: &mut Netlink, index: u32) -> Result<Vec<Ipv4Net>> {
    let addresses = netlink.addresses()?;
    Ok(addresses.iter().filter(|a| a.header.index == index).filter_map(address_v4).collect())
}

fn address_v4(address: &AddressMessage) -> Option<Ipv4Net> {
    address.attributes.iter().find_map(|attribute| match attribute {
        AddressAttribute::Local(IpAddr::V4(ip)) => {
            Ipv4Net::new(*ip, address.header.prefix_len).ok()
        }
        _ => None,
    })
}
