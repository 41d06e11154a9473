//! The host's interfaces and their addresses, as the kernel lists them.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};

use ipnet::IpNet;
use rtnetlink::packet_route::address::{AddressAttribute, AddressMessage};

use crate::Result;
use crate::netlink::{Netlink, link_is_up, link_kind, link_name};

/// One address of one interface.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostAddress {
    /// The interface's name.
    pub interface: String,
    /// The address with its subnet's prefix.
    pub address: IpNet,
    /// Whether the interface is up.
    pub up: bool,
    /// Whether it is a physical device (or the loopback), not a bridge, veth or other virtual link.
    pub device: bool,
}

/// All addresses, in the order of the interfaces. Blocks for less than a millisecond.
pub fn host_addresses() -> Result<Vec<HostAddress>> {
    let mut netlink = Netlink::open()?;
    let links: BTreeMap<u32, _> =
        netlink.links()?.into_iter().map(|link| (link.header.index, link)).collect();
    let mut addresses = netlink.addresses()?;
    addresses.sort_by_key(|address| address.header.index);
    let known = addresses.iter().filter_map(|address| {
        let link = links.get(&address.header.index)?;
        Some(HostAddress {
            interface: link_name(link)?.to_owned(),
            address: net(address)?,
            up: link_is_up(link),
            device: link_kind(link).is_none(),
        })
    });
    Ok(known.collect())
}

/// The host's address on the route to another one. Connecting a UDP socket looks up a route and sends nothing.
pub fn source_towards(address: IpAddr) -> Option<IpAddr> {
    let any: IpAddr =
        if address.is_ipv6() { Ipv6Addr::UNSPECIFIED.into() } else { Ipv4Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect((address, 1)).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

/// Returns the interface's own address. On point-to-point links, the kernel's `Address` is that of the other end.
fn net(message: &AddressMessage) -> Option<IpNet> {
    let mut own: Option<IpAddr> = None;
    for attribute in &message.attributes {
        match attribute {
            AddressAttribute::Local(address) => own = Some(*address),
            AddressAttribute::Address(address) => own = own.or(Some(*address)),
            _ => {}
        }
    }
    IpNet::new(own?, message.header.prefix_len).ok()
}
