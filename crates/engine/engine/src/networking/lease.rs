//! A container's addresses on overlay networks, which the cluster gives out.
//!
//! A task comes with its addresses. Any other container asks the [`Lessor`] at each start. The engine never returns an
//! address: the lessor asks [`Networking::with_lease`] whether it is still in use, so that no crash and no partition
//! leaks it.

use std::sync::Arc;

use bollard_stubs::models::EndpointSettings;
use swarm_base::ErrorClass;
use swarm_base::error::{Error, Result};
use tokio::sync::watch;

use super::Networking;
use super::plan::check_combination;
use super::resolver::dns_names;
use crate::container::network::settings;
use crate::container::{Container, Record};
use crate::lessor::{Lease, LeaseRequest, Lessor};
use crate::network::is_predefined;

impl Networking {
    /// Sets where containers get addresses on networks that this node does not have by itself.
    pub fn set_lessor(&self, lessor: Option<Arc<dyn Lessor>>) {
        self.lessor.send_replace(lessor);
    }

    /// Changes whenever a container may have given up a lease, or has changed its names.
    pub fn lease_changes(&self) -> watch::Receiver<()> {
        self.lease_changes.subscribe()
    }

    /// Calls `decide` with the names of a container that uses a lease, or with none if it does not. No start of the
    /// container is in progress meanwhile.
    pub async fn with_lease<T>(
        &self,
        container_id: &str,
        lease: &Lease,
        decide: impl FnOnce(Option<Vec<String>>) -> T,
    ) -> T {
        let Ok(container) = self.containers.get(container_id) else { return decide(None) };
        let _operation = container.operation.lock().await;
        decide(container.read(|record| {
            let (name, _) = record.sandbox.leases.iter().find(|(_, own)| *own == lease)?;
            Some(dns_names(record, record.networks.get(name)?))
        }))
    }

    /// Disconnects all running containers from overlay networks.
    #[swarm_base::boxed]
    pub async fn end_leases(&self) {
        for container in self.containers.all() {
            for lease in container.read(|record| record.sandbox.leases.clone()).values() {
                self.end_lease(container.id.as_str(), lease).await;
            }
        }
    }

    /// Disconnects a container from the network of a lease, if it still uses that.
    #[swarm_base::boxed]
    pub async fn end_lease(&self, container_id: &str, lease: &Lease) {
        let Ok(container) = self.containers.get(container_id) else { return };
        let leases = container.read(|record| record.sandbox.leases.clone());
        for (name, _) in leases.iter().filter(|(_, own)| *own == lease) {
            if let Err(error) = self.disconnect(name, container_id).await {
                tracing::warn!(container.id = container_id, %error, "disconnecting failed");
            }
        }
    }

    pub(crate) fn has_lessor(&self) -> bool {
        self.lessor.borrow().is_some()
    }

    pub(crate) fn announce_leases(&self) {
        self.lease_changes.send_replace(());
    }

    /// Whether a container's network is none of the node's own.
    pub(super) fn needs_lease(&self, name: &str, settings: &EndpointSettings) -> bool {
        settings.network_id.is_some()
            || !is_predefined(name) && self.networks.local.named(name).is_err()
    }

    /// Gets the leases of a container that starts.
    pub(super) async fn take_leases(
        &self,
        container: &Container,
        record: &mut Record,
    ) -> Result<()> {
        for (name, settings) in record.networks.clone() {
            if self.needs_lease(&name, &settings) && self.take_lease(record, &name).await? != name {
                container.update(false, |stored| stored.networks.clone_from(&record.networks))?;
            }
        }
        Ok(())
    }

    /// Adds a lease to the sandbox in `record`. Returns the network's name, which replaces an ID in `record`.
    pub(super) async fn take_lease(&self, record: &mut Record, reference: &str) -> Result<String> {
        let not_found = || Error::not_found(format!("network {reference} not found"));
        let settings = record.networks.get(reference).ok_or_else(not_found)?;
        let address = settings::parse(reference, None, settings)?.ipv4;
        let lease = match (settings.network_id.clone(), address) {
            (Some(network_id), Some(address)) => Lease { network_id, address },
            _ => {
                if self.machine.config.expects_lessor {
                    let _ = self.lessor.subscribe().wait_for(Option::is_some).await;
                }
                let names = dns_names(record, settings);
                let lessor = self.lessor.borrow().clone().ok_or_else(not_found)?;
                let network = reference.to_owned();
                let container_id = record.id.to_string();
                let request = LeaseRequest { network, container_id, names, address };
                let lease = match lessor.lease(request).await {
                    Ok(lease) => lease,
                    // The cluster has no such network, so the reference may be a short ID of a local one.
                    Err(error) if error.class() == ErrorClass::NotFound => {
                        let local = self.networks.local.find(reference).map_err(|_| error)?;
                        rename(record, reference, &local.definition.name);
                        check_combination(record)?;
                        return Ok(local.definition.name.clone());
                    }
                    Err(error) => return Err(error),
                };
                if let Some(request) = lessor.own_network(&lease.network_id) {
                    let name = request.name.clone();
                    self.networks.ensure_for_swarm(&lease.network_id, request).await?;
                    rename(record, reference, &name);
                    return Ok(name);
                }
                lease
            }
        };
        let name = match record.sandbox.leases.iter().find(|(_, own)| **own == lease) {
            Some((name, _)) => name.clone(),
            None => {
                self.networks.overlays().await_address(&lease.network_id, lease.address).await?;
                self.networks
                    .overlay_by_id(&lease.network_id)
                    .ok_or_else(not_found)?
                    .definition
                    .name
                    .clone()
            }
        };
        rename(record, reference, &name);
        record.sandbox.leases.insert(name.clone(), lease);
        Ok(name)
    }
}

/// Files the settings of a network under its name.
fn rename(record: &mut Record, reference: &str, name: &str) {
    let settings = record.networks.remove(reference).unwrap_or_default();
    // Clients may name a network both by its ID and by its name.
    let other = record.networks.entry(name.to_owned()).or_default();
    if *other == EndpointSettings::default() {
        *other = settings;
    }
}
