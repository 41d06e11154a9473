//! Sets up a container's network namespace when it starts, and removes it when it ends.

use std::sync::Arc;

use swarm_base::error::{Error, Result};
use swarm_network::{AttachRequest, netns, sysctl};
use swarm_oci::spec::NetworkNamespace;

use super::plan::{check_attachable, check_disjoint};
use super::port_requests::port_requests;
use super::{Networking, ipv6, proxy};
use crate::container::network::endpoint_sysctls::{self, Setting};
use crate::container::network::sandbox::Sandbox;
use crate::container::network::settings;
use crate::container::{Container, Record};
use crate::network::{GATEWAY_BRIDGE, HOST, NONE, Network, is_predefined};

impl Networking {
    /// Connects a container to its networks and writes its files in `/etc`. `record` is the copy that this start uses;
    /// it gets the sandbox. [`Networking::detach`] cleans up after an error.
    pub(crate) async fn attach(
        &self,
        container: &Container,
        record: &mut Record,
    ) -> Result<NetworkNamespace> {
        record.sandbox = Sandbox::default();
        let namespace = if record.config.network_disabled == Some(true) {
            NetworkNamespace::Fresh
        } else if record.network_container().is_some() {
            return self.share_namespace(container, record);
        } else if record.network_mode() == HOST {
            NetworkNamespace::Host
        } else {
            self.create_sandbox(container, record).await?
        };
        self.write_files(container, record)?;
        Ok(namespace)
    }

    /// Disconnects a container from all networks. This continues after errors and returns the first one.
    #[swarm_base::boxed]
    pub(crate) async fn detach(&self, container: &Container) -> Result<()> {
        let id = container.id.as_str();
        // Names go first, so that none leads to an address that is free again.
        let mut result = self.withdraw_names(id).await;
        proxy::end(container).await;
        let mut names: Vec<_> = container.read(|record| record.networks.keys().cloned().collect());
        names.push(GATEWAY_BRIDGE.to_owned());
        for name in names {
            result = result.and(self.detach_endpoint(id, &name).await);
        }
        result = result.and(self.detach_overlays(id, &Sandbox::default()).await);
        result.and(netns::remove(self.machine.config.netns_path(id)).map_err(Into::into))
    }

    #[swarm_base::boxed]
    async fn create_sandbox(
        &self,
        container: &Container,
        record: &mut Record,
    ) -> Result<NetworkNamespace> {
        self.apply_links(record)?;
        let path = self.machine.config.netns_path(record.id.as_str());
        // A namespace that a crashed host or daemon left under this name belongs to no running container.
        netns::remove(&path)?;
        netns::create(&path)?;
        self.take_leases(container, record).await?;
        record.sandbox.gateway = self.choose_gateway(record);
        // The ingress network comes last: it must know the container's other addresses.
        let is_ingress = |name: &String| {
            self.network_of(record, name).is_ok_and(|network| network.definition.ingress)
        };
        let (ingress, mut names): (Vec<_>, Vec<_>) =
            self.ordered_networks(record).into_iter().partition(is_ingress);
        names.extend(record.sandbox.gateway.clone().filter(|name| !names.contains(name)));
        record.sandbox.ingress = ingress.first().cloned();
        for name in names.into_iter().chain(ingress) {
            self.attach_endpoint(record, &name).await?;
            self.apply_endpoint_sysctls(record, &name)?;
        }
        self.route_ipv6(record).await?;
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

    /// A network of a container that runs or starts.
    pub(super) fn network_of(&self, record: &Record, name: &str) -> Result<Arc<Network>> {
        match record.sandbox.leases.get(name) {
            Some(lease) => self
                .networks
                .overlay_by_id(&lease.network_id)
                .ok_or_else(|| Error::not_found(format!("network {name} not found"))),
            None => self.networks.local.named(name),
        }
    }

    /// Adds an endpoint to the container's namespace, and to the sandbox in `record`.
    #[swarm_base::boxed]
    pub(super) async fn attach_endpoint(&self, record: &mut Record, name: &str) -> Result<()> {
        match name {
            NONE => return Ok(()),
            GATEWAY_BRIDGE => self.networks.ensure_gateway_bridge().await?,
            _ => {}
        }
        let settings = &record.networks.get(name).cloned().unwrap_or_default();
        let _no_removal = self.networks.local.links.read().await;
        let network = self.network_of(record, name)?;
        check_attachable(record, &network)?;
        for other in
            record.sandbox.attachments.keys().filter_map(|own| self.network_of(record, own).ok())
        {
            check_disjoint(&network, &other)?;
        }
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
        let interface = requested
            .interface
            .or_else(|| (0..).map(|number| format!("{prefix}{number}")).find(is_free))
            .unwrap_or_default();
        if record.sandbox.attachments.values().any(|other| other.interface == interface) {
            return Err(Error::invalid(format!(
                "error renaming interface to {interface:?}: file exists: the container has an interface of that name"
            )));
        }
        let is_without_ipv6 = ipv6::is_off_on(record, name, &interface);
        if is_without_ipv6 && network.definition.disable_ipv4 {
            return Err(Error::invalid(format!(
                "network {name} has only IPv6, which a sysctl of the container turns off"
            )));
        }
        let request = AttachRequest {
            container_id: record.id.to_string(),
            name: record.name.clone(),
            netns: self.machine.config.netns_path(record.id.as_str()),
            interface: Some(interface),
            is_without_ipv6,
            is_secondary: !is_gateway,
            ports: if is_gateway {
                port_requests(record, network.definition.host_binding()?)?
            } else {
                Vec::new()
            },
            ..requested
        };
        let attachment = match record.sandbox.leases.get(name) {
            Some(own) => {
                self.networks.overlays().attach(&own.network_id, own.address, request).await?
            }
            None => network.attach(request).await?,
        };
        record.sandbox.attachments.insert(name.to_owned(), attachment);
        record.sandbox.has_resolver |= !is_predefined(name);
        Ok(())
    }

    /// Disconnects a container from the overlay networks on which `kept` has no lease.
    pub(super) async fn detach_overlays(&self, id: &str, kept: &Sandbox) -> Result<()> {
        let mut result = Ok(());
        for (network_id, _) in self.networks.overlays().endpoints(id) {
            if kept.leases.values().all(|lease| lease.network_id != network_id) {
                result = result.and(self.networks.overlays().detach(&network_id, id).await);
                self.announce_leases();
            }
        }
        Ok(result?)
    }

    /// Disconnects a container from a network of this node, if it is connected.
    pub(super) async fn detach_endpoint(&self, id: &str, name: &str) -> Result<()> {
        // Detaching loads the bridge's rules again, which must not follow their removal.
        let _no_removal = self.networks.local.links.read().await;
        match self.networks.local.named(name) {
            Ok(network) => network.detach(id).await,
            Err(_) => Ok(()),
        }
    }

    /// Applies the settings of the container's endpoint on a network, if it has one.
    pub(super) fn apply_endpoint_sysctls(&self, record: &Record, network: &str) -> Result<()> {
        let endpoint = record.networks.get(network).zip(record.sandbox.attachments.get(network));
        let Some((settings, attachment)) = endpoint else { return Ok(()) };
        for Setting { family, group, name, value } in endpoint_sysctls::parse(settings)? {
            let path = format!("{family}/{group}/{}/{name}", attachment.interface);
            let namespace = self.machine.config.netns_path(record.id.as_str());
            netns::run_in(namespace, || sysctl::set(&path, value))??;
        }
        Ok(())
    }
}
