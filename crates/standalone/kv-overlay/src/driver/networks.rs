//! What `docker network` does in the store: list, create, remove, and disconnect by force.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use ipnet::Ipv4Net;
use swarm_proto::v1::{Meta, Network, NetworkSpec};
use swarm_store::Object as _;
use tokio::time::timeout;

use super::{ClusterStore, persist};
use crate::catalog::Catalog;
use crate::format::CATALOG;
use crate::roster::Roster;
use crate::{Error, Result};

/// How long a list waits for the store before it shows what the watch last reported.
const LIST_MAX: Duration = Duration::from_secs(1);

/// A container on a network.
#[derive(Debug, Clone)]
pub struct Member {
    /// Its ID.
    pub container_id: String,
    /// Its name.
    pub name: String,
    /// Its address, with the prefix length of its subnet.
    pub address: Ipv4Net,
    /// Whether it runs on this engine.
    pub is_local: bool,
}

impl ClusterStore {
    /// All networks, including one that another engine has just created. Without the store, those last known.
    pub async fn networks(&self) -> Vec<Network> {
        if !self.is_away.load(Ordering::Relaxed)
            && let Ok(Ok((catalog, _))) = timeout(LIST_MAX, self.read::<Catalog>(CATALOG)).await
        {
            return catalog.networks;
        }
        self.world.borrow().catalog.networks.clone()
    }

    /// The containers of all engines on a network, as last known.
    pub fn members(&self, network_id: &str) -> Vec<Member> {
        let world = self.world.borrow();
        let ipam = world.catalog.network(network_id).and_then(|network| network.ipam.as_ref());
        let configs = ipam.iter().flat_map(|ipam| &ipam.configs);
        let subnets: Vec<Ipv4Net> =
            configs.filter_map(|config| config.subnet.parse().ok()).collect();
        let endpoints =
            world.rosters.get(network_id).into_iter().flat_map(|roster| &roster.endpoints);
        let members = endpoints.filter_map(|(address, endpoint)| {
            let subnet = subnets.iter().find(|subnet| subnet.contains(address))?;
            Some(Member {
                container_id: endpoint.container.clone(),
                name: endpoint.name().to_owned(),
                address: Ipv4Net::new(*address, subnet.prefix_len()).ok()?,
                is_local: endpoint.engine == self.engine_id,
            })
        });
        members.collect()
    }

    /// Creates a network, and returns its ID.
    pub async fn create_network(&self, spec: NetworkSpec) -> Result<String> {
        let now = Some(SystemTime::now().into());
        let requested = Network {
            id: hex::encode(rand::random::<[u8; 32]>()),
            meta: Some(Meta { created_at: now, updated_at: now, ..Meta::default() }),
            spec: Some(spec),
            ..Network::default()
        };
        swarm_engine::network::check_name(requested.name())?;
        let add = |catalog: &mut Catalog| catalog.add_network(&requested);
        let network = persist(|| self.change(CATALOG, add)).await?;
        self.engine.networks().publish_overlay_event(&network, "create");
        Ok(network.id)
    }

    /// Removes a network, unless any engine has an endpoint on it.
    pub async fn remove_network(&self, id: &str) -> Result<()> {
        let network = persist(|| self.network(id)).await?;
        let remove = || async {
            self.change(id, |roster: &mut Roster| roster.close(&network)).await?;
            self.finish_removal(id).await
        };
        persist(remove).await?;
        self.engine.networks().publish_overlay_event(&network, "destroy");
        Ok(())
    }

    /// Frees the name and the address of a container on any engine. That engine cuts the container off the network.
    pub async fn evict(&self, network_id: &str, container: &str) -> Result<()> {
        // A repeated attempt does not find what the first one removed.
        let was_there = AtomicBool::new(false);
        let evict = |roster: &mut Roster| {
            was_there.fetch_or(roster.evict(container), Ordering::Relaxed);
            Ok(())
        };
        persist(|| self.change(network_id, evict)).await?;
        was_there.into_inner().then_some(()).ok_or_else(|| Error::NoEndpoint(container.to_owned()))
    }

    /// Deletes a network whose roster is closed. Any daemon may do this, and more than once.
    pub(super) async fn finish_removal(&self, id: &str) -> Result<()> {
        let forget = |catalog: &mut Catalog| {
            catalog.remove_network(id);
            Ok(())
        };
        self.change(CATALOG, forget).await?;
        Ok(self.config.store.remove(&self.keys.document(id)).await?)
    }

    async fn network(&self, id: &str) -> Result<Network> {
        let (catalog, _) = self.read::<Catalog>(CATALOG).await?;
        catalog.network(id).cloned().ok_or_else(|| Error::NoNetwork(id.to_owned()))
    }
}
