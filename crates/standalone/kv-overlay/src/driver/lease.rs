//! Gives a starting container its address. `repair` takes it back.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::BoxFuture;
use swarm_engine::{Lease, LeaseRequest, Lessor};
use swarm_proto::v1::Network;
use swarm_store::Object as _;
use tokio::time::timeout;

use super::{ClusterStore, persist};
use crate::catalog::{Catalog, Registration};
use crate::format::CATALOG;
use crate::roster::{Endpoint, Roster};
use crate::world::World;
use crate::{Error, Result};

/// A watch that takes longer to report the daemon's own write may be stuck on a dead connection.
const ECHO_MAX: Duration = Duration::from_millis(500);

impl Lessor for ClusterStore {
    fn lease(&self, request: LeaseRequest) -> BoxFuture<'_, swarm_base::error::Result<Lease>> {
        Box::pin(async move {
            let LeaseRequest { container_id: container, names, .. } = request.clone();
            let endpoint = Endpoint {
                engine: self.engine_id.clone(),
                container,
                names,
                serial: rand::random(),
            };
            let lease = persist(|| self.try_lease(&request, &endpoint)).await.map_err(|error| {
                let message = match error {
                    Error::Store(_) | Error::Late => {
                        format!("Could not attach to network {}: {error}", request.network)
                    }
                    _ => error.to_string(),
                };
                swarm_base::error::Error::new(error.class(), message)
            })?;
            self.await_echo(&lease, &endpoint).await;
            Ok(lease)
        })
    }
}

impl ClusterStore {
    /// What the catalog should say of this engine; none without `--cluster-advertise`.
    pub(super) async fn registration(&self) -> Option<Registration> {
        let address = self.config.advertise?.ip();
        let wireguard_key =
            hex::encode(&self.engine.networks().overlays().support().await.wireguard_key);
        let number = self.number.load(Ordering::Relaxed);
        Some(Registration { number, address, wireguard_key, is_lost: false })
    }

    /// Makes sure that the catalog has this engine, and returns the catalog.
    pub(super) async fn register(&self, own: &Registration) -> Result<Catalog> {
        let register =
            |catalog: &mut Catalog| Ok((catalog.register(&self.engine_id, own)?, catalog.clone()));
        let (number, catalog) = self.change(CATALOG, register).await?;
        self.number.store(number, Ordering::Relaxed);
        Ok(catalog)
    }

    async fn try_lease(&self, request: &LeaseRequest, endpoint: &Endpoint) -> Result<Lease> {
        let Some(own) = self.registration().await else {
            self.read::<Catalog>(CATALOG).await?.0.find(&request.network)?;
            return Err(Error::NotAdvertised);
        };
        let catalog = self.register(&own).await?;
        let network = catalog.find(&request.network)?;
        self.check_support(network).await?;
        let remembered = self.world.borrow().rosters.get(&network.id).cloned().unwrap_or_default();
        let add = |roster: &mut Roster| {
            roster.add(&catalog, network, endpoint, request.address, &remembered)
        };
        let address = self.change(&network.id, add).await?;
        // A whole removal may have happened between the two documents. The write then created the roster again.
        if self.read::<Catalog>(CATALOG).await?.0.network(&network.id).is_none() {
            self.finish_removal(&network.id).await?;
            return Err(Error::NoNetwork(request.network.clone()));
        }
        Ok(Lease { network_id: network.id.clone(), address })
    }

    async fn check_support(&self, network: &Network) -> Result<()> {
        let support = self.engine.networks().overlays().support().await;
        let needs = [
            (true, &support.overlay_error),
            (network.has_ipv6(), &support.ipv6_error),
            (network.is_encrypted(), &support.encryption_error),
        ];
        match needs.into_iter().find(|(is_needed, reason)| *is_needed && !reason.is_empty()) {
            Some((_, reason)) => Err(Error::Unsupported {
                network: network.name().to_owned(),
                reason: reason.clone(),
            }),
            None => Ok(()),
        }
    }

    async fn await_echo(&self, lease: &Lease, endpoint: &Endpoint) {
        let has_it = |world: &World| {
            let roster = world.rosters.get(&lease.network_id);
            roster.is_some_and(|roster| roster.endpoints.get(&lease.address) == Some(endpoint))
        };
        if timeout(ECHO_MAX, self.world.subscribe().wait_for(has_it)).await.is_err() {
            self.rewatch.notify_one();
        }
    }
}
