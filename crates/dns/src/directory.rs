//! The names on each network, and which of them a container may see. Pure.

use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

use crate::protocol::Sandbox;

/// All sandboxes, with an index of their names and addresses.
#[derive(Debug, Default)]
pub(crate) struct Directory {
    sandboxes: HashMap<String, Arc<Sandbox>>,
    zones: HashMap<String, Zone>,
}

/// The records of one network.
#[derive(Debug, Default)]
struct Zone {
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
            let zone = self.zones.entry(endpoint.network.clone()).or_default();
            for name in &endpoint.names {
                zone.addresses.entry(key(name)).or_default().extend(&endpoint.addresses);
            }
            let Some(name) = endpoint.names.first() else { continue };
            let name = format!("{name}.{}", endpoint.network);
            zone.names.extend(endpoint.addresses.iter().map(|address| (*address, name.clone())));
        }
        self.sandboxes.insert(id, Arc::new(sandbox));
    }

    pub(crate) fn remove(&mut self, id: &str) {
        let Some(sandbox) = self.sandboxes.remove(id) else { return };
        for endpoint in &sandbox.endpoints {
            let Some(zone) = self.zones.get_mut(&endpoint.network) else { continue };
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
                self.zones.remove(&endpoint.network);
            }
        }
    }

    /// The addresses of `NAME` or `NAME.NETWORK` on the client's networks. Its own links come first.
    pub(crate) fn addresses(&self, client: &Sandbox, name: &str) -> Option<&BTreeSet<IpAddr>> {
        let name = key(name);
        let on = |network: &str, name: &str| self.zones.get(network)?.addresses.get(name);
        let endpoints = || client.endpoints.iter();
        endpoints()
            .find_map(|own| on(&own.network, &key(own.links.get(&name)?)))
            .or_else(|| endpoints().find_map(|own| on(&own.network, &name)))
            .or_else(|| {
                endpoints().find_map(|own| {
                    on(&own.network, name.strip_suffix(&key(&own.network))?.strip_suffix('.')?)
                })
            })
    }

    /// The name of an address on the client's networks.
    pub(crate) fn name(&self, client: &Sandbox, address: IpAddr) -> Option<&String> {
        client.endpoints.iter().find_map(|own| self.zones.get(&own.network)?.names.get(&address))
    }
}

fn key(name: &str) -> String {
    name.trim_end_matches('.').to_ascii_lowercase()
}
