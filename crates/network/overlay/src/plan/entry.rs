//! The entries of a router: everything in its namespace that changes with the network's endpoints.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

use swarm_network::MacAddress;

use super::sets::Set;

pub(crate) type PlanEntry = (Key, Value);
pub(crate) type Entries = BTreeMap<Key, Value>;

/// An entry only needs entries of the variants before its own.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Key {
    /// In the forwarding database of the VXLAN device with this name, with a [`Value::Address`].
    TunnelEnd(String, MacAddress),
    /// On the link with this name, with a [`Value::Mac`].
    Neighbour(String, IpAddr),
    /// To one address, with a [`Value::Hop`].
    Route(IpAddr),
    /// With [`Value::Bytes`]. The key of an interval is its first key followed by its last.
    Element(Set, Vec<u8>),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Value {
    Address(IpAddr),
    Mac(MacAddress),
    /// The name of a link, and a gateway.
    Hop(String, Option<IpAddr>),
    /// The same with an MTU.
    NarrowHop(String, Option<IpAddr>, u32),
    Bytes(Vec<u8>),
}

/// The entries that only one of two states has. An entry whose value changes is in both lists.
#[derive(Debug)]
pub(crate) struct Difference<'a> {
    pub(crate) removed: Vec<(&'a Key, &'a Value)>,
    pub(crate) added: Vec<(&'a Key, &'a Value)>,
}

impl<'a> Difference<'a> {
    pub(crate) fn between(old: &'a Entries, new: &'a Entries) -> Self {
        let only_in = |one: &'a Entries, other: &Entries| {
            one.iter().filter(|(key, value)| other.get(key) != Some(value)).collect()
        };
        Self { removed: only_in(old, new), added: only_in(new, old) }
    }
}

/// A sentence for each entry in which the kernel differs from the plan.
pub(crate) fn compare(found: &Entries, wanted: &Entries) -> Vec<String> {
    let Difference { removed, added } = Difference::between(found, wanted);
    let surplus = removed.into_iter().filter(|(key, _)| !wanted.contains_key(key));
    let surplus = surplus.map(|(key, _)| format!("{key} should not exist"));
    let wrong = added.into_iter().map(|(key, value)| match found.get(key) {
        Some(other) => format!("{key} is {} and should be {}", key.show(other), key.show(value)),
        None => format!("{key} is missing"),
    });
    wrong.chain(surplus).collect()
}

impl Key {
    fn show(&self, value: &Value) -> String {
        match (self, value) {
            (_, Value::Address(address)) => address.to_string(),
            (_, Value::Mac(mac)) => mac.to_string(),
            (_, Value::Hop(link, None)) => format!("dev {link}"),
            (_, Value::Hop(link, Some(gateway))) => format!("via {gateway} dev {link}"),
            (_, Value::NarrowHop(link, gateway, mtu)) => {
                format!("{} mtu {mtu}", self.show(&Value::Hop(link.clone(), *gateway)))
            }
            (Self::Element(set, _), Value::Bytes(bytes)) => set.show_value(bytes),
            (_, Value::Bytes(bytes)) => format!("{bytes:?}"),
        }
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TunnelEnd(_, mac) => write!(f, "the tunnel's end for {mac}"),
            Self::Neighbour(link, address) => write!(f, "the neighbour {address} on {link}"),
            Self::Route(address) => write!(f, "the route to {address}"),
            Self::Element(set, key) => {
                write!(f, "the element {} of {}", set.show_key(key), set.name().name)
            }
        }
    }
}
