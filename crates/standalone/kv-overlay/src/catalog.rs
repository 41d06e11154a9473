//! The document of all networks and engines. Pure.
//!
//! Every change can be repeated, since a writer does not always learn whether its write happened.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};
use swarm_allocator::network::allocate;
use swarm_proto::id::{EngineId, NetworkId};
use swarm_proto::network::VNI_OPTION;
use swarm_proto::v1::{Network, Node, NodeStatus};
use swarm_store::{Object as _, Tables};

use crate::format::is_network_id;
use crate::{Error, Result};

/// The highest number that the data path has for a node.
const NUMBER_MAX: u16 = 65_534;

/// The VXLAN IDs to choose from. The field has 24 bits, and Docker leaves the lower IDs to VLANs.
const VNIS: RangeInclusive<u32> = 4096..=(1 << 24) - 1;

/// How many removals are remembered. An engine that is away for more of them, with a container on a network that was
/// removed by force, brings that network back.
const REMOVALS_MAX: usize = 128;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Catalog {
    #[serde(with = "crate::format::networks")]
    pub(crate) networks: Vec<Network>,
    /// By the IDs of the engines.
    pub(crate) engines: BTreeMap<EngineId, Registration>,
    /// Numbers are given in turn, so that one returns only after all the others.
    last_number: u16,
    /// Random, and set when a daemon begins a catalog from nothing. If it changes, the store has lost its data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) origin: Option<u32>,
    /// The IDs of the networks that were removed last, oldest first. No engine writes them back.
    #[serde(default, skip_serializing_if = "VecDeque::is_empty")]
    removed: VecDeque<NetworkId>,
}

/// An engine, as the end of tunnels.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Registration {
    pub(crate) number: u16,
    pub(crate) address: IpAddr,
    /// In hexadecimal; empty if it has none.
    pub(crate) wireguard_key: String,
    /// Its daemon has been silent for too long, so its containers have no names.
    pub(crate) is_lost: bool,
}

impl Catalog {
    /// An empty catalog for a store that has none.
    pub(crate) fn with_origin(origin: u32) -> Self {
        Self { origin: Some(origin), ..Self::default() }
    }

    pub(crate) fn network(&self, id: &str) -> Option<&Network> {
        self.networks.iter().find(|network| network.id == id)
    }

    /// Finds a network by its ID, else by its name, else by a prefix of its ID.
    pub(crate) fn find(&self, reference: &str) -> Result<&Network> {
        let named = || self.networks.iter().find(|network| network.name() == reference);
        let mut begun = self.networks.iter().filter(|network| network.id.starts_with(reference));
        match (self.network(reference).or_else(named), begun.next(), begun.next()) {
            (Some(network), ..) | (None, Some(network), None) => Ok(network),
            (None, None, _) => Err(Error::NoNetwork(reference.to_owned())),
            (None, Some(_), Some(_)) => Err(Error::Ambiguous(reference.to_owned())),
        }
    }

    /// Adds a network, with subnets and a VXLAN ID that no other one has.
    pub(crate) fn add_network(&mut self, requested: &Network) -> Result<Network> {
        if let Some(network) = self.network(&requested.id) {
            return Ok(network.clone());
        }
        let mut tables = Tables::default();
        for network in self.networks.iter().chain([requested]) {
            let exists = |_| Error::NetworkExists(network.name().to_owned());
            tables.create(network.clone()).map_err(exists)?;
        }
        // The allocator chooses no subnet that has the address of a node.
        for (id, engine) in &self.engines {
            let status = NodeStatus { addr: engine.address.to_string(), ..NodeStatus::default() };
            let _ =
                tables.create(Node { id: id.to_string(), status: Some(status), ..Node::default() });
        }
        let mut network = allocate(&tables, requested)?;
        let driver = requested.spec.as_ref().and_then(|spec| spec.driver_config.as_ref());
        if driver.is_none_or(|driver| !driver.options.contains_key(VNI_OPTION)) {
            self.scatter_vnis(&mut network);
        }
        self.networks.push(network.clone());
        Ok(network)
    }

    /// Replaces the lowest free VXLAN IDs by ones that follow from the network's random ID. A store that has lost its
    /// data does not know which IDs the engines still use, and would give out the same ones again.
    fn scatter_vnis(&self, network: &mut Network) {
        let taken: BTreeSet<u32> = self.networks.iter().flat_map(vnis).collect();
        let first = network.id.get(..6).and_then(|digits| u32::from_str_radix(digits, 16).ok());
        let first = first.unwrap_or_default().max(*VNIS.start());
        let free = (first..=*VNIS.end()).chain(VNIS).filter(|vni| !taken.contains(vni));
        let chosen: Vec<String> =
            free.take(vnis(network).count()).map(|vni| vni.to_string()).collect();
        let options = &mut network.driver_state.get_or_insert_default().options;
        options.insert(VNI_OPTION.to_owned(), chosen.join(","));
    }

    pub(crate) fn remove_network(&mut self, id: &str) {
        if self.network(id).is_none() {
            return;
        }
        self.networks.retain(|network| network.id != id);
        self.removed.push_back(id.into());
        if self.removed.len() > REMOVALS_MAX {
            self.removed.pop_front();
        }
    }

    pub(crate) fn was_removed(&self, id: &str) -> bool {
        self.removed.iter().any(|removed| removed.as_str() == id)
    }

    /// Whether the store has lost a network, and no other one has taken its name or its VXLAN ID since. Another one
    /// may have its subnet: the VXLAN IDs keep the two apart.
    pub(crate) fn can_restore(&self, lost: &Network) -> bool {
        let is_in_the_way = |other: &Network| {
            other.id == lost.id
                || other.name() == lost.name()
                || vnis(other).any(|taken| vnis(lost).any(|vni| vni == taken))
        };
        is_network_id(&lost.id)
            && !self.was_removed(&lost.id)
            && !self.networks.iter().any(is_in_the_way)
    }

    /// Puts back a network that the store has lost, if that is possible.
    pub(crate) fn restore(&mut self, lost: &Network) {
        if self.can_restore(lost) {
            self.networks.push(lost.clone());
        }
    }

    /// Adds or updates an engine, and returns its number. A new entry gets the number in `wanted` if that is free, so
    /// that traffic continues after the store has lost its data.
    pub(crate) fn register(&mut self, id: &str, wanted: &Registration) -> Result<u16> {
        let taken: BTreeSet<u16> = self.engines.values().map(|engine| engine.number).collect();
        let is_free = |number: &u16| (1..=NUMBER_MAX).contains(number) && !taken.contains(number);
        let number = match self.engines.get(id) {
            Some(known) => known.number,
            None if is_free(&wanted.number) => wanted.number,
            None => {
                let mut in_turn =
                    (self.last_number.saturating_add(1)..=NUMBER_MAX).chain(1..=NUMBER_MAX);
                self.last_number = in_turn.find(is_free).ok_or(Error::NoNumber)?;
                self.last_number
            }
        };
        self.engines.insert(id.into(), Registration { number, ..wanted.clone() });
        Ok(number)
    }

    /// Marks a silent engine as lost, or forgets it if it has no endpoints. It registers again when it returns.
    pub(crate) fn give_up(&mut self, id: &str, has_endpoints: bool) {
        match self.engines.get_mut(id) {
            Some(engine) if has_endpoints => engine.is_lost = true,
            _ => drop(self.engines.remove(id)),
        }
    }

    pub(crate) fn is_lost(&self, id: &str) -> bool {
        self.engines.get(id).is_some_and(|engine| engine.is_lost)
    }
}

fn vnis(network: &Network) -> impl Iterator<Item = u32> {
    let list = network.option(VNI_OPTION).unwrap_or_default();
    list.split(',').filter_map(|vni| vni.parse().ok())
}
