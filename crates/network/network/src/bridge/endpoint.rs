//! A container's link: a veth pair. One end is a port of the bridge, the other is in the namespace with the container's
//! address.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::os::fd::AsRawFd;
use std::path::Path;

use ipnet::{Ipv4Net, Ipv6Net};
use parking_lot::Mutex;
use rtnetlink::packet_route::link::LinkMessage;

use crate::netlink::{Netlink, VethPair, link_controller, link_kind, link_name};
use crate::{Result, netns, sysctl};

use super::{AttachRequest, Attachment};

/// How containers are connected to the bridge.
#[derive(Debug)]
pub(super) struct BridgePort {
    pub(super) index: u32,
    pub(super) mtu: u32,
    pub(super) isolated: bool,
    pub(super) internal: bool,
}

/// Creates the link and configures the container's end.
pub(super) fn connect(
    netlink: &Mutex<Netlink>,
    port: &BridgePort,
    request: &AttachRequest,
    attachment: &Attachment,
) -> Result<()> {
    create_pair(&mut netlink.lock(), port, &request.netns, attachment)?;
    netns::run_in(&request.netns, || set_up_inside(port.internal, request, attachment))?
}

/// Removes the bridge's veth ports, except those named in `keep`.
pub(super) fn remove_others(
    netlink: &mut Netlink,
    bridge: u32,
    keep: &BTreeSet<String>,
) -> Result<()> {
    let ports = ports(netlink, bridge)?;
    for name in ports.iter().filter_map(link_name).filter(|name| !keep.contains(*name)) {
        netlink.delete_link(name)?;
    }
    Ok(())
}

/// Sets whether a container is cut off from the other isolated ones. Does nothing if its link is gone.
pub(super) fn isolate(netlink: &mut Netlink, name: &str, isolated: bool) -> Result<()> {
    let link = netlink.link_by_name(name)?;
    link.map_or(Ok(()), |link| netlink.set_bridge_port(link.header.index, true, isolated))
}

/// The bridge's ends of its containers' links.
fn ports(netlink: &mut Netlink, bridge: u32) -> Result<Vec<LinkMessage>> {
    let mut links = netlink.links()?;
    links.retain(|link| {
        link_controller(link) == Some(bridge) && link_kind(link).as_deref() == Some("veth")
    });
    Ok(links)
}

fn create_pair(
    netlink: &mut Netlink,
    port: &BridgePort,
    netns: &Path,
    attachment: &Attachment,
) -> Result<()> {
    let namespace = netns::open(netns)?;
    let pair = VethPair {
        name: &attachment.host_interface,
        bridge_index: port.index,
        peer_name: &attachment.interface,
        peer_mac: attachment.mac,
        peer_netns: namespace.as_raw_fd(),
        mtu: port.mtu,
    };
    netlink.add_veth(&pair)?;
    // A port forwards IPv6 without an address of its own, which would only lengthen the host's lists of addresses and
    // routes. So a host whose settings are read-only works too.
    let _ = sysctl::set_if_present(&format!("ipv6/conf/{}/disable_ipv6", pair.name), "1");
    let index = netlink.link_index(pair.name)?;
    netlink.set_bridge_port(index, true, port.isolated)
}

/// Configures a container's link, in its namespace. The default route for IPv6 is left to the caller.
pub(crate) fn set_up_inside(
    is_internal: bool,
    request: &AttachRequest,
    attachment: &Attachment,
) -> Result<()> {
    let name = &attachment.interface;
    if attachment.ipv6.is_some() || request.link_local.iter().any(IpAddr::is_ipv6) {
        // A link that returns its own frames would fail duplicate address detection.
        sysctl::set(&format!("ipv6/conf/{name}/accept_dad"), "0")?;
        sysctl::set(&format!("ipv6/conf/{name}/ndisc_notify"), "1")?;
        sysctl::set(&format!("ipv6/conf/{name}/disable_ipv6"), "0")?;
    } else {
        sysctl::disable_ipv6_in_container(name)?;
    }
    let mut netlink = Netlink::open()?;
    let index = netlink.link_index(name)?;
    // Neighbours may remember another Ethernet address for a reused address.
    netlink.enable_arp_notify(index)?;
    if attachment.has_ipv4() {
        netlink.add_address(index, Ipv4Net::new_assert(attachment.ipv4, attachment.prefix_len))?;
    }
    netlink.link_up(index)?;
    for address in &request.link_local {
        match *address {
            IpAddr::V4(address) => netlink.add_address(index, Ipv4Net::new_assert(address, 16))?,
            IpAddr::V6(address) => {
                netlink.add_address_v6(index, Ipv6Net::new_assert(address, 64))?
            }
        }
    }
    if let Some(ipv6) = attachment.ipv6 {
        netlink.add_address_v6(index, ipv6.address)?;
    }
    if is_internal || request.is_secondary {
        return Ok(());
    }
    attachment.add_default_route(&mut netlink)
}
