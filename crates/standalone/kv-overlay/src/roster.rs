//! The document of one network's endpoints. Pure.
//!
//! Every change can be repeated, since a writer does not always learn whether its write happened.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::Ipv4Addr;

use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};
use swarm_allocator::network::choose_address;
use swarm_proto::v1::Network;
use swarm_store::Object as _;

use crate::catalog::Catalog;
use crate::{Error, Result};

/// An engine that is gone for good never reads its evictions. One that misses its own gets the endpoint back only if
/// the name and the address are still free.
const EVICTIONS_MAX: usize = 128;

/// How many endpoints an error names.
const NAMED_MAX: usize = 10;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Roster {
    pub(crate) endpoints: BTreeMap<Ipv4Addr, Endpoint>,
    /// The address that was chosen last.
    last: Option<Ipv4Addr>,
    /// The IDs of the containers whose endpoints other engines removed, oldest first.
    evicted: VecDeque<String>,
    /// The network is being removed, and takes no endpoints.
    pub(crate) is_closed: bool,
}

/// A container on a network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Endpoint {
    pub(crate) engine: String,
    pub(crate) container: String,
    /// The container's name, then its aliases.
    pub(crate) names: Vec<String>,
    /// Random for each start of the container, so that the release of one start never removes the next one's endpoint.
    pub(crate) serial: u32,
}

/// Why a running container does not get its endpoint back.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Conflict {
    #[error("the network is being removed")]
    Closed,
    #[error("its endpoint was removed by force")]
    Evicted,
    #[error("another container took its address while the store lacked its endpoint")]
    Address,
    #[error("another container took its name while the store lacked its endpoint")]
    Name,
}

impl Endpoint {
    pub(crate) fn name(&self) -> &str {
        self.names.first().map_or("", String::as_str)
    }
}

impl Roster {
    /// Gives a container an address. It replaces a container of the same name on a lost engine.
    ///
    /// The addresses in `remembered` are chosen last: a store that was restored from a snapshot lacks the newest
    /// endpoints until their engines notice.
    pub(crate) fn add(
        &mut self,
        catalog: &Catalog,
        network: &Network,
        endpoint: &Endpoint,
        requested: Option<Ipv4Addr>,
        remembered: &Self,
    ) -> Result<Ipv4Addr> {
        if self.is_closed {
            return Err(Error::NoNetwork(network.name().to_owned()));
        }
        let earlier = self.address_of(endpoint);
        earlier.and_then(|address| self.endpoints.remove(&address));
        if let Some((address, other)) = self.named(endpoint.name()) {
            if !catalog.is_lost(&other.engine) {
                let name = endpoint.name().to_owned();
                let network = network.name().to_owned();
                return Err(Error::EndpointExists { name, network });
            }
            self.evict_at(address);
        }
        let wanted = requested.or(earlier);
        let taken: BTreeSet<Ipv4Addr> = self.endpoints.keys().copied().collect();
        let avoided = taken.iter().chain(remembered.endpoints.keys()).copied().collect();
        let address = choose_address(network, wanted, self.last, &avoided)
            .or_else(|_| choose_address(network, wanted, self.last, &taken))?
            .addr();
        if wanted.is_none() {
            self.last = Some(address);
        }
        self.evicted.retain(|container| *container != endpoint.container);
        self.endpoints.insert(address, endpoint.clone());
        Ok(address)
    }

    /// Gives an endpoint its container's present names, or removes it if there are none. Does nothing if the container
    /// has started again since the endpoint was read.
    pub(crate) fn correct(&mut self, address: Ipv4Addr, serial: u32, names: Option<&[String]>) {
        let own = self.endpoints.get_mut(&address).filter(|own| own.serial == serial);
        match (own, names) {
            (Some(own), Some(names)) => own.names = names.to_vec(),
            (Some(_), None) => drop(self.endpoints.remove(&address)),
            (None, _) => {}
        }
    }

    /// Puts back the endpoint of a running container, which the store has lost. `own` is its address, with the prefix
    /// of the subnet. After a conflict, the container must give up the address.
    pub(crate) fn restore(&mut self, own: Ipv4Net, endpoint: &Endpoint) -> Option<Conflict> {
        if self.address_of(endpoint).is_some() {
            return None;
        }
        if self.is_closed {
            return Some(Conflict::Closed);
        }
        if self.evicted.contains(&endpoint.container) {
            return Some(Conflict::Evicted);
        }
        if self.endpoints.contains_key(&own.addr()) {
            return Some(Conflict::Address);
        }
        if self.named(endpoint.name()).is_some() {
            return Some(Conflict::Name);
        }
        self.endpoints.insert(own.addr(), endpoint.clone());
        // Engines that are still away probably use addresses near this one, so new ones come from the other half.
        let half = own.hostmask().to_bits().div_ceil(2);
        self.last.get_or_insert(Ipv4Addr::from_bits(own.addr().to_bits() ^ half));
        None
    }

    /// Removes an endpoint by its container's name or ID. Returns whether there was one.
    pub(crate) fn evict(&mut self, container: &str) -> bool {
        // Docker shows 12 characters of an ID.
        let is_meant = |id: &str| container.len() >= 12 && id.starts_with(container);
        let by_id =
            || self.endpoints.iter().find(|(_, own)| is_meant(&own.container)).map(|it| *it.0);
        let address = self.named(container.trim_start_matches('/')).map(|it| it.0).or_else(by_id);
        address.map(|address| self.evict_at(address)).is_some()
    }

    /// Refuses further endpoints, unless the network has some.
    pub(crate) fn close(&mut self, network: &Network) -> Result<()> {
        if self.endpoints.is_empty() {
            self.is_closed = true;
            return Ok(());
        }
        let more = (self.endpoints.len() > NAMED_MAX).then_some("...");
        let names: Vec<_> =
            self.endpoints.values().take(NAMED_MAX).map(Endpoint::name).chain(more).collect();
        let name = network.name().to_owned();
        let id = network.id.clone();
        Err(Error::ActiveEndpoints { name, id, endpoints: names.join(", ") })
    }

    pub(crate) fn has_engine(&self, id: &str) -> bool {
        self.endpoints.values().any(|endpoint| endpoint.engine == id)
    }

    fn address_of(&self, endpoint: &Endpoint) -> Option<Ipv4Addr> {
        let is_same =
            |own: &Endpoint| own.container == endpoint.container && own.engine == endpoint.engine;
        self.endpoints.iter().find(|(_, own)| is_same(own)).map(|(address, _)| *address)
    }

    fn named(&self, name: &str) -> Option<(Ipv4Addr, &Endpoint)> {
        let found = self.endpoints.iter().find(|(_, own)| own.name() == name);
        found.map(|(address, own)| (*address, own))
    }

    fn evict_at(&mut self, address: Ipv4Addr) {
        self.evicted.extend(self.endpoints.remove(&address).map(|own| own.container));
        self.evicted.drain(..self.evicted.len().saturating_sub(EVICTIONS_MAX));
    }
}
