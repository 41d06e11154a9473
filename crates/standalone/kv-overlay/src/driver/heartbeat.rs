//! Shows other daemons that this one runs, and gives up on those that have been silent for too long.

use std::collections::BTreeSet;
use std::time::Instant;

use swarm_kv::{Claim, StoreError};
use swarm_proto::id::EngineId;
use tokio::sync::watch;
use tokio::time::{sleep, timeout_at};

use super::{ClusterStore, Failures, RETRY_DELAY};
use crate::catalog::Catalog;
use crate::format::CATALOG;
use crate::liveness::Absences;

/// Consul may end a claim after half of its TTL.
const RENEWALS_PER_TTL_MIN: u32 = 3;

impl ClusterStore {
    pub(super) async fn heartbeat(&self) {
        let Some(address) = self.config.advertise else { return };
        let store = &self.config.store;
        let ttl = self.config.ttl;
        let id = &self.engine_id;
        let alive = Claim { key: format!("{}/{id}", self.keys.alive), value: id.clone(), ttl };
        let key = format!("{}/{address}", self.config.nodes_path);
        let node = Claim { key, value: address.to_string(), ttl };
        let interval = self.config.heartbeat.min(ttl / RENEWALS_PER_TTL_MIN);
        let mut failures = Failures::default();
        loop {
            let renewed: Result<_, StoreError> =
                tokio::try_join!(store.register(&alive), store.register(&node));
            failures.note("registering in the cluster store", &renewed);
            let next = Instant::now() + interval;
            sleep(RETRY_DELAY.min(interval)).await;
            if renewed.is_ok() {
                // A store can lose a claim before its TTL is over. Managers would drop the engine from their pool
                // before the next heartbeat.
                let _ = timeout_at(next.into(), store.until_gone(&node)).await;
            }
        }
    }

    pub(super) async fn observe(&self) {
        let alive = watch::Sender::<Option<BTreeSet<EngineId>>>::default();
        let mut tell = |ids: Vec<String>, _| {
            drop(alive.send_replace(Some(ids.into_iter().map(EngineId::from).collect())))
        };
        loop {
            // Each watch starts the count again.
            alive.send_replace(None);
            tokio::select! {
                _ = self.config.store.follow(&self.keys.alive, &mut tell) => {}
                () = self.judge(&alive) => {}
            }
            sleep(RETRY_DELAY).await;
        }
    }

    async fn judge(&self, alive: &watch::Sender<Option<BTreeSet<EngineId>>>) {
        let mut absences = Absences::default();
        let mut failures = Failures::default();
        loop {
            sleep(RETRY_DELAY).await;
            let world = self.world.borrow().clone();
            let others = world.catalog.engines.keys().filter(|id| **id != self.engine_id);
            let overdue =
                absences.overdue(Instant::now(), self.config.ttl, others, alive.borrow().as_ref());
            for id in overdue {
                let has_endpoints = world.has_endpoints_of(&id);
                if has_endpoints && world.catalog.is_lost(&id) {
                    continue;
                }
                // The watch may be stuck on a dead connection, so read the claim again.
                let give_up = async {
                    if self
                        .config
                        .store
                        .document(&format!("{}/{id}", self.keys.alive))
                        .await?
                        .is_some()
                    {
                        return Ok(());
                    }
                    tracing::warn!(engine.id = %id, has_endpoints, "an engine is lost");
                    self.change(CATALOG, |catalog: &mut Catalog| {
                        catalog.give_up(&id, has_endpoints);
                        Ok(())
                    })
                    .await
                };
                failures.note("marking an engine as lost", &give_up.await);
            }
        }
    }
}
