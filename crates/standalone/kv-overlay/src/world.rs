//! The documents as a daemon last saw them. Pure.
//!
//! A document that the store has lost stays here, so that running containers keep their networks, and so that the
//! daemon can write it back.

use std::collections::BTreeMap;
use std::sync::Arc;

use swarm_proto::id::NetworkId;
use swarm_proto::v1::Network;

use crate::Error;
use crate::catalog::Catalog;
use crate::format::{CATALOG, decode, is_network_id};
use crate::roster::Roster;

/// Clones share the documents.
#[derive(Debug, Clone, Default)]
pub(crate) struct World {
    /// The store has answered at least once.
    pub(crate) is_known: bool,
    pub(crate) catalog: Arc<Catalog>,
    /// By the IDs of their networks.
    pub(crate) rosters: BTreeMap<NetworkId, Arc<Roster>>,
    /// The networks of an earlier catalog, which a daemon that did not know them has replaced after a loss of data.
    pub(crate) lost_networks: Vec<Network>,
    /// The documents that are in the store.
    texts: BTreeMap<String, Arc<str>>,
}

impl World {
    /// Reads the documents that have changed. One that can't be read keeps its earlier content, and is reported once.
    pub(crate) fn update(&mut self, documents: &BTreeMap<String, String>) -> Vec<Error> {
        self.is_known = true;
        let earlier = self.catalog.clone();
        self.texts.retain(|name, _| documents.contains_key(name));
        let mut errors = Vec::new();
        for (name, text) in documents {
            if self.texts.get(name).is_some_and(|known| **known == **text) {
                continue;
            }
            self.texts.insert(name.clone(), text.as_str().into());
            let read = match name.as_str() {
                CATALOG => decode(name, text).map(|catalog| self.catalog = Arc::new(catalog)),
                id if is_network_id(id) => decode(name, text)
                    .map(|roster| drop(self.rosters.insert(name.clone().into(), Arc::new(roster)))),
                _ => Err(Error::Unreadable {
                    key: name.escape_debug().to_string(),
                    problem: "it is no network's ID".to_owned(),
                }),
            };
            errors.extend(read.err());
        }
        if self.catalog.origin.is_some() && self.catalog.origin != earlier.origin {
            self.lost_networks.extend(earlier.networks.iter().cloned());
        }
        self.lost_networks.retain(|network| self.catalog.can_restore(network));
        self.rosters.retain(|id, roster| {
            let exists = self.catalog.network(id).is_some()
                || self.lost_networks.iter().any(|network| network.id == *id);
            documents.contains_key(id.as_str()) || (exists && !roster.is_closed)
        });
        errors
    }

    /// Whether the daemon knows a catalog that is no longer in the store.
    pub(crate) fn is_catalog_lost(&self) -> bool {
        !self.texts.contains_key(CATALOG) && *self.catalog != Catalog::default()
    }

    /// The rosters that are no longer in the store, by the IDs of their networks.
    pub(crate) fn lost_rosters(&self) -> impl Iterator<Item = (&NetworkId, &Arc<Roster>)> {
        self.rosters.iter().filter(|(id, _)| !self.texts.contains_key(id.as_str()))
    }

    pub(crate) fn has_endpoints_of(&self, engine: &str) -> bool {
        self.rosters.values().any(|roster| roster.has_engine(engine))
    }

    /// The networks whose removal has begun and is not complete.
    pub(crate) fn half_removed(&self) -> impl Iterator<Item = &NetworkId> {
        let rosters = self.rosters.iter();
        rosters
            .filter(|(id, roster)| roster.is_closed || self.catalog.was_removed(id))
            .map(|(id, _)| id)
    }
}
