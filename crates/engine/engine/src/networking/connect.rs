//! `docker network connect` and `docker network disconnect`. A failed change is undone.

use std::sync::Arc;

use bollard_stubs::models::EndpointSettings;
use swarm_base::ErrorClass;
use swarm_base::error::{Error, Result};

use super::Networking;
use super::plan::{check_attachable, check_combination};
use crate::container::network::settings;
use crate::container::{Container, Record, Status};
use crate::network::{GATEWAY_BRIDGE, is_predefined};

impl Networking {
    /// Connects a container to a network: at once if it runs, or else from its next start on.
    #[swarm_base::boxed]
    pub async fn connect(
        &self,
        network: &str,
        container: &str,
        settings: EndpointSettings,
    ) -> Result<()> {
        let container = self.containers.get(container)?;
        // The managers know overlay networks that this node does not have yet.
        let known = match self.find_network_to_join(network) {
            Err(error)
                if error.class() == ErrorClass::NotFound
                    && self.has_lessor()
                    && !is_predefined(network) =>
            {
                None
            }
            found => Some(found?),
        };
        let mut name = known.as_ref().map_or(network, |own| &own.definition.name).to_owned();
        settings::parse(&name, known.as_deref(), &settings)?;
        if is_predefined(&name) && settings.aliases.iter().flatten().next().is_some() {
            return Err(Error::invalid(
                "network-scoped alias is supported only for containers in user defined networks",
            ));
        }
        let _operation = container.begin_operation().await?;
        let mut record = container.record();
        known.as_ref().map(|network| check_attachable(&record, network)).transpose()?;
        let is_running = record.is_running();
        let settings = settings::requested(settings);
        let needs_lease = self.needs_lease(&name, &settings);
        let was_connected = record.networks.insert(name.clone(), settings).is_some();
        if is_running && needs_lease && !was_connected {
            check_combination(&record)?;
            name = self.take_lease(&mut record, &name).await?;
        }
        if is_running && (was_connected || record.sandbox.attachments.contains_key(&name)) {
            let mut message =
                format!("endpoint with name {} already exists in network {name}", record.name);
            if record.sandbox.leases.contains_key(&name) {
                message = format!("{} is already attached to network {name}: {message}", record.id);
            }
            return Err(Error::forbidden(message));
        }
        self.change_networks(&container, record, &name).await?;
        if let Some(network) = self.networks.find(&name).ok().filter(|_| is_running) {
            network.publish(&self.events, "connect", Some(container.id.as_str()));
        }
        Ok(())
    }

    /// Disconnects a container from a network, even if that no longer exists.
    #[swarm_base::boxed]
    pub async fn disconnect(&self, network: &str, container: &str) -> Result<()> {
        let container = self.containers.get(container)?;
        let _operation = container.begin_operation().await?;
        let mut record = container.record();
        let name = if record.networks.contains_key(network) {
            network.to_owned()
        } else {
            self.networks.find(network)?.definition.name.clone()
        };
        // Other nodes would keep sending the service's connections to it.
        if record.networks.get(&name).is_some_and(|settings| settings.network_id.is_some()) {
            return Err(Error::forbidden(format!(
                "container {} is a task, and its service is on network {name}: update the service instead",
                record.name
            )));
        }
        if record.networks.remove(&name).is_none() {
            let article = if record.is_running() { "" } else { "the " };
            return Err(Error::system(format!(
                "container {} is not connected to {article}network {name}",
                record.id
            )));
        }
        let network = self.networks.find(&name);
        self.change_networks(&container, record, &name).await?;
        if let Ok(network) = network {
            network.publish(&self.events, "disconnect", Some(container.id.as_str()));
        }
        self.networks.release_swarm_networks(vec![name]).await;
        Ok(())
    }

    /// Gives a container the networks of `wanted`, which differ from its present ones in `name`.
    async fn change_networks(
        &self,
        container: &Arc<Container>,
        mut wanted: Record,
        name: &str,
    ) -> Result<()> {
        let id = container.id.as_str();
        if wanted.state.status == Status::Removing {
            return Err(Error::conflict(format!(
                "Container {id} is marked for removal and cannot be connected or disconnected to the network"
            )));
        }
        check_combination(&wanted)?;
        if !wanted.is_running() {
            return container.update(true, |record| record.networks = wanted.networks).map(drop);
        }
        if !self.machine.config.netns_path(id).exists() {
            return Err(Error::conflict(format!(
                "container {id} has no network namespace to use: its networking is disabled, or it needs a restart"
            )));
        }
        let before = container.record();
        if wanted.networks.contains_key(name) {
            self.attach_endpoint(&mut wanted, name).await?;
        }
        let gateway = self.choose_gateway(&wanted);
        let changed = match self.apply_endpoint_sysctls(&wanted, name) {
            Ok(()) => self.commit_networks(container, &mut wanted, gateway).await,
            refused => refused,
        };
        if changed.is_err() {
            wanted.networks.clone_from(&before.networks);
            wanted.sandbox.has_resolver = before.sandbox.has_resolver;
            if let Err(error) =
                self.commit_networks(container, &mut wanted, before.sandbox.gateway.clone()).await
            {
                tracing::error!(container.id = id, %error, "undoing a change of networks failed");
            }
        }
        self.update_files(container, &before.sandbox);
        self.update_linking(container);
        let kept = container.read(|record| record.sandbox.clone());
        for name in
            [name, GATEWAY_BRIDGE].into_iter().filter(|name| !kept.attachments.contains_key(*name))
        {
            self.detach_endpoint(id, name).await?;
        }
        self.detach_overlays(id, &kept).await?;
        changed
    }

    /// Makes gateway, names and the stored record follow `record`. Its sandbox may still have an endpoint that is to go.
    async fn commit_networks(
        &self,
        container: &Container,
        record: &mut Record,
        gateway: Option<String>,
    ) -> Result<()> {
        self.move_gateway(container, record, gateway).await?;
        // A container may have set a route of its own, which stays while our choice does.
        if self.choose_gateway_v6(record) != self.choose_gateway_v6(&container.record()) {
            self.route_ipv6(record).await?;
        }
        self.publish_names(record).await?;
        let saved = container.update(true, |stored| {
            stored.networks.clone_from(&record.networks);
            stored.sandbox.clone_from(&record.sandbox);
            let is_gateway = |name: &String| record.sandbox.gateway.as_ref() == Some(name);
            stored
                .sandbox
                .attachments
                .retain(|name, _| record.networks.contains_key(name) || is_gateway(name));
            stored.sandbox.leases.retain(|name, _| record.networks.contains_key(name));
        });
        saved.map(drop)
    }
}
