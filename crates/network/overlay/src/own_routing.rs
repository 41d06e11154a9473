//! Decides what a container needs from a network after it has changed its own addresses and routes. Pure.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use serde::{Deserialize, Serialize};

use crate::definition::Definition;
use crate::local::Local;

/// A container chooses how many it has, and each costs its router two entries.
const SECOND_ADDRESSES_MAX: usize = 256;

/// What a container has done to its namespace, as far as one network is concerned.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct OwnRouting {
    /// The addresses in the network's subnets that it has given itself.
    pub(crate) second_addresses: BTreeSet<Ipv4Addr>,
    /// On the ingress network: it has a network of its own, and may pass connections on to a guest there.
    pub(crate) has_guests: bool,
    /// On the ingress network: a VPN takes what it sends to the outside, and would take its answers to clients too.
    pub(crate) is_diverted: bool,
    /// On the ingress network: the source of its packets to the outside over IPv6.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) way_out_v6: Option<Ipv6Addr>,
}

/// What a container's namespace shows.
#[derive(Debug)]
pub(crate) struct Observation {
    /// Its addresses, except those of the loopback network.
    pub(crate) addresses: Vec<Ipv4Addr>,
    /// The source of its packets to the outside.
    pub(crate) way_out: Option<IpAddr>,
    /// The same over IPv6.
    pub(crate) way_out_v6: Option<Ipv6Addr>,
    /// Whether a routing rule of its own comes before those for ingress.
    pub(crate) has_earlier_rule: bool,
}

impl OwnRouting {
    pub(crate) fn of(definition: &Definition, local: &Local, seen: &Observation) -> Self {
        if definition.is_ingress {
            let is_given =
                |address: IpAddr| local.addresses.iter().any(|own| own.addr() == address);
            return Self {
                has_guests: !seen.addresses.iter().all(|address| is_given((*address).into())),
                is_diverted: seen.has_earlier_rule || !seen.way_out.is_some_and(is_given),
                way_out_v6: seen.way_out_v6,
                ..Self::default()
            };
        }
        let is_second = |address: &Ipv4Addr| {
            *address != local.attachment.ipv4
                && definition
                    .gateways
                    .iter()
                    .any(|subnet| subnet.contains(address) && subnet.addr() != *address)
        };
        let second = seen.addresses.iter().copied().filter(is_second);
        Self { second_addresses: second.take(SECOND_ADDRESSES_MAX).collect(), ..Self::default() }
    }
}
