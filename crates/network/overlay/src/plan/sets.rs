//! The nftables sets and maps that packet rules look things up in, and the bytes of their elements.

use std::net::IpAddr;

use swarm_network::MacAddress;
use swarm_network::nft::elements::{Family, SetName};

use super::entry::{Key, PlanEntry, Value};

/// The name of the tables in a router.
pub(crate) const TABLE: &str = "swarm";
/// The name of a router's table for the frames that arrive through its tunnel.
pub(crate) const ARRIVALS_TABLE: &str = "swarm-arrivals";
/// The name of the ingress router's table for what tasks send to the host.
pub(crate) const DEPARTURES_TABLE: &str = "swarm-departures";
/// The name of the table in a task that has guests.
pub(crate) const ANSWERS_TABLE: &str = "swarm-answers";
/// The names of the tables in the host's namespace.
pub(crate) const HOST_TABLE: &str = "swarm-ingress";
pub(crate) const VXLAN_TABLE: &str = "swarm-vxlan";
pub(crate) const ESP_TABLE: &str = "swarm-esp";

/// For each virtual IP: the number of bits that an index of its backends has.
pub(crate) const SIZES: Shape = Shape::new(["sizes4", "sizes6"], &[Type::Address], &[Type::Mark]);
/// For each virtual IP and index: a backend.
pub(crate) const BACKENDS: Shape =
    Shape::new(["backends4", "backends6"], &[Type::Address, Type::Mark], &[Type::Address]);
/// For a container here and the virtual IP of its own service: that container, if it is to reach itself.
pub(crate) const SELVES: Shape =
    Shape::new(["selves4", "selves6"], &[Type::Address, Type::Address], &[Type::Address]);
/// The source and the destination of packets that a container here has sent to itself.
pub(crate) const HAIRPINS: Shape =
    Shape::new(["hairpins4", "hairpins6"], &[Type::Address, Type::Address], &[]);

/// The backends to which the router has balanced a flow. A packet rule adds them, so they are no part of a plan.
pub(crate) const CONTACTS: SetName =
    SetName { family: Family::Inet, table: TABLE, name: "contacts" };

/// Like [`SIZES`], for each published port.
pub(crate) const PORT_SIZES: Shape =
    Shape::new(["sizes4", "sizes6"], &[Type::Protocol, Type::Port], &[Type::Mark]);
/// Like [`BACKENDS`], for each published port.
pub(crate) const PORT_BACKENDS: Shape = Shape::new(
    ["backends4", "backends6"],
    &[Type::Protocol, Type::Port, Type::Mark],
    &[Type::Address, Type::Port],
);
/// The ports of the tasks here that other nodes may send to.
pub(crate) const TARGETS: Shape =
    Shape::new(["targets4", "targets6"], &[Type::Address, Type::Protocol, Type::Port], &[]);
/// The tasks of the HTTP proxy on all nodes.
pub(crate) const PROXIES: Set = Shape::new(["proxies"; 2], &[Type::Address], &[]).of(false);
/// The ports of the tasks on all nodes that those may connect to.
pub(crate) const ROUTED: Set =
    Shape::new(["routed"; 2], &[Type::Address, Type::Port], &[]).of(false);
/// For each task here and protocol: the clients whom it would not answer through the ingress network.
pub(crate) const CLASHES: Shape = Shape {
    is_interval: true,
    ..Shape::new(["clashes4", "clashes6"], &[Type::Address, Type::Protocol, Type::Address], &[])
};
/// For each task here and published port: its target port. Nodes that know the task from Docker's gossip send to the former.
pub(crate) const REDIRECTS: Set = Shape::new(
    ["redirects"; 2],
    &[Type::Address, Type::Protocol, Type::Port],
    &[Type::Address, Type::Port],
)
.of(false);
/// For each task that does not see its clients' addresses: this node's own address on the ingress network.
pub(crate) const SOURCES: Set =
    Shape::new(["sources"; 2], &[Type::Address], &[Type::Address]).of(false);
/// The other nodes, each with its own address on the ingress network.
pub(crate) const BALANCERS: Set =
    Shape::new(["balancers"; 2], &[Type::Mac, Type::Address], &[]).of(false);
/// For each other node: the zone in which its connections are tracked.
pub(crate) const ZONES: Set = Shape::new(["zones"; 2], &[Type::Mac], &[Type::Zone]).of(false);
/// For each other node: the mark of its connections.
pub(crate) const MARKS: Set = Shape::new(["marks"; 2], &[Type::Mac], &[Type::Mark]).of(false);
/// The reverse of [`MARKS`].
pub(crate) const NODES: Set =
    Shape { family: Family::Netdev, ..Shape::new(["nodes"; 2], &[Type::Mark], &[Type::Mac]) }
        .of(false);
/// Like [`NODES`], for the nodes that a router with both paths reaches through WireGuard.
pub(crate) const ENCRYPTED_NODES: Set = Shape {
    family: Family::Netdev,
    ..Shape::new(["encrypted_nodes"; 2], &[Type::Mark], &[Type::Mac])
}
.of(false);
/// For the Ethernet address under which other nodes send to a container here: the one that stands for it as a next hop.
pub(crate) const RECIPIENTS: Set = Shape {
    family: Family::Netdev,
    table: ARRIVALS_TABLE,
    ..Shape::new(["recipients"; 2], &[Type::Mac], &[Type::Mac])
}
.of(false);
/// In the host's namespace: the published ports.
pub(crate) const PORTS: Set =
    Shape { table: HOST_TABLE, ..Shape::new(["ports"; 2], &[Type::Protocol, Type::Port], &[]) }
        .of(false);
/// In the host's namespace: the ports that are published on one loopback address, each with that address.
pub(crate) const LOOPBACK_PORTS: Set = Shape {
    table: HOST_TABLE,
    ..Shape::new(["loopback_ports"; 2], &[Type::Protocol, Type::Port, Type::Address], &[])
}
.of(false);
/// In the host's namespace: the address and port on IPv6 of the node's HTTP proxy, for each of its published ports.
pub(crate) const PROXY_PORTS: Set = Shape {
    table: HOST_TABLE,
    ..Shape::new(["proxy_ports"; 2], &[Type::Protocol, Type::Port], &[Type::Address, Type::Port])
}
.of(true);
/// In the host's namespace: the nodes that may send VXLAN.
pub(crate) const SENDERS: Shape =
    Shape { table: VXLAN_TABLE, ..Shape::new(["senders4", "senders6"], &[Type::Address], &[]) };

/// A pair of sets, for IPv4 and IPv6.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Shape {
    names: [&'static str; 2],
    family: Family,
    table: &'static str,
    key: &'static [Type],
    value: &'static [Type],
    is_interval: bool,
}

/// A set or a map.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Set {
    pub(crate) shape: &'static Shape,
    pub(crate) is_ipv6: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Type {
    Address,
    Protocol,
    Port,
    Mark,
    Mac,
    Zone,
}

/// A part of a key or of a value.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Field {
    Address(IpAddr),
    Protocol(u8),
    Port(u16),
    Mark(u32),
    Mac(MacAddress),
    Zone(u16),
}

impl Shape {
    const fn new(names: [&'static str; 2], key: &'static [Type], value: &'static [Type]) -> Self {
        Self { names, family: Family::Inet, table: TABLE, key, value, is_interval: false }
    }

    pub(crate) const fn of(&'static self, is_ipv6: bool) -> Set {
        Set { shape: self, is_ipv6 }
    }
}

impl Set {
    pub(crate) fn name(self) -> SetName {
        let Shape { family, table, names, .. } = *self.shape;
        SetName { family, table, name: names[usize::from(self.is_ipv6)] }
    }

    /// The line of a script that creates the set unless it exists.
    pub(crate) fn declaration(self) -> String {
        let SetName { family, table, name } = self.name();
        let family = match family {
            Family::Inet => "inet",
            Family::Ip => "ip",
            Family::Netdev => "netdev",
        };
        let types = |types: &[Type]| {
            types.iter().map(|kind| kind.name(self.is_ipv6)).collect::<Vec<_>>().join(" . ")
        };
        let key = types(self.shape.key);
        let flags = if self.shape.is_interval { " flags interval;" } else { "" };
        let (kind, types) = match self.shape.value {
            [] => ("set", format!("type {key}")),
            // This type has no name.
            [Type::Zone] => ("map", "typeof ether saddr : ct zone".to_owned()),
            value => ("map", format!("type {key} : {}", types(value))),
        };
        format!("add {kind} {family} {table} {name} {{ {types};{flags} }}\n")
    }

    pub(crate) fn element(self, key: &[Field], value: &[Field]) -> PlanEntry {
        (Key::Element(self, encode(key)), Value::Bytes(encode(value)))
    }

    pub(crate) fn interval(self, first: &[Field], last: &[Field]) -> PlanEntry {
        (Key::Element(self, [encode(first), encode(last)].concat()), Value::Bytes(Vec::new()))
    }

    /// The first and the last key of an interval; otherwise the key and nothing.
    pub(crate) fn split_key(self, key: &[u8]) -> (&[u8], &[u8]) {
        key.split_at(if self.shape.is_interval { key.len() / 2 } else { key.len() })
    }

    pub(crate) fn show_key(self, bytes: &[u8]) -> String {
        self.show(self.shape.key, bytes)
    }

    pub(crate) fn show_value(self, bytes: &[u8]) -> String {
        self.show(self.shape.value, bytes)
    }

    fn show(self, types: &[Type], mut bytes: &[u8]) -> String {
        let field = |kind: &Type| {
            let (text, length) = kind.decode(bytes, self.is_ipv6)?;
            bytes = bytes.get(length..).unwrap_or_default();
            Some(text)
        };
        types.iter().map_while(field).collect::<Vec<_>>().join(" . ")
    }
}

impl Type {
    fn name(self, is_ipv6: bool) -> &'static str {
        match self {
            Self::Address if is_ipv6 => "ipv6_addr",
            Self::Address => "ipv4_addr",
            Self::Protocol => "inet_proto",
            Self::Port => "inet_service",
            Self::Mark | Self::Zone => "mark",
            Self::Mac => "ether_addr",
        }
    }

    /// The text of the first field, and its length with padding.
    fn decode(self, bytes: &[u8], is_ipv6: bool) -> Option<(String, usize)> {
        Some(match self {
            Self::Address if is_ipv6 => (IpAddr::from(*bytes.first_chunk::<16>()?).to_string(), 16),
            Self::Address => (IpAddr::from(*bytes.first_chunk::<4>()?).to_string(), 4),
            Self::Protocol => (super::ingress::protocol_name(*bytes.first()?).to_owned(), 4),
            Self::Port => (u16::from_be_bytes(*bytes.first_chunk()?).to_string(), 4),
            Self::Mark => (u32::from_ne_bytes(*bytes.first_chunk()?).to_string(), 4),
            Self::Mac => (MacAddress(*bytes.first_chunk()?).to_string(), 8),
            Self::Zone => (u16::from_ne_bytes(*bytes.first_chunk()?).to_string(), 4),
        })
    }
}

/// Fields from packets are in the network's byte order, the others in the machine's.
pub(crate) fn encode(fields: &[Field]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for field in fields {
        match *field {
            Field::Address(IpAddr::V4(address)) => bytes.extend(address.octets()),
            Field::Address(IpAddr::V6(address)) => bytes.extend(address.octets()),
            Field::Protocol(number) => bytes.push(number),
            Field::Port(port) => bytes.extend(port.to_be_bytes()),
            Field::Mark(mark) => bytes.extend(mark.to_ne_bytes()),
            Field::Mac(mac) => bytes.extend(mac.0),
            Field::Zone(zone) => bytes.extend(zone.to_ne_bytes()),
        }
        if fields.len() > 1 {
            bytes.resize(bytes.len().next_multiple_of(4), 0);
        }
    }
    bytes
}
