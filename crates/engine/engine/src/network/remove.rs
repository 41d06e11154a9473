//! `docker network rm` and `docker network prune`.

use bollard_stubs::models::EventMessageTypeEnum;
use swarm_base::error::{Error, Result};
use swarm_docker_values::filter::{Filters, PruneSelection};

use super::GATEWAY_BRIDGE;
use super::definition::{Definition, is_predefined};
use super::networks::Networks;
use super::store::Network;

impl Networks {
    /// Removes a network on which no container runs.
    #[swarm_base::boxed]
    pub async fn remove(&self, reference: &str) -> Result<()> {
        let _changes = self.local.changes.lock().await;
        self.remove_unused(&*self.local.find(reference)?).await
    }

    /// Removes the node's own networks that pass the filters and on which no container runs. Returns their names.
    #[swarm_base::boxed]
    pub async fn prune(&self, filters: &Filters) -> Result<Vec<String>> {
        let selection = PruneSelection::new(filters)?;
        let mut removed = Vec::new();
        for network in self.local.all() {
            let Definition { id, name, created, labels, of_swarm, config_only, .. } =
                &network.definition;
            // The gateway bridge may have a subnet that the user chose.
            if !of_swarm
                && !config_only
                && name != GATEWAY_BRIDGE
                && selection.admits(created, labels)
                && self.remove(id).await.is_ok()
            {
                removed.push(name.clone());
            }
        }
        self.events.publish_pruned(EventMessageTypeEnum::NETWORK, 0);
        Ok(removed)
    }

    /// Removes this node's part of those networks that belong to the swarm and that no container refers to.
    pub(crate) async fn release_swarm_networks(&self, names: Vec<String>) {
        let unused = |name: &str| {
            let network = self.local.named(name).ok().filter(|n| n.definition.of_swarm)?;
            (!self.users.refer_to(name)).then_some(network)
        };
        for name in names {
            if unused(&name).is_none() {
                continue;
            }
            let _changes = self.local.changes.lock().await;
            if let Some(network) = unused(&name)
                && let Err(error) = self.remove_unused(&network).await
            {
                tracing::warn!(network.name = name, %error, "removing an unused network failed");
            }
        }
    }

    /// The caller holds the store's lock for changes.
    pub(super) async fn remove_unused(&self, network: &Network) -> Result<()> {
        let Definition { id, name, .. } = &network.definition;
        if is_predefined(name) {
            return Err(Error::forbidden(format!(
                "{name} is a pre-defined network and cannot be removed"
            )));
        }
        super::config_only::check_unused(name, &self.local)?;
        let links = self.local.links.write().await;
        let is_used = if network.is_usable() {
            !network.attachments().is_empty()
        } else {
            self.users.are_attached_to(name)
        };
        if is_used {
            return Err(Error::forbidden(format!(
                "error while removing network: network {name} id {id} has active endpoints"
            )));
        }
        self.local.remove(network, links).await?;
        network.publish(&self.events, "destroy", None);
        Ok(())
    }
}
