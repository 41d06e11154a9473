//! The link between a router and a container, and the container's addresses and routes.
//!
//! The container has an address with the subnet's prefix, as in Docker. But it sends all packets to the router.

use std::net::{IpAddr, Ipv4Addr};
use std::ops::RangeInclusive;
use std::os::fd::AsRawFd;

use ipnet::{IpNet, Ipv4Net};
use swarm_network::addresses::{host_addresses, source_towards};
use swarm_network::firewall::{Family, rule_counts};
use swarm_network::netlink::{
    MAIN_TABLE, Neighbour, NeighbourTable, Netlink, NewLink, Route, Selector,
};
use swarm_network::{AttachRequest, Attachment, Ipv6Attachment, MacAddress, netns, nft, sysctl};

use super::GATEWAY_MAC;
use super::router::Router;
use super::router_setup::add_default_route;
use crate::definition::Definition;
use crate::node_number::NodeNumber;
use crate::own_routing::Observation;
use crate::plan::ruleset::{self, LINK_PREFIX};
use crate::plan::sets::ANSWERS_TABLE;
use crate::{Error, Result};

/// A task's routing table for answers to the clients of ingress ports, and the priority of the first rule for it.
const INGRESS_TABLE: u8 = 83;
const INGRESS_PRIORITY: u32 = 83;

/// The bit in the mark of a forwarded answer. Kubernetes, Tailscale and WireGuard use lower ones.
const ANSWER_MARK: u32 = 1 << 30;

/// An address outside that is reserved for documentation, so that only a default route leads to it.
const OUTSIDE: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 83);

/// What a container gets.
pub(crate) fn attachment(
    definition: &Definition,
    request: &AttachRequest,
    ipv4: Ipv4Addr,
) -> Result<Attachment> {
    let subnet = definition.gateways.iter().find(|subnet| subnet.contains(&ipv4));
    let subnet = subnet.ok_or(Error::Unconfirmed(ipv4))?;
    let ipv6 = definition.ipv6(ipv4).zip(definition.gateway_v6);
    let ipv6 = ipv6.map(|(address, gateway)| Ipv6Attachment { address, gateway: gateway.addr() });
    if let Some(other) = request.ipv6.filter(|a| ipv6.is_none_or(|own| own.address.addr() != *a)) {
        return Err(Error::FixedIpv6(other.into()));
    }
    let endpoint_id = swarm_network::new_endpoint_id();
    Ok(Attachment {
        ipv4,
        prefix_len: subnet.prefix_len(),
        gateway: subnet.addr(),
        mac: request.mac.unwrap_or(MacAddress::from_ipv4(ipv4)),
        interface: request.interface.clone().unwrap_or_else(|| "eth0".to_owned()),
        host_interface: format!("{LINK_PREFIX}{endpoint_id:.12}"),
        endpoint_id,
        ports: Vec::new(),
        ports_v6: Vec::new(),
        ipv6,
    })
}

/// Creates the link. On the ingress network, answers from `answering_ports` use it, and the result is all addresses
/// that the task has. After an error the caller deletes the link.
pub(crate) fn connect(
    router: &mut Router,
    request: &AttachRequest,
    attachment: &Attachment,
    answering_ports: &[(u8, RangeInclusive<u16>)],
) -> Result<Vec<IpNet>> {
    let outer = netns::open(&router.netns)?;
    let inner = netns::open(&request.netns)?;
    Netlink::open()?.add_veth_between(
        NewLink { name: &attachment.host_interface, mac: GATEWAY_MAC, netns: outer.as_raw_fd() },
        NewLink { name: &attachment.interface, mac: attachment.mac, netns: inner.as_raw_fd() },
        router.tunnel.mtu,
    )?;
    router.start_link(&attachment.host_interface)?;
    let definition = &router.definition;
    if !definition.is_ingress {
        // The router answers ARP for other containers, by default after a random delay of up to 0.8 s.
        let delay = format!("ipv4/neigh/{}/proxy_delay", attachment.host_interface);
        netns::run_in(&router.netns, || sysctl::set_if_present(&delay, "0"))??;
    }
    netns::run_in(&request.netns, || {
        let mut netlink = Netlink::open()?;
        let link = add_addresses(&mut netlink, request, attachment)?;
        if !definition.is_ingress {
            return add_routes(&mut netlink, link, definition, attachment).map(|()| Vec::new());
        }
        route_answers(&mut netlink, link, attachment, answering_ports)?;
        let addresses = host_addresses()?.into_iter().filter(|own| own.interface != "lo");
        let addresses: Vec<IpNet> = addresses.map(|own| own.address).collect();
        route_gateway(&mut netlink, link, definition, attachment, &addresses)?;
        Ok(addresses)
    })?
}

/// Reads what the container in the calling thread's namespace has done to its routing. Sends no packet.
pub(crate) fn observe() -> Result<Observation> {
    let addresses = host_addresses()?.into_iter().filter_map(|own| match own.address.addr() {
        IpAddr::V4(address) => Some(address).filter(|address| !address.is_loopback()),
        IpAddr::V6(_) => None,
    });
    // The first rule is the kernel's, for local addresses.
    let tables = Netlink::open()?.tables_with_rule(false)?;
    Ok(Observation {
        addresses: addresses.collect(),
        way_out: source_towards(OUTSIDE.into()),
        way_out_v6: swarm_network::ipv6::way_out(),
        has_earlier_rule: tables.get(1) != Some(&INGRESS_TABLE),
    })
}

/// Makes the task in the calling thread's namespace send the answers of its guests through the ingress network. They get the
/// task's address only after they were routed, so their connection must decide the route.
pub(crate) fn route_forwarded_answers(own: &Attachment) -> Result<()> {
    if rule_counts(Family::Inet, ANSWERS_TABLE)?.is_some_and(|chains| !chains.is_empty()) {
        return Ok(());
    }
    // The strict check would drop a client's packet once its destination is the guest.
    sysctl::set(&format!("ipv4/conf/{}/rp_filter", own.interface), "2")?;
    let mut netlink = Netlink::open()?;
    for address in own.addresses() {
        netlink.add_rule(
            address.is_ipv6(),
            INGRESS_PRIORITY,
            &Selector::MarkBit(ANSWER_MARK),
            INGRESS_TABLE,
        )?;
    }
    Ok(nft::apply(&ruleset::forwarded_answers(&own.addresses(), ANSWER_MARK))?)
}

/// VPN clients and their firewalls leave the routes to local addresses alone. So a task with one can answer connections
/// that come from the ingress network's gateway.
fn route_gateway(
    netlink: &mut Netlink,
    link: u32,
    definition: &Definition,
    own: &Attachment,
    addresses: &[IpNet],
) -> Result<()> {
    for is_ipv6 in definition.families() {
        let address = definition.gateway(is_ipv6);
        let mut others = addresses.iter().filter(|other| !own.addresses().contains(&other.addr()));
        if others.any(|other| other.contains(&address)) {
            continue;
        }
        netlink
            .set_neighbour(NeighbourTable::Ip, &Neighbour { link, address, mac: GATEWAY_MAC })?;
        netlink.set_route(&Route {
            destination: address.into(),
            link,
            gateway: None,
            table: MAIN_TABLE,
        })?;
    }
    Ok(())
}

fn add_addresses(netlink: &mut Netlink, request: &AttachRequest, own: &Attachment) -> Result<u32> {
    let setting = |name| format!("ipv6/conf/{}/{name}", own.interface);
    if own.ipv6.is_some() || request.link_local.iter().any(IpAddr::is_ipv6) {
        sysctl::set(&setting("accept_dad"), "0")?;
        sysctl::set(&setting("disable_ipv6"), "0")?;
    } else {
        sysctl::disable_ipv6_in_container(&own.interface)?;
    }
    let link = netlink.start_link(&own.interface)?;
    let ipv4 = Ipv4Net::new_assert(own.ipv4, own.prefix_len).into();
    let link_local = request.link_local.iter().map(|address| IpNet::from(*address));
    for address in
        [ipv4].into_iter().chain(own.ipv6.map(|ipv6| ipv6.address.into())).chain(link_local)
    {
        netlink.add_address_without_route(link, address)?;
    }
    Ok(link)
}

fn add_routes(
    netlink: &mut Netlink,
    link: u32,
    definition: &Definition,
    own: &Attachment,
) -> Result<()> {
    for subnet in definition.all_gateways() {
        let address = gateway(own, subnet.addr().is_ipv6());
        netlink
            .set_neighbour(NeighbourTable::Ip, &Neighbour { link, address, mac: GATEWAY_MAC })?;
        let destination = subnet.trunc();
        let gateway = Some(address);
        netlink.set_route(&Route { destination, link, gateway, table: MAIN_TABLE })?;
        // The kernel accepts another container as a gateway only if a route says that it is on the link.
        if address.is_ipv4() {
            netlink.set_fallback_route(&Route {
                destination,
                link,
                gateway: None,
                table: MAIN_TABLE,
            })?;
        }
    }
    Ok(())
}

/// Only answers use the ingress network, whatever their destination. They come from its address, except those of SCTP
/// and of a UDP socket that is bound to no address: the route decides their source, so their port must decide the
/// route.
fn route_answers(
    netlink: &mut Netlink,
    link: u32,
    own: &Attachment,
    answering_ports: &[(u8, RangeInclusive<u16>)],
) -> Result<()> {
    for address in own.addresses() {
        let is_ipv6 = address.is_ipv6();
        add_default_route(netlink, link, gateway(own, is_ipv6), INGRESS_TABLE)?;
        netlink.add_rule(is_ipv6, INGRESS_PRIORITY, &Selector::Source(address), INGRESS_TABLE)?;
        if !answering_ports.is_empty() {
            netlink.add_rule(is_ipv6, INGRESS_PRIORITY + 1, &Selector::NotDefault, MAIN_TABLE)?;
        }
        for (protocol, ports) in answering_ports {
            let ports = Selector::SourcePorts(*protocol, ports.clone());
            netlink.add_rule(is_ipv6, INGRESS_PRIORITY + 2, &ports, INGRESS_TABLE)?;
        }
    }
    Ok(())
}

/// A link-local gateway needs no route of its own.
fn gateway(own: &Attachment, is_ipv6: bool) -> IpAddr {
    if is_ipv6 { NodeNumber(0).next_hop(true) } else { own.gateway.into() }
}
