//! Sets up a container's network namespace when it starts, and removes it when it ends.

use swarm_network::{AttachRequest, netns};

use super::plan::check_attachable;
use super::port_requests::port_requests;
use super::settings;
use crate::container::sandbox::Sandbox;
use crate::container::{Container, Record, proxy};
use crate::engine::Engine;
use crate::error::Result;
use crate::network::{HOST, NONE, is_predefined};
use crate::spec::NetworkNamespace;

impl Engine {
    /// Connects a container to its networks and writes its files in `/etc`. `record` is the copy that this start uses;
    /// it gets the sandbox. [`Engine::detach_networks`] cleans up after an error.
    pub(crate) async fn attach_networks(
        &self,
        container: &Container,
        record: &mut Record,
    ) -> Result<NetworkNamespace> {
        record.sandbox = Sandbox::default();
        let namespace = match () {
            () if record.config.network_disabled == Some(true) => NetworkNamespace::Fresh,
            () if record.network_container().is_some() => {
                return self.share_namespace(container, record);
            }
            () if record.network_mode() == HOST => NetworkNamespace::Host,
            () => self.create_sandbox(record).await?,
        };
        self.write_files(container, record)?;
        Ok(namespace)
    }

    /// Disconnects a container from all networks. This continues after errors and returns the first one.
    pub(crate) async fn detach_networks(&self, container: &Container) -> Result<()> {
        let id = container.id.as_str();
        // Names go first, so that none leads to an address that is free again.
        let mut result = self.withdraw_names(id).await;
        proxy::end(container).await;
        for name in container.read(|record| record.networks.keys().cloned().collect::<Vec<_>>()) {
            result = result.and(self.detach_endpoint(id, &name).await);
        }
        result.and(netns::remove(self.inner.config.netns_path(id)).map_err(Into::into))
    }

    async fn create_sandbox(&self, record: &mut Record) -> Result<NetworkNamespace> {
        self.apply_links(record)?;
        let path = self.inner.config.netns_path(record.id.as_str());
        // A namespace that a crashed host or daemon left under this name belongs to no running container.
        netns::remove(&path)?;
        netns::create(&path)?;
        record.sandbox.gateway = self.choose_gateway(record);
        for name in self.ordered_networks(record) {
            self.attach_endpoint(record, &name).await?;
        }
        self.publish_names(record).await?;
        Ok(NetworkNamespace::Path(path))
    }

    /// The network of `--network` first, then the others by name.
    pub(super) fn ordered_networks(&self, record: &Record) -> Vec<String> {
        let first = self.network_name(record, record.network_mode());
        let mut names: Vec<String> = record.networks.keys().cloned().collect();
        names.sort_by(|a, b| (*a != first, a).cmp(&(*b != first, b)));
        names
    }

    /// Adds an endpoint to the container's namespace, and to the sandbox in `record`.
    pub(super) async fn attach_endpoint(&self, record: &mut Record, name: &str) -> Result<()> {
        let Some(settings) = record.networks.get(name).filter(|_| name != NONE) else {
            return Ok(());
        };
        let _no_removal = self.inner.networks.changes.read().await;
        let network = self.inner.networks.named(name)?;
        check_attachable(record, &network)?;
        let requested = settings::parse(name, Some(&network), settings)?;
        let is_gateway = record.sandbox.gateway.as_deref() == Some(name);
        let prefix = network.definition.interface_prefix();
        let is_free = |interface: &String| {
            record.sandbox.attachments.values().all(|other| other.interface != *interface)
                && record
                    .networks
                    .values()
                    .all(|other| settings::interface(other) != Some(interface))
        };
        let request = AttachRequest {
            container_id: record.id.to_string(),
            name: record.name.clone(),
            netns: self.inner.config.netns_path(record.id.as_str()),
            interface: requested
                .interface
                .or_else(|| (0..).map(|number| format!("{prefix}{number}")).find(is_free)),
            is_secondary: !is_gateway,
            ports: if is_gateway {
                port_requests(record, network.definition.host_binding()?)?
            } else {
                Vec::new()
            },
            ..requested
        };
        let attachment = network.require_bridge()?.attach(request).await?;
        record.sandbox.attachments.insert(name.to_owned(), attachment);
        record.sandbox.has_resolver |= !is_predefined(name);
        Ok(())
    }

    /// Does nothing if the container has no endpoint on the network.
    pub(super) async fn detach_endpoint(&self, id: &str, name: &str) -> Result<()> {
        // Detaching loads the bridge's rules again, which must not follow their removal.
        let _no_removal = self.inner.networks.changes.read().await;
        match self.inner.networks.named(name).ok().and_then(|network| network.bridge.clone()) {
            Some(bridge) => Ok(bridge.detach(id).await?),
            None => Ok(()),
        }
    }
}
