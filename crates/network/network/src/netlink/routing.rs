//! Routes, routing rules, permanent neighbours, and the forwarding database of VXLAN devices.

use std::net::IpAddr;
use std::ops::RangeInclusive;

use ipnet::{IpNet, Ipv4Net};
use rtnetlink::RouteMessageBuilder;
use rtnetlink::packet_core::{NLM_F_CREATE, NLM_F_EXCL, NLM_F_REPLACE};
use rtnetlink::packet_route::neighbour::{
    NeighbourAddress, NeighbourAttribute, NeighbourFlags, NeighbourMessage, NeighbourState,
};
use rtnetlink::packet_route::route::{
    RouteAddress, RouteAttribute, RouteFlags, RouteMessage, RouteMetric, RouteProtocol, RouteScope,
};
use rtnetlink::packet_route::rule::{RuleAction, RuleAttribute, RuleMessage, RulePortRange};
use rtnetlink::packet_route::{AddressFamily, IpProtocol};

use super::{Message, Netlink};
use crate::{MacAddress, Result};

/// The routing table that applies unless a rule names another.
pub const MAIN_TABLE: u8 = 254;

/// Any metric above the default of zero would do.
const FALLBACK_METRIC: u32 = 1000;

/// A route through a link. Its gateway need not be in a subnet of the link.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Route {
    /// The addresses that it leads to.
    pub destination: IpNet,
    /// The link's index.
    pub link: u32,
    /// The next hop; none if the destination is on the link.
    pub gateway: Option<IpAddr>,
    /// The routing table.
    pub table: u8,
}

/// The packets that a routing rule applies to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Selector {
    /// Those from this address.
    Source(IpAddr),
    /// Those whose mark has this bit.
    MarkBit(u32),
    /// Those from these ports of the protocol with this number in IP.
    SourcePorts(u8, RangeInclusive<u16>),
    /// Those for which the table has a better route than its default route.
    NotDefault,
}

/// A permanent neighbour, or an entry of a forwarding database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Neighbour {
    /// The link's index.
    pub link: u32,
    /// The neighbour's address, or the remote end of the tunnel.
    pub address: IpAddr,
    /// The Ethernet address.
    pub mac: MacAddress,
}

/// The table that a [`Neighbour`] is in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NeighbourTable {
    /// ARP or neighbour discovery: from an IP address to an Ethernet address.
    Ip,
    /// A VXLAN device's forwarding database: from an Ethernet address to a tunnel's end.
    Fdb,
}

impl Netlink {
    /// Adds a route, or replaces the one to the same destination.
    pub fn set_route(&mut self, route: &Route) -> Result<()> {
        self.change(Message::NewRoute(route.message()), NLM_F_CREATE | NLM_F_REPLACE, || {
            format!("add a route to {}", route.destination)
        })
    }

    /// Like [`Netlink::set_route`], for a path that takes only packets of up to `mtu` bytes.
    pub fn set_narrow_route(&mut self, route: &Route, mtu: u32) -> Result<()> {
        let mut message = route.message();
        message.attributes.push(RouteAttribute::Metrics(vec![RouteMetric::Mtu(mtu)]));
        self.change(Message::NewRoute(message), NLM_F_CREATE | NLM_F_REPLACE, || {
            format!("add a route to {}", route.destination)
        })
    }

    /// Adds a route that counts only where another one to the same destination does not.
    pub fn set_fallback_route(&mut self, route: &Route) -> Result<()> {
        let mut message = route.message();
        message.attributes.push(RouteAttribute::Priority(FALLBACK_METRIC));
        self.change(Message::NewRoute(message), NLM_F_CREATE | NLM_F_REPLACE, || {
            format!("add a route to {}", route.destination)
        })
    }

    /// Deletes a route, if it exists.
    pub fn delete_route(&mut self, route: &Route) -> Result<()> {
        self.change_unless(libc::ESRCH, Message::DelRoute(route.message()), 0, || {
            format!("delete the route to {}", route.destination)
        })
    }

    /// The destinations of the IPv4 routes in the main table, except those through one link.
    pub fn destinations_beside(&mut self, link: u32) -> Result<Vec<Ipv4Net>> {
        let mut routes = self.routes_v4()?;
        routes.retain(|route| {
            route.header.table == MAIN_TABLE
                && !route.attributes.contains(&RouteAttribute::Oif(link))
        });
        Ok(routes.iter().filter_map(destination_v4).collect())
    }

    /// The routes of all tables that were added by [`Netlink::set_route`], except default routes.
    pub fn static_routes(&mut self) -> Result<Vec<Route>> {
        Ok(self.static_routes_with_mtu()?.into_iter().map(|(route, _)| route).collect())
    }

    /// Like [`Netlink::static_routes`], each with its MTU if it has one.
    pub fn static_routes_with_mtu(&mut self) -> Result<Vec<(Route, Option<u32>)>> {
        let answers = self.dump(Message::GetRoute(RouteMessage::default()), "list routes")?;
        let route = |answer| match answer {
            Message::NewRoute(message) => Some((Route::parse(&message)?, route_mtu(&message))),
            _ => None,
        };
        Ok(answers.into_iter().filter_map(route).collect())
    }

    /// The tables that have a default route for this family.
    pub fn tables_with_default_route(&mut self, is_ipv6: bool) -> Result<Vec<u8>> {
        let answers = self.dump(Message::GetRoute(RouteMessage::default()), "list routes")?;
        let headers = answers.into_iter().filter_map(|answer| match answer {
            Message::NewRoute(RouteMessage { header, .. }) => Some(header),
            _ => None,
        });
        let defaults = headers.filter(|header| {
            header.address_family == family_of(is_ipv6) && header.destination_prefix_length == 0
        });
        Ok(defaults.map(|header| header.table).collect())
    }

    /// The tables that routing rules of this family send packets to.
    pub fn tables_with_rule(&mut self, is_ipv6: bool) -> Result<Vec<u8>> {
        let mut request = RuleMessage::default();
        request.header.family = family_of(is_ipv6);
        let answers = self.dump(Message::GetRule(request), "list routing rules")?;
        let table = |answer| match answer {
            Message::NewRule(message) => Some(message.header.table),
            _ => None,
        };
        Ok(answers.into_iter().filter_map(table).collect())
    }

    /// Adds a rule that sends packets to a table, unless it exists. Rules with lower priorities come first.
    pub fn add_rule(
        &mut self,
        is_ipv6: bool,
        priority: u32,
        selector: &Selector,
        table: u8,
    ) -> Result<()> {
        let mut message = RuleMessage::default();
        message.header.family = family_of(is_ipv6);
        message.header.action = RuleAction::ToTable;
        message.header.table = table;
        message.attributes = match selector {
            Selector::Source(address) => {
                message.header.src_len = IpNet::from(*address).prefix_len();
                vec![RuleAttribute::Source(*address)]
            }
            Selector::MarkBit(bit) => {
                vec![RuleAttribute::FwMark(*bit), RuleAttribute::FwMask(*bit)]
            }
            Selector::SourcePorts(protocol, ports) => vec![
                RuleAttribute::IpProtocol(IpProtocol::from(*protocol)),
                RuleAttribute::SourcePortRange(RulePortRange {
                    start: *ports.start(),
                    end: *ports.end(),
                }),
            ],
            Selector::NotDefault => vec![RuleAttribute::SuppressPrefixLen(0)],
        };
        message.attributes.push(RuleAttribute::Priority(priority));
        self.change_unless(
            libc::EEXIST,
            Message::NewRule(message),
            NLM_F_CREATE | NLM_F_EXCL,
            || format!("add a routing rule for {selector:?}"),
        )
    }

    /// Adds or replaces a neighbour.
    pub fn set_neighbour(&mut self, table: NeighbourTable, neighbour: &Neighbour) -> Result<()> {
        let message = Message::NewNeighbour(neighbour.message(table));
        self.change(message, NLM_F_CREATE | NLM_F_REPLACE, || {
            format!("add the neighbour {}", neighbour.address)
        })
    }

    /// Deletes a neighbour, if it exists.
    pub fn delete_neighbour(&mut self, table: NeighbourTable, neighbour: &Neighbour) -> Result<()> {
        self.change_unless(libc::ENOENT, Message::DelNeighbour(neighbour.message(table)), 0, || {
            format!("delete the neighbour {}", neighbour.address)
        })
    }

    /// The permanent entries of a table, on all links.
    pub fn neighbours(&mut self, table: NeighbourTable) -> Result<Vec<Neighbour>> {
        let mut request = NeighbourMessage::default();
        if table == NeighbourTable::Fdb {
            request.header.family = AddressFamily::Bridge;
        }
        let answers = self.dump(Message::GetNeighbour(request), "list neighbours")?;
        let neighbour = |answer| match answer {
            Message::NewNeighbour(message) => Neighbour::parse(&message),
            _ => None,
        };
        Ok(answers.into_iter().filter_map(neighbour).collect())
    }
}

impl Route {
    fn message(&self) -> RouteMessage {
        let builder = RouteMessageBuilder::<IpAddr>::new().output_interface(self.link);
        let mut message = builder.table_id(self.table.into()).build();
        let header = &mut message.header;
        header.address_family = family(self.destination.addr());
        header.destination_prefix_length = self.destination.prefix_len();
        match self.gateway {
            Some(IpAddr::V4(_)) => header.flags |= RouteFlags::Onlink,
            Some(IpAddr::V6(_)) => {}
            None => header.scope = RouteScope::Link,
        }
        message.attributes.push(RouteAttribute::Destination(self.destination.network().into()));
        message.attributes.extend(self.gateway.map(|next| RouteAttribute::Gateway(next.into())));
        message
    }

    fn parse(message: &RouteMessage) -> Option<Self> {
        let ip = |address: &RouteAddress| match address {
            RouteAddress::Inet(address) => Some(IpAddr::V4(*address)),
            RouteAddress::Inet6(address) => Some(IpAddr::V6(*address)),
            _ => None,
        };
        // The kernel also lists what it has learned about paths, as copies of routes.
        let header = &message.header;
        if header.protocol != RouteProtocol::Static || header.flags.contains(RouteFlags::Cloned) {
            return None;
        }
        let mut destination = None;
        let mut link = None;
        let mut gateway = None;
        for attribute in &message.attributes {
            match attribute {
                RouteAttribute::Destination(address) => destination = ip(address),
                RouteAttribute::Gateway(address) => gateway = ip(address),
                RouteAttribute::Oif(index) => link = Some(*index),
                _ => {}
            }
        }
        let destination = IpNet::new(destination?, header.destination_prefix_length).ok()?;
        Some(Self { destination, link: link?, gateway, table: header.table })
    }
}

impl Neighbour {
    fn message(&self, table: NeighbourTable) -> NeighbourMessage {
        let mut message = NeighbourMessage::default();
        message.header.ifindex = self.link;
        message.header.state = NeighbourState::Permanent;
        (message.header.family, message.header.flags) = match table {
            NeighbourTable::Ip => (family(self.address), NeighbourFlags::empty()),
            NeighbourTable::Fdb => (AddressFamily::Bridge, NeighbourFlags::Own),
        };
        message.attributes = vec![
            NeighbourAttribute::Destination(match self.address {
                IpAddr::V4(address) => NeighbourAddress::Inet(address),
                IpAddr::V6(address) => NeighbourAddress::Inet6(address),
            }),
            NeighbourAttribute::LinkLayerAddress(self.mac.0.to_vec()),
        ];
        message
    }

    fn parse(message: &NeighbourMessage) -> Option<Self> {
        let mut address = None;
        let mut mac = None;
        for attribute in &message.attributes {
            match attribute {
                NeighbourAttribute::Destination(destination) => address = ip_of(destination),
                NeighbourAttribute::LinkLayerAddress(bytes) => mac = bytes[..].try_into().ok(),
                _ => {}
            }
        }
        let neighbour =
            Self { link: message.header.ifindex, address: address?, mac: MacAddress(mac?) };
        (message.header.state == NeighbourState::Permanent).then_some(neighbour)
    }
}

/// The destination of an IPv4 route; none for a default route.
pub(crate) fn destination_v4(route: &RouteMessage) -> Option<Ipv4Net> {
    route.attributes.iter().find_map(|attribute| match attribute {
        RouteAttribute::Destination(RouteAddress::Inet(ip)) => {
            Ipv4Net::new(*ip, route.header.destination_prefix_length).ok()
        }
        _ => None,
    })
}

fn route_mtu(route: &RouteMessage) -> Option<u32> {
    let mut metrics = route.attributes.iter().flat_map(|attribute| match attribute {
        RouteAttribute::Metrics(metrics) => metrics.as_slice(),
        _ => &[],
    });
    metrics.find_map(|metric| match metric {
        RouteMetric::Mtu(mtu) => Some(*mtu),
        _ => None,
    })
}

fn ip_of(address: &NeighbourAddress) -> Option<IpAddr> {
    match address {
        NeighbourAddress::Inet(address) => Some((*address).into()),
        NeighbourAddress::Inet6(address) => Some((*address).into()),
        // The entries of a forwarding database do not say which family they have.
        NeighbourAddress::Other(bytes) => <[u8; 4]>::try_from(&bytes[..])
            .map(IpAddr::from)
            .or_else(|_| <[u8; 16]>::try_from(&bytes[..]).map(IpAddr::from))
            .ok(),
        _ => None,
    }
}

fn family(address: IpAddr) -> AddressFamily {
    family_of(address.is_ipv6())
}

fn family_of(is_ipv6: bool) -> AddressFamily {
    if is_ipv6 { AddressFamily::Inet6 } else { AddressFamily::Inet }
}
