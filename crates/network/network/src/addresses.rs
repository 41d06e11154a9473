//! The host's interfaces and their addresses, as the kernel lists them.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};

use ipnet::IpNet;
use rtnetlink::packet_route::address::{AddressAttribute, AddressMessage};

use crate::Result;
use crate::netlink::{Netlink, RoutingChanges, link_is_up, link_kind, link_name};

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
    let mut messages = netlink.addresses()?;
    messages.sort_by_key(|message| message.header.index);
    let mut addresses = Vec::new();
    // A list of all links would include one for each container.
    for of_link in messages.chunk_by(|one, next| one.header.index == next.header.index) {
        let Some(link) = netlink.link_by_index(of_link[0].header.index)? else { continue };
        let Some(name) = link_name(&link) else { continue };
        addresses.extend(of_link.iter().filter_map(net).map(|address| HostAddress {
            interface: name.to_owned(),
            address,
            up: link_is_up(&link),
            device: link_kind(&link).is_none(),
        }));
    }
    Ok(addresses)
}

/// [`host_addresses`] for a caller that asks often. To list them, the kernel visits the link of every container.
#[derive(Debug)]
pub struct AddressCache {
    /// Without notifications, every call lists the addresses.
    changes: Option<RoutingChanges>,
    addresses: Option<Vec<HostAddress>>,
}

impl AddressCache {
    /// Must be called within the runtime.
    pub fn open() -> Self {
        Self { changes: RoutingChanges::of_interfaces().ok(), addresses: None }
    }

    /// The current addresses.
    pub async fn get(&mut self) -> Result<&[HostAddress]> {
        let is_outdated = self.changes.as_ref().is_none_or(RoutingChanges::skip);
        let addresses = match self.addresses.take() {
            Some(addresses) if !is_outdated => addresses,
            _ => swarm_blocking::on_thread(host_addresses).await??,
        };
        Ok(self.addresses.insert(addresses))
    }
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
