//! Makes the store agree with this engine's containers.
//!
//! No event frees an address. Each pass compares the endpoints in the store with the containers that use them, so a
//! crash, a reboot or an outage of the store only delays the work.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use ipnet::Ipv4Net;
use swarm_engine::Lease;
use swarm_proto::id::NetworkId;
use tokio::time::{sleep, timeout};

use super::{ClusterStore, Failures, RETRY_DELAY};
use crate::Result;
use crate::catalog::Registration;
use crate::roster::{Endpoint, Roster};
use crate::world::World;

/// How long a pass waits for a container that is starting or stopping. The next pass asks again.
const BUSY_MAX: Duration = Duration::from_millis(100);

/// What a container says of an endpoint.
enum Usage {
    Busy,
    Unused,
    Names(Vec<String>),
}

impl ClusterStore {
    pub(super) async fn repair(&self) {
        let mut worlds = self.world.subscribe();
        let mut leases = self.engine.networking().lease_changes();
        let mut failures = Failures::default();
        // The sender is a field of `self`.
        let _ = worlds.wait_for(|world| world.is_known).await;
        loop {
            leases.mark_unchanged();
            let world = worlds.borrow_and_update().clone();
            let passed = self.pass(&world).await;
            failures.note("updating the cluster store", &passed);
            match passed {
                Ok(true) => tokio::select! {
                    _ = worlds.changed() => {}
                    _ = leases.changed() => {}
                },
                Ok(false) => {}
                Err(_) => sleep(RETRY_DELAY).await,
            }
        }
    }

    /// Returns false if it had to leave out a busy container. One document that fails does not hold up the others.
    async fn pass(&self, world: &World) -> Result<bool> {
        let written_back = self.write_back(world).await;
        let registered = self.repair_registration(world).await;
        let removals = world.half_removed().map(|id| self.finish_removal(id));
        let removed: Result<()> = join_all(removals).await.into_iter().collect();
        let listed = world.catalog.networks.iter().map(|network| network.id.as_str());
        let ids: BTreeSet<&str> =
            listed.chain(world.rosters.keys().map(NetworkId::as_str)).collect();
        let empty = Roster::default();
        let rosters = ids
            .into_iter()
            .map(|id| self.repair_roster(id, world.rosters.get(id).map_or(&empty, |own| own)));
        let complete: Result<Vec<bool>> = join_all(rosters).await.into_iter().collect();
        let complete = written_back.and(registered).and(removed).and(complete)?;
        Ok(complete.into_iter().all(|is_complete| is_complete))
    }

    async fn repair_registration(&self, world: &World) -> Result<()> {
        let Some(own) = self.registration().await else { return Ok(()) };
        let known = world.catalog.engines.get(&self.engine_id);
        match known.filter(|known| **known == Registration { number: known.number, ..own.clone() })
        {
            Some(known) => self.number.store(known.number, Ordering::Relaxed),
            None => {
                self.register(&own).await?;
                // Two daemons with one ID would otherwise overwrite each other without a pause.
                if known.is_some() {
                    sleep(RETRY_DELAY).await;
                }
            }
        }
        Ok(())
    }

    async fn repair_roster(&self, id: &str, roster: &Roster) -> Result<bool> {
        let own: Vec<_> =
            roster.endpoints.iter().filter(|(_, it)| it.engine == self.engine_id).collect();
        let usages =
            join_all(own.iter().map(|(address, it)| self.usage(id, **address, &it.container)))
                .await;
        let mut is_complete = true;
        let mut corrections = Vec::new();
        for ((address, endpoint), usage) in own.iter().zip(usages) {
            match usage {
                Usage::Busy => is_complete = false,
                Usage::Unused => corrections.push((**address, endpoint.serial, None)),
                Usage::Names(names) if names == endpoint.names => {}
                Usage::Names(names) => corrections.push((**address, endpoint.serial, Some(names))),
            }
        }
        if !corrections.is_empty() {
            let correct = |roster: &mut Roster| {
                for (address, serial, names) in &corrections {
                    roster.correct(*address, *serial, names.as_deref());
                }
                Ok(())
            };
            self.change(id, correct).await?;
        }
        let stored: BTreeSet<&str> = own.iter().map(|(_, it)| it.container.as_str()).collect();
        for (container, attachment) in self.engine.networks().overlays().attachments(id) {
            if !stored.contains(container.as_str()) {
                let own = Ipv4Net::new(attachment.ipv4, attachment.prefix_len);
                let own = own.unwrap_or_else(|_| attachment.ipv4.into());
                is_complete &= self.restore(id, own, container.into()).await?;
            }
        }
        Ok(is_complete)
    }

    /// Handles a connected container without an endpoint: the store has lost it, or another engine has removed it.
    async fn restore(&self, id: &str, own: Ipv4Net, container: String) -> Result<bool> {
        let names = match self.usage(id, own.addr(), &container).await {
            Usage::Names(names) => names,
            Usage::Unused => return Ok(true),
            Usage::Busy => return Ok(false),
        };
        let endpoint =
            Endpoint { engine: self.engine_id.clone(), container, names, serial: rand::random() };
        let restore = |roster: &mut Roster| Ok(roster.restore(own, &endpoint));
        if let Some(conflict) = self.change(id, restore).await? {
            let container = &endpoint.container;
            tracing::warn!(
                container.id = container,
                network.id = id,
                "{conflict}; cutting it off the network until it restarts"
            );
            self.engine
                .networks()
                .overlays()
                .detach(id, container)
                .await
                .map_err(swarm_base::error::Error::from)?;
        }
        Ok(true)
    }

    async fn usage(&self, network_id: &str, address: Ipv4Addr, container: &str) -> Usage {
        let lease = Lease { network_id: network_id.to_owned(), address };
        let usage = self
            .engine
            .networking()
            .with_lease(container, &lease, |names| names.map_or(Usage::Unused, Usage::Names));
        timeout(BUSY_MAX, usage).await.unwrap_or(Usage::Busy)
    }
}
