//! Creates the parts of a router that never change. Every step may be repeated, so the next daemon completes a router
//! that a killed one began, and a damaged router is set up again.

use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::fd::AsRawFd;
use std::path::Path;

use ipnet::IpNet;
use swarm_network::netlink::{
    Neighbour, NeighbourTable, Netlink, NewLink, Route, Selector, Vxlan, link_name,
};
use swarm_network::{netns, nft, sysctl};

use super::tunnel::Tunnel;
use super::{GATEWAY_MAC, faults};
use crate::definition::Definition;
use crate::node_number::NodeNumber;
use crate::plan::ruleset::{self, DUPLICATION_CHAIN, RETURN_LINK};
use crate::plan::sets::TABLE;
use crate::plan::{ESP_TUNNEL, HostLink, TUNNEL, WIREGUARD_TUNNEL, esp};
use crate::{Error, Result};

/// The routing tables of the ingress router, for answers to the host and to other nodes. They are also the priorities
/// of their rules.
pub(super) const TO_HOST: u8 = 1;
pub(super) const TO_NODES: u8 = 2;

/// The settings of a router's links. A new namespace inherits them from the host.
const LINK_SETTINGS: [(&str, &str); 6] = [
    // Clients of ingress ports have addresses to which the router has no route.
    ("rp_filter", "0"),
    // All routers of a network have the gateway's address, which is the source of their ICMP errors.
    ("accept_local", "1"),
    ("send_redirects", "0"),
    ("arp_ignore", "0"),
    // For programs that treat the subnet as one link.
    ("proxy_arp", "1"),
    ("forwarding", "1"),
];

pub(super) fn set_up(path: &Path, definition: &Definition, tunnel: &Tunnel) -> Result<()> {
    netns::ensure(path)?;
    let namespace = netns::open(path)?;
    let mut host = Netlink::open()?;
    let mut wireguard = match &tunnel.netns {
        Some(netns) => Some(netns::run_in(netns, Netlink::open)??),
        None => None,
    };
    netns::run_in(path, || {
        let mut netlink = Netlink::open()?;
        // A complete router of an older daemon lacks this.
        let seconds = ruleset::HALF_CLOSED_MAX.as_secs().to_string();
        sysctl::set_if_present("netfilter/nf_conntrack_tcp_timeout_close_wait", &seconds)?;
        let found = netlink.link_alias(TUNNEL)?.unwrap_or_default();
        let is_same = found == tunnel.description();
        // WireGuard uses the node's number in the tunnel's address.
        let has_new_number = !is_same && !definition.is_encrypted && tunnel.has_settings_of(&found);
        let link = NewLink { name: TUNNEL, mac: tunnel.mac, netns: namespace.as_raw_fd() };
        let Tunnel { vni, port, local, mtu, .. } = *tunnel;
        let vxlan = Vxlan { link, vni, port, source_port: None, local, mtu };
        if (is_same || has_new_number) && faults::of_router(definition, tunnel)?.is_empty() {
            set_further_tunnels(&mut netlink, &mut host, definition, tunnel, &vxlan)?;
            set_wireguard_tunnel(&mut netlink, wireguard.as_mut(), definition, tunnel, &vxlan)?;
            if has_new_number {
                renumber(&mut netlink, definition, tunnel, link)?;
            }
            load_rules(definition)?;
            let return_path = definition.is_ingress.then(|| ruleset::return_path(definition));
            return Ok(return_path.map_or(Ok(()), |script| nft::apply(&script))?);
        }
        configure(definition)?;
        // The tunnels through ESP outlast a change of the node's number.
        for name in tunnel_names(definition).filter(|name| !name.starts_with(ESP_TUNNEL)) {
            netlink.delete_link(&name)?;
        }
        let outside = wireguard.as_mut().filter(|_| definition.is_encrypted);
        // An earlier router may have had both paths, and a namespace takes each identifier once.
        if outside.is_some() {
            netlink.delete_link(WIREGUARD_TUNNEL)?;
        }
        outside.unwrap_or(&mut host).add_vxlan(&vxlan)?;
        set_further_tunnels(&mut netlink, &mut host, definition, tunnel, &vxlan)?;
        set_wireguard_tunnel(&mut netlink, wireguard.as_mut(), definition, tunnel, &vxlan)?;
        load_rules(definition)?;
        let index = start_tunnel(&mut netlink, &vxlan)?;
        if definition.is_ingress {
            add_return_path(&mut netlink, definition, link, mtu)?;
        } else {
            let loopback = netlink.start_link("lo")?;
            for gateway in definition.all_gateways() {
                netlink.add_address_without_route(loopback, gateway.addr().into())?;
            }
        }
        // The description marks the router as complete.
        Ok(netlink.set_link_alias(index, &tunnel.description())?)
    })?
}

/// The device opens its socket when it starts.
fn start_tunnel(netlink: &mut Netlink, vxlan: &Vxlan<'_>) -> Result<u32> {
    netlink.start_link(vxlan.link.name).map_err(|error| match error {
        swarm_network::Error::Netlink { source, .. } if source.kind() == ErrorKind::AddrInUse => {
            Error::PortInUse(vxlan.port)
        }
        other => other.into(),
    })
}

/// Adds those that are missing, as in a router of an older daemon. Their sockets are in the namespace of the host.
fn set_further_tunnels(
    netlink: &mut Netlink,
    host: &mut Netlink,
    definition: &Definition,
    tunnel: &Tunnel,
    first: &Vxlan<'_>,
) -> Result<()> {
    let mut template = *first;
    if definition.is_encrypted {
        template.link.mac = tunnel.underlay.mac();
        template.local = tunnel.underlay.local;
        template.source_port = Some(esp::SOURCE_PORT);
    }
    let description =
        format!("port {} local {} mtu {}", template.port, template.local, template.mtu);
    if definition.is_encrypted {
        let links = netlink.links()?;
        for name in links.iter().filter_map(link_name).filter(|name| name.starts_with(ESP_TUNNEL)) {
            if !definition.has_esp || netlink.link_alias(name)?.as_ref() != Some(&description) {
                netlink.delete_link(name)?;
            }
        }
    }
    for (name, vni) in definition.further_tunnels() {
        let vxlan = Vxlan { link: NewLink { name: &name, ..template.link }, vni, ..template };
        if netlink.link_by_name(&name)?.is_none() {
            host.add_vxlan(&vxlan)?;
        }
        let index = start_tunnel(netlink, &vxlan)?;
        netlink.set_link_alias(index, &description)?;
    }
    Ok(())
}

/// Adds or removes the second path of a router whose first tunnel is plain. `wireguard` is in the namespace where that ends.
fn set_wireguard_tunnel(
    netlink: &mut Netlink,
    wireguard: Option<&mut Netlink>,
    definition: &Definition,
    tunnel: &Tunnel,
    first: &Vxlan<'_>,
) -> Result<()> {
    let wireguard = wireguard.filter(|_| definition.has_both_paths());
    let wanted = wireguard.as_ref().map(|_| tunnel.description());
    let found = netlink.link_by_name(WIREGUARD_TUNNEL)?;
    let is_right = wanted.is_some() && netlink.link_alias(WIREGUARD_TUNNEL)? == wanted;
    if found.is_some() && !is_right {
        netlink.delete_link(WIREGUARD_TUNNEL)?;
    }
    let Some((wireguard, description)) = wireguard.zip(wanted) else { return Ok(()) };
    let link = NewLink { name: WIREGUARD_TUNNEL, ..first.link };
    let vxlan = Vxlan { link, local: tunnel.own.encrypted_end().into(), ..*first };
    if !is_right {
        wireguard.add_vxlan(&vxlan)?;
    }
    let index = start_tunnel(netlink, &vxlan)?;
    Ok(netlink.set_link_alias(index, &description)?)
}

/// Whether a router exists at this path, and has a plain tunnel.
pub(crate) fn has_plain_tunnel(path: &Path) -> bool {
    let description = netns::run_in(path, || Netlink::open()?.link_alias(TUNNEL));
    description.flatten().ok().flatten().is_some_and(|text| Tunnel::is_plain(&text))
}

/// A new device would lose packets.
fn renumber(
    netlink: &mut Netlink,
    definition: &Definition,
    tunnel: &Tunnel,
    link: NewLink<'_>,
) -> Result<()> {
    for name in tunnel_names(definition) {
        let index = netlink.link_index(&name)?;
        // The kernel forgets the neighbours with the old address, and rejects packets that wait 3 s for one.
        let neighbours = netlink.neighbours(NeighbourTable::Ip)?;
        netlink.set_link_mac(index, tunnel.mac)?;
        for neighbour in neighbours.iter().filter(|it| it.link == index) {
            netlink.set_neighbour(NeighbourTable::Ip, neighbour)?;
        }
    }
    if definition.is_ingress {
        add_return_path(netlink, definition, link, tunnel.mtu)?;
    }
    let index = netlink.link_index(TUNNEL)?;
    Ok(netlink.set_link_alias(index, &tunnel.description())?)
}

fn tunnel_names(definition: &Definition) -> impl Iterator<Item = String> {
    definition.further_tunnels().map(|(name, _)| name).chain([TUNNEL.to_owned()])
}

/// A kernel that lacks the ARP family or `dup` has everything but containers as gateways.
fn load_rules(definition: &Definition) -> Result<()> {
    let required = ruleset::router(definition) + &ruleset::arrivals(definition);
    if definition.is_ingress {
        return Ok(nft::apply(&required)?);
    }
    let with_gateways = nft::duplication::set_chain(TABLE, DUPLICATION_CHAIN)
        .and_then(|()| nft::apply(&(required.clone() + &ruleset::next_hops(definition))));
    let Err(error) = with_gateways else { return Ok(()) };
    nft::apply(&required)?;
    tracing::warn!(%error, "containers can't be gateways on overlay networks");
    Ok(())
}

fn configure(definition: &Definition) -> Result<()> {
    for (name, value) in LINK_SETTINGS {
        for links in ["all", "default"] {
            sysctl::set(&format!("ipv4/conf/{links}/{name}"), value)?;
        }
    }
    // Otherwise a late segment misses its translation, and the client resets the connection.
    sysctl::set_if_present("netfilter/nf_conntrack_tcp_be_liberal", "1")?;
    if !definition.has_ipv6() {
        return Ok(sysctl::set_if_present("ipv6/conf/default/disable_ipv6", "1")?);
    }
    for links in ["all", "default"] {
        for (name, value) in [("disable_ipv6", "0"), ("accept_dad", "0"), ("forwarding", "1")] {
            sysctl::set(&format!("ipv6/conf/{links}/{name}"), value)?;
        }
    }
    Ok(())
}

/// One route takes all answers for other nodes through a link, at whose other end a rule looks the node up. A routing
/// rule for each node would make every packet pass thousands of rules.
fn add_return_path(
    netlink: &mut Netlink,
    definition: &Definition,
    tunnel: NewLink<'_>,
    mtu: u32,
) -> Result<()> {
    let [near, far] = RETURN_LINK;
    netlink.delete_link(near)?;
    let ends =
        (NewLink { name: near, ..tunnel }, NewLink { name: far, mac: GATEWAY_MAC, ..tunnel });
    netlink.add_veth_between(ends.0, ends.1, mtu)?;
    netlink.start_link(far)?;
    let link = netlink.start_link(near)?;
    nft::apply(&(ruleset::return_path_removal() + &ruleset::return_path(definition)))?;
    for is_ipv6 in definition.families() {
        add_default_route(netlink, link, NodeNumber(0).next_hop(is_ipv6), TO_NODES)?;
        for (bit, table) in [(HostLink::MARK, TO_HOST), (HostLink::REMOTE_MARK, TO_NODES)] {
            netlink.add_rule(is_ipv6, table.into(), &Selector::MarkBit(bit), table)?;
        }
    }
    Ok(())
}

/// Adds a default route through a link whose other end has [`GATEWAY_MAC`].
pub(super) fn add_default_route(
    netlink: &mut Netlink,
    link: u32,
    gateway: IpAddr,
    table: u8,
) -> Result<()> {
    let neighbour = Neighbour { link, address: gateway, mac: GATEWAY_MAC };
    netlink.set_neighbour(NeighbourTable::Ip, &neighbour)?;
    let any =
        if gateway.is_ipv6() { Ipv6Addr::UNSPECIFIED.into() } else { Ipv4Addr::UNSPECIFIED.into() };
    let destination = IpNet::new_assert(any, 0);
    Ok(netlink.set_route(&Route { destination, link, gateway: Some(gateway), table })?)
}
