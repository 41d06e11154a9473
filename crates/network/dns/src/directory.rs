//! The names on each network, and which of them a container may see. Pure.

use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

use crate::protocol::{Endpoint, Sandbox, ZoneChange};
use crate::zone::{IndexedZone, key};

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
    pub(crate) fn addresses(&self, client: &Sandbox, name: &str) -> Option<Vec<IpAddr>> {
        let name = key(name);
        let on = |own: &Endpoint, name: &str| {
            let local = || self.local.get(&own.network)?.addresses.get(name);
            let anywhere = self.zones.get(&own.zone).and_then(|zone| zone.addresses(name));
            anywhere.or_else(|| Some(local()?.iter().copied().collect()))
        };
        let endpoints = || client.endpoints.iter();
        endpoints()
            .find_map(|own| on(own, &key(own.links.get(&name)?)))
            .or_else(|| endpoints().find_map(|own| on(own, &name)))
            .or_else(|| {
                endpoints().find_map(|own| {
                    on(own, name.strip_suffix(&key(&own.network))?.strip_suffix('.')?)
                })
            })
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
