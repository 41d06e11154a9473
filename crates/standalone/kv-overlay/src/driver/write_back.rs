//! Fills a store that has lost its data.
//!
//! The first daemon that misses a document writes all of it back, with the entries of the other engines, so that
//! nothing that is in use is given out again. Each engine then corrects its own entries.

use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;
use swarm_proto::v1::Network;
use swarm_store::Object as _;

use super::ClusterStore;
use crate::Result;
use crate::catalog::Catalog;
use crate::format::{CATALOG, encode};
use crate::roster::Roster;
use crate::world::World;

/// A kind of document in the store.
pub(super) trait Document: Clone + PartialEq + Serialize + DeserializeOwned {
    /// What stands for the document with this name if the store does not have it.
    fn remembered(world: &World, name: &str) -> Self;
}

impl Document for Catalog {
    fn remembered(world: &World, _: &str) -> Self {
        if *world.catalog == Self::default() {
            return Self::with_origin(rand::random());
        }
        Self::clone(&world.catalog)
    }
}

impl Document for Roster {
    fn remembered(world: &World, name: &str) -> Self {
        world.rosters.get(name).map_or_default(|roster| Self::clone(roster))
    }
}

impl ClusterStore {
    /// Writes back what this daemon knows and the store lacks.
    pub(super) async fn write_back(&self, world: &World) -> Result<()> {
        // The rosters come first, since a daemon that remembers none begins them anew once it sees their networks.
        let rosters: Vec<_> = world.lost_rosters().collect();
        for (id, roster) in rosters {
            self.create_document(id, &**roster).await?;
        }
        if world.is_catalog_lost() {
            self.create_document(CATALOG, &*world.catalog).await?;
        }
        // A daemon that has restarted remembers no catalog, but it knows the networks of its containers.
        let used = self.engine.networks().overlays().used_networks();
        let known = world.lost_networks.iter().chain(used.iter().map(Arc::as_ref));
        let lost: Vec<&Network> =
            known.filter(|network| world.catalog.can_restore(network)).collect();
        if lost.is_empty() {
            return Ok(());
        }
        let names: Vec<&str> = lost.iter().map(|network| network.name()).collect();
        tracing::warn!(?names, "the cluster store has lost networks; writing them back");
        let restore = |catalog: &mut Catalog| {
            for network in &lost {
                catalog.restore(network);
            }
            Ok(())
        };
        self.change(CATALOG, restore).await
    }

    /// Writes a document, unless another daemon has been first.
    async fn create_document(&self, name: &str, content: &impl Document) -> Result<()> {
        let key = self.keys.document(name);
        if self.config.store.swap(&key, None, &encode(&key, content)?).await? {
            tracing::warn!(key, "the cluster store has lost a key; wrote it back");
        }
        Ok(())
    }
}
