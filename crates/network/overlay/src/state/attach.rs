//! Connects containers to networks, and disconnects them.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use swarm_network::netlink::delete_link_promptly;
use swarm_network::{AttachRequest, Attachment, netns};
use swarm_proto::endpoints::{EndpointRecord, endpoint_record};
use swarm_proto::id::NetworkId;

use super::OverlayState;
use crate::kernel::container;
use crate::local::{Local, VERSION, recipient_of};
use crate::node_number::NodeNumber;
use crate::own_routing::OwnRouting;
use crate::plan::answering_ports;
use crate::view::{Changes, Part};
use crate::{Error, Result};

/// A link that leads nowhere any more. Deleting it takes long, so it is done without the lock of the state.
#[derive(Debug)]
pub(crate) struct UnusedLink {
    router: std::path::PathBuf,
    name: String,
}

impl UnusedLink {
    pub(crate) fn delete(self) -> Result<()> {
        match netns::run_in(&self.router, || delete_link_promptly(&self.name)) {
            Ok(deleted) => Ok(deleted?),
            // The router was removed with its links.
            Err(_) => Ok(()),
        }
    }
}

impl OverlayState {
    /// The managers' record of an address, if a container on this node can take it at once.
    pub(crate) fn confirmed(&self, id: &str, address: Ipv4Addr) -> Result<&EndpointRecord> {
        if let Some(failure) = self.failures.get(id) {
            return Err(Error::Unavailable(failure.clone()));
        }
        let record = self.view.networks.get(id).and_then(|network| network.endpoints.get(&address));
        let record = record.filter(|record| NodeNumber::of(record.node) == self.view.own);
        if self.shared.locals(id).contains_key(&address) {
            Err(Error::AddressInUse(address))
        } else {
            record.ok_or(Error::Unconfirmed(address))
        }
    }

    /// Whether the managers say that the endpoint with this address serves.
    pub(crate) fn is_announced(&self, id: &str, address: Ipv4Addr) -> bool {
        let record = self.view.networks.get(id).and_then(|network| network.endpoints.get(&address));
        record.is_some_and(|record| record.state() == endpoint_record::State::Serving)
    }

    pub(crate) fn attach(
        &mut self,
        id: &str,
        address: Ipv4Addr,
        request: &AttachRequest,
    ) -> Result<Attachment> {
        let record = self.confirmed(id, address)?;
        let ports = answering_ports(record);
        let recipient = Some(recipient_of(Some(record), &request.container_id));
        let router = self.routers.get_mut(id).ok_or(Error::Unconfirmed(address))?;
        let attachment = container::attachment(&router.definition, request, address)?;
        let connected = container::connect(router, request, &attachment, &ports);
        let local = connected.and_then(|addresses| {
            let container_id = request.container_id.clone();
            let attachment = attachment.clone();
            let local = Local {
                version: VERSION,
                container_id: container_id.into(),
                attachment,
                addresses,
                is_ready: None,
                recipient,
                netns: Some(request.netns.clone()),
                routing: OwnRouting::default(),
            };
            local.save(&self.directory.join(id)).map(|()| local)
        });
        let local = local.inspect_err(|_| drop(self.unused_link(id, &attachment).delete()))?;
        self.shared.change_locals(id, |locals| locals.insert(address, local));
        self.reconcile_address(id, address);
        Ok(attachment)
    }

    /// Takes a container's routes and backends away, if it has any.
    pub(crate) fn detach(&mut self, id: &str, container_id: &str) -> Option<UnusedLink> {
        let address = self.address_of(id, container_id)?;
        let local = self.shared.change_locals(id, |locals| locals.remove(&address))?;
        local.delete(&self.directory.join(id));
        if self.is_unused(id) {
            // The link must be gone from the container at once, and a removed router lasts a little longer.
            let _ = self.unused_link(id, &local.attachment).delete();
        }
        self.reconcile_addresses(id, address, &local.routing.second_addresses);
        Some(self.unused_link(id, &local.attachment))
    }

    /// Records on all networks whether this node itself knows that a container can take connections.
    pub(crate) fn set_ready(&mut self, container_id: &str, is_ready: bool) {
        let networks: Vec<NetworkId> = self.routers.keys().cloned().collect();
        for id in networks {
            let Some(address) = self.address_of(&id, container_id) else { continue };
            self.change_local(&id, address, |local| local.is_ready = Some(is_ready));
            self.reconcile_address(&id, address);
        }
    }

    /// Follows what a container has done to its own routing.
    pub(crate) fn set_routing(&mut self, id: &str, container_id: &str, routing: OwnRouting) {
        let Some(address) = self.address_of(id, container_id) else { return };
        let mut second = routing.second_addresses.clone();
        self.change_local(id, address, |local| {
            second.extend(std::mem::replace(&mut local.routing, routing).second_addresses)
        });
        self.reconcile_addresses(id, address, &second);
    }

    fn change_local(&self, id: &str, address: Ipv4Addr, change: impl FnOnce(&mut Local)) {
        let changed = self.shared.change_locals(id, |locals| {
            let local = locals.get_mut(&address)?;
            change(local);
            Some(local.clone())
        });
        // The next daemon may have no manager to ask.
        if let Some(local) = changed
            && let Err(error) = local.save(&self.directory.join(id))
        {
            let error = swarm_base::log::causes(&error);
            tracing::warn!(container.id = %local.container_id, error, "can't save an endpoint");
        }
    }

    fn address_of(&self, id: &str, container_id: &str) -> Option<Ipv4Addr> {
        let locals = self.shared.locals(id);
        locals
            .iter()
            .find(|(_, local)| local.container_id.as_str() == container_id)
            .map(|(at, _)| *at)
    }

    fn reconcile_address(&mut self, id: &str, address: Ipv4Addr) {
        self.reconcile_addresses(id, address, &BTreeSet::new());
    }

    /// Plans a container's address again, with these second addresses.
    fn reconcile_addresses(&mut self, id: &str, address: Ipv4Addr, second: &BTreeSet<Ipv4Addr>) {
        let parts = self.view.networks.get(id).map(|network| network.parts_of(address));
        let mut changes = Changes::default();
        changes.add(id, parts.unwrap_or_default());
        changes.add(id, second.iter().copied().map(Part::Endpoint));
        self.reconcile(changes);
    }

    fn unused_link(&mut self, id: &str, attachment: &Attachment) -> UnusedLink {
        let name = attachment.host_interface.clone();
        if let Some(router) = self.routers.get_mut(id) {
            router.forget_link(&name);
        }
        UnusedLink { router: self.netns(id), name }
    }
}
