//! The entries that only the router of the ingress network has, and its link to the host.
//!
//! Packets keep the client's address, so the router can't route answers by their destination. It marks each connection
//! with the place where it came in, and the answers follow the mark.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddrV6};
use std::ops::RangeInclusive;

use ipnet::IpNet;
use swarm_proto::endpoints::EndpointRecord;
use swarm_proto::v1::port_config::{Protocol, PublishMode};
use swarm_proto::v1::{LoopbackPort, PortConfig};

use super::Plan;
use super::entry::PlanEntry;
use super::sets::{CLASHES, Field, MARKS, Set, TARGETS, ZONES};
use crate::local::{Local, service_recipient};
use crate::node_number::NodeNumber;

pub(super) const TCP: u8 = 6;
pub(super) const UDP: u8 = 17;
const SCTP: u8 = 132;

/// The addresses of the link between the host and the router, with its prefix.
#[derive(Debug, Clone, Copy)]
pub(crate) struct HostLink {
    pub(crate) host: IpNet,
    pub(crate) router: IpNet,
}

impl HostLink {
    /// The link's name in the host's namespace, and in the router.
    pub(crate) const NAME: &str = "swarm_ingress";
    pub(crate) const ROUTER_NAME: &str = "host";

    /// The mark of a connection that came in through this link.
    pub(crate) const MARK: u32 = 1 << 16;
    /// A bit in the mark of a connection that came in through another node. The lower bits are that node's number.
    pub(crate) const REMOTE_MARK: u32 = 1 << 17;

    pub(crate) fn of(is_ipv6: bool) -> Self {
        let end = |number: u8| {
            if is_ipv6 {
                IpNet::new_assert(
                    Ipv6Addr::new(0xfd73, 0x7761, 0x726d, 0, 0, 0, 0, number.into()).into(),
                    126,
                )
            } else {
                IpNet::new_assert(Ipv4Addr::new(169, 254, 254, number).into(), 30)
            }
        };
        Self { host: end(1), router: end(2) }
    }
}

/// A published port.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Port {
    /// The protocol's number in IP.
    pub(crate) protocol: u8,
    pub(crate) number: u16,
}

impl Port {
    /// The ports in ingress mode that have a number, each with its target port.
    pub(crate) fn published(ports: &[PortConfig]) -> impl Iterator<Item = (Self, u16)> {
        let in_ingress = ports.iter().filter(|port| port.publish_mode() == PublishMode::Ingress);
        in_ingress
            .filter_map(|it| Self::with_target(it.protocol(), it.published_port, it.target_port))
    }

    /// The ports on loopback addresses, each once and with its target port.
    pub(crate) fn on_loopback(ports: &[LoopbackPort]) -> BTreeMap<Self, u16> {
        let of =
            |it: &LoopbackPort| Self::with_target(it.protocol(), it.published_port, it.target_port);
        ports.iter().filter_map(of).collect()
    }

    /// All ports that a task serves, each with its target port.
    pub(crate) fn of_task(record: &EndpointRecord) -> impl Iterator<Item = (Self, u16)> {
        Self::published(&record.ports).chain(Self::on_loopback(&record.loopback_ports))
    }

    fn with_target(protocol: Protocol, number: u32, target: u32) -> Option<(Self, u16)> {
        let protocol = match protocol {
            Protocol::Tcp => TCP,
            Protocol::Udp => UDP,
            Protocol::Sctp => SCTP,
        };
        let number = number.try_into().ok().filter(|number| *number != 0)?;
        Some((Self { protocol, number }, target.try_into().ok()?))
    }

    pub(crate) fn is_udp(self) -> bool {
        self.protocol == UDP
    }

    pub(crate) fn is_tcp(self) -> bool {
        self.protocol == TCP
    }

    /// The protocol, if the daemon and the relay open sockets for it.
    pub(crate) fn socket_protocol(self) -> Option<swarm_network::Protocol> {
        match self.protocol {
            TCP => Some(swarm_network::Protocol::Tcp),
            UDP => Some(swarm_network::Protocol::Udp),
            _ => None,
        }
    }

    /// The port in the bytes of its [`Port::fields`].
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let [protocol, _, _, _, high, low] = *bytes.first_chunk()?;
        Some(Self { protocol, number: u16::from_be_bytes([high, low]) })
    }

    pub(crate) fn fields(self) -> [Field; 2] {
        [Field::Protocol(self.protocol), Field::Port(self.number)]
    }
}

/// A port that the host passes to the router.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct HostPort {
    pub(crate) port: Port,
    /// The only address on which it answers; `None` if it answers on all.
    pub(crate) loopback: Option<IpAddr>,
    /// Where the node's own HTTP proxy takes the clients on IPv6, past the router.
    pub(crate) proxy: Option<SocketAddrV6>,
}

impl HostPort {
    fn on_loopback(it: &LoopbackPort) -> Option<Self> {
        let (port, _) = Port::with_target(it.protocol(), it.published_port, it.target_port)?;
        let address = it.address.parse().ok().filter(IpAddr::is_loopback)?;
        Some(Self { port, loopback: Some(address), proxy: None })
    }
}

impl Plan<'_> {
    /// The ports that the host passes to the router.
    pub(crate) fn ports(&self) -> BTreeSet<HostPort> {
        let mut ports = BTreeSet::new();
        let proxies = self.proxy_ports();
        let on_all = |port| HostPort { port, loopback: None, proxy: proxies.get(&port).copied() };
        for service in self.network.services.values().filter(|_| !self.network.is_retired) {
            let public = Port::published(&service.ports);
            ports.extend(public.map(|(port, _)| on_all(port)));
            ports.extend(service.loopback_ports.iter().filter_map(HostPort::on_loopback));
        }
        ports
    }

    /// The ports of the HTTP proxy that serves on this node, if it has IPv6 from its gateway bridge. Other programs may
    /// listen on IPv4 only.
    fn proxy_ports(&self) -> BTreeMap<Port, SocketAddrV6> {
        let of_proxy = |(address, local): (&Ipv4Addr, &Local)| {
            let ip = local.routing.way_out_v6.filter(|_| !self.definition.has_ipv6())?;
            let record = self.network.endpoints.get(address).filter(|record| {
                record.is_proxy
                    && NodeNumber::of(record.node) == self.own
                    && self.is_serving(record, service_recipient(&record.service_id))
            })?;
            let ports = Port::published(&record.ports);
            Some(ports.map(|(port, to)| (port, SocketAddrV6::new(ip, to, 0, 0))).collect())
        };
        self.locals.iter().find_map(of_proxy).unwrap_or_default()
    }
}

pub(super) fn protocol_name(number: u8) -> &'static str {
    match number {
        TCP => "tcp",
        UDP => "udp",
        SCTP => "sctp",
        _ => "unknown",
    }
}

/// The protocols whose answers get their source address from the route, not from the request. With UDP, that concerns
/// sockets that are bound to no address.
const ROUTED_BY_PORT: [u8; 2] = [UDP, SCTP];

/// The protocols and ports on which a task answers clients that way, in as few ranges as possible.
pub(crate) fn answering_ports(record: &EndpointRecord) -> Vec<(u8, RangeInclusive<u16>)> {
    let mut ranges = Vec::new();
    for protocol in ROUTED_BY_PORT {
        let own = Port::of_task(record).filter(|(port, _)| port.protocol == protocol);
        // A routing rule can't name the last port.
        let ports: BTreeSet<u16> =
            own.map(|(_, target)| target).filter(|port| *port < u16::MAX).collect();
        let ports: Vec<u16> = ports.into_iter().collect();
        let runs = ports.chunk_by(|a, b| a + 1 == *b);
        ranges.extend(runs.map(|run| (protocol, run[0]..=run[run.len() - 1])));
    }
    ranges
}

/// Two nodes may pass on connections with the same addresses and ports, so each has a zone of its own.
pub(super) fn entry_node(number: NodeNumber, answers: Set) -> [PlanEntry; 3] {
    let mac = [Field::Mac(number.mac())];
    let mark = [Field::Mark(HostLink::REMOTE_MARK | u32::from(number.0))];
    [
        ZONES.element(&mac, &[Field::Zone(number.0)]),
        MARKS.element(&mac, &mark),
        answers.element(&mark, &mac),
    ]
}

/// The entries for one address of a task on this node.
pub(super) fn task(ip: IpAddr, local: &Local, record: Option<&EndpointRecord>) -> Vec<PlanEntry> {
    let task = Field::Address(ip);
    let is_ipv6 = ip.is_ipv6();
    let targets: BTreeSet<Port> = record
        .into_iter()
        .flat_map(Port::of_task)
        .map(|(port, number)| Port { number, ..port })
        .collect();
    let mut entries: Vec<PlanEntry> = targets
        .iter()
        .map(|port| TARGETS.of(is_ipv6).element(&[&[task][..], &port.fields()].concat(), &[]))
        .collect();
    for protocol in targets.iter().map(|port| port.protocol).collect::<BTreeSet<_>>() {
        // A task never answers its own addresses over a link. Over UDP and SCTP, it also answers its other networks
        // directly.
        let own = local.addresses.iter().filter(|own| own.addr().is_ipv6() == is_ipv6);
        let clients = own.map(|own| {
            let is_direct = ROUTED_BY_PORT.contains(&protocol) && own.addr() != ip;
            if is_direct { own.trunc() } else { own.addr().into() }
        });
        let all = local.routing.is_diverted.then(|| IpNet::new_assert(ip, 0).trunc());
        let clients = all.map_or_else(|| IpNet::aggregate(&clients.collect()), |all| vec![all]);
        entries.extend(clients.into_iter().map(|clients| {
            let key = |client| [task, Field::Protocol(protocol), Field::Address(client)];
            CLASHES.of(is_ipv6).interval(&key(clients.network()), &key(clients.broadcast()))
        }));
    }
    entries
}
