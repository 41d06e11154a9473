//! The names on each network, and which of them a container may see. Pure.

use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

use crate::protocol::{Claim, Endpoint, Sandbox, ZoneChange};
use crate::rank::{Lookup, Rank, stack_of};
use crate::zone::{IndexedZone, key};

/// The addresses of a name on one network, and their claim to it.
type Found = (Vec<IpAddr>, Claim);

/// All sandboxes, with an index of their names and addresses.
#[derive(Debug, Default)]
pub(crate) struct Directory {
    sandboxes: HashMap<String, Arc<Sandbox>>,
    /// The names of this node's containers, by the name of the network.
    local: HashMap<String, LocalNames>,
    /// The names on all nodes, by the ID of the network.
    zones: HashMap<String, IndexedZone>,
}

/// The names of the sandboxes on one network.
#[derive(Debug, Default)]
struct LocalNames {
    /// By name, in lower case.
    addresses: HashMap<String, BTreeSet<IpAddr>>,
    names: HashMap<IpAddr, String>,
    /// The stacks of tasks. Only a zone knows whether a deployer has named a task, so other stacks wait for its record.
    stacks: HashMap<IpAddr, String>,
}

impl Directory {
    pub(crate) fn sandbox(&self, id: &str) -> Option<&Arc<Sandbox>> {
        self.sandboxes.get(id)
    }

    pub(crate) fn set(&mut self, id: String, sandbox: Sandbox) {
        self.remove(&id);
        for endpoint in &sandbox.endpoints {
            let zone = self.local.entry(endpoint.network.clone()).or_default();
            for name in &endpoint.names {
                zone.addresses.entry(key(name)).or_default().extend(&endpoint.addresses);
            }
            if let Some(stack) =
                endpoint.stack().filter(|_| sandbox.is_task && !endpoint.zone.is_empty())
            {
                zone.stacks
                    .extend(endpoint.addresses.iter().map(|address| (*address, stack.to_owned())));
            }
            let Some(name) = endpoint.names.first() else { continue };

            zone.names.extend(endpoint.addresses.iter().map(|address| (*address, name.clone())));
        }
        self.sandboxes.insert(id, Arc::new(sandbox));
    }

    pub(crate) fn remove(&mut self, id: &str) {
        let Some(sandbox) = self.sandboxes.remove(id) else { return };
        for endpoint in &sandbox.endpoints {
            let Some(zone) = self.local.get_mut(&endpoint.network) else { continue };
            for name in endpoint.names.iter().map(|name| key(name)) {
                let Some(addresses) = zone.addresses.get_mut(&name) else { continue };
                addresses.retain(|address| !endpoint.addresses.contains(address));
                if addresses.is_empty() {
                    zone.addresses.remove(&name);
                }
            }
            for address in &endpoint.addresses {
                zone.names.remove(address);
                zone.stacks.remove(address);
            }
            if zone.addresses.is_empty() {
                self.local.remove(&endpoint.network);
            }
        }
    }

    pub(crate) fn zone(&self, id: &str) -> Option<&IndexedZone> {
        self.zones.get(id)
    }

    pub(crate) fn change(&mut self, change: ZoneChange) {
        let id = change.zone.clone();
        let zone = self.zones.entry(id.clone()).or_default();
        zone.change(change);
        if zone.is_empty() {
            self.zones.remove(&id);
        }
    }

    /// The addresses of `NAME` or `NAME.NETWORK` on the client's networks. Its own links come first.
    pub(crate) fn addresses(&self, client: &Sandbox, name: &str) -> Option<(Vec<IpAddr>, Rank)> {
        self.resolve(client, name).map(|((addresses, _), rank)| (addresses, rank))
    }

    /// Whether a name that the client trusts belongs to a slot or a task, but leads nowhere at the moment.
    pub(crate) fn is_vacant(&self, client: &Sandbox, name: &str) -> bool {
        matches!(self.resolve(client, name), Some(((_, Claim::Vacant), Rank::Trusted)))
    }

    fn resolve(&self, client: &Sandbox, name: &str) -> Option<(Found, Rank)> {
        let name = key(name);
        let linked =
            client.endpoints.iter().filter_map(|own| Some((own, key(own.links.get(&name)?))));
        let linked: Vec<(&Endpoint, String)> = linked.collect();
        let plain = linked
            .iter()
            .map(|(own, name)| (*own, name))
            .chain(client.endpoints.iter().map(|own| (own, &name)));
        let with_network = client.endpoints.iter().filter_map(|client| {
            let name = name.strip_suffix(&key(&client.network))?.strip_suffix('.')?;
            Some(Lookup { client, name, names_network: true })
        });
        let lookups = plain
            .map(|(client, name)| Lookup { client, name, names_network: false })
            .chain(with_network);
        [Rank::Trusted, Rank::Qualified, Rank::Short].into_iter().find_map(|rank| {
            let mut found = lookups.clone().filter_map(|lookup| {
                Some((stack_of(&lookup.client.network), self.find(lookup, rank)?))
            });
            let (stack, addresses) = found.next()?;
            // Of two deployers with the same short name, neither may win.
            (rank != Rank::Short || found.all(|(other, _)| other == stack))
                .then_some((addresses, rank))
        })
    }

    /// A container on this node has its names unless the zone gives them to another.
    fn find(&self, lookup: Lookup<'_>, rank: Rank) -> Option<Found> {
        let zone = self.zones.get(&lookup.client.zone);
        let counts = |record: &_| lookup.rank(record) == Some(rank);
        let found = zone.and_then(|zone| zone.addresses(lookup.name, counts));
        if rank != Rank::Trusted || found.as_ref().is_some_and(|(_, it)| *it != Claim::Vacant) {
            return found;
        }
        self.find_here(lookup).map(|addresses| (addresses, Claim::Started)).or(found)
    }

    fn find_here(&self, Lookup { client, name, .. }: Lookup<'_>) -> Option<Vec<IpAddr>> {
        let local = self.local.get(&client.network)?;
        let is_shown = |address: &IpAddr| {
            local.stacks.get(address).is_none_or(|stack| Some(stack.as_str()) == client.stack())
        };
        let shown: Vec<IpAddr> =
            local.addresses.get(name)?.iter().copied().filter(is_shown).collect();
        (!shown.is_empty()).then_some(shown)
    }

    /// Whether an address belongs to one of the client's networks that span nodes, even if nobody has it.
    pub(crate) fn covers(&self, client: &Sandbox, address: IpAddr) -> bool {
        let mut zones = client.endpoints.iter().filter_map(|own| self.zones.get(&own.zone));
        zones.any(|zone| zone.covers(address))
    }

    /// The name of an address on the client's networks, as `NAME.NETWORK`.
    pub(crate) fn name(&self, client: &Sandbox, address: IpAddr) -> Option<String> {
        client.endpoints.iter().find_map(|own| {
            let local = self.local.get(&own.network).and_then(|local| local.names.get(&address));
            let name = local.or_else(|| self.zones.get(&own.zone)?.name(address))?;
            Some(format!("{name}.{}", own.network))
        })
    }
}
