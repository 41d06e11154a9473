//! Makes the bridges, the overlay networks and the DNS server match the records, when a daemon starts.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use super::{Networking, proxy};
use crate::container::{Container, ContainerId, Record};
use crate::lessor::Lease;
use crate::network::{GATEWAY_BRIDGE, is_predefined};

impl Networking {
    /// Keeps the endpoints of the containers that run or whose records can't be read, and removes all others.
    pub(crate) async fn restore(&self, running: &[Arc<Container>], unreadable: &[ContainerId]) {
        // The end of a container is handled afterwards.
        let mut operations = Vec::new();
        for container in running {
            operations.push(container.operation.lock().await);
        }
        let running: Vec<_> = running.iter().filter(|c| c.read(Record::is_running)).collect();
        let mut records: Vec<Record> = running.iter().map(|container| container.record()).collect();
        let mut kept = BTreeSet::new();
        for id in unreadable {
            let endpoints = self.networks.overlays().endpoints(id.as_str()).into_iter();
            kept.extend(endpoints.map(|(network_id, _)| (network_id, id.as_str().into())));
        }
        for record in &mut records {
            self.restore_leases(record);
            let leases = record.sandbox.leases.values();
            kept.extend(
                leases.map(|lease| (lease.network_id.as_str().into(), record.id.as_str().into())),
            );
        }
        self.restore_endpoints(&mut records, unreadable).await;
        for (container, record) in running.into_iter().zip(&mut records) {
            let gateway = self
                .choose_gateway(record)
                .filter(|name| record.sandbox.attachments.contains_key(name));
            if gateway.is_none() {
                proxy::kill_and_wait(container).await;
            }
            let moved = self.move_gateway(container, record, gateway.clone()).await;
            if let Err(error) = moved.and(self.start_proxy(container, gateway.as_deref()).await) {
                tracing::error!(container.id = %container.id, %error, "publishing its ports failed");
            }
            container.update_and_save_if(false, |stored| {
                std::mem::replace(&mut stored.sandbox, record.sandbox.clone()) != record.sandbox
            });
            if record.sandbox.has_resolver {
                self.repair_files(container, record);
            }
        }
        let dns = self.start_resolver(&records).clone();
        let launch = self
            .machine
            .launcher("wireguard", self.machine.config.routers_dir().join("wireguard.log"));
        let relay =
            self.machine.launcher("relay", self.machine.config.routers_dir().join("relay.log"));
        if let Err(error) = self.networks.overlays().restore(kept, dns, launch, relay).await {
            tracing::error!(%error, "restoring overlay networks failed");
        }
        let names = self.networks.local.all().iter().map(|n| n.definition.name.clone()).collect();
        self.networks.release_swarm_networks(names).await;
    }

    /// A daemon that was killed during a start has not saved the leases in the record.
    fn restore_leases(&self, record: &mut Record) {
        for (network_id, attachment) in self.networks.overlays().endpoints(record.id.as_str()) {
            let Some(network) = self.networks.overlay_by_id(&network_id) else { continue };
            let name = &network.definition.name;
            let sandbox = &mut record.sandbox;
            if record.networks.contains_key(name) && !sandbox.leases.contains_key(name) {
                sandbox.leases.insert(
                    name.clone(),
                    Lease { network_id: network_id.into(), address: attachment.ipv4 },
                );
                sandbox.attachments.insert(name.clone(), attachment);
                sandbox.ingress =
                    sandbox.ingress.take().or(network.definition.ingress.then(|| name.clone()));
                sandbox.has_resolver = true;
            }
        }
    }

    async fn restore_endpoints(&self, records: &mut [Record], unreadable: &[ContainerId]) {
        for network in self.networks.local.all() {
            if !network.is_usable() {
                continue;
            }
            let name = &network.definition.name;
            let mut known: HashMap<_, _> = network.attachments().into_iter().collect();
            let mut attached: Vec<_> =
                unreadable.iter().filter_map(|id| known.remove_entry(id.as_str())).collect();
            for record in records.iter_mut() {
                let is_implied =
                    name == GATEWAY_BRIDGE && self.choose_gateway(record).as_ref() == Some(name);
                let sandbox = &mut record.sandbox;
                let of_bridge = known.remove(record.id.as_str());
                if !(record.networks.contains_key(name) || is_implied)
                    || sandbox.leases.contains_key(name)
                {
                    // The daemon was killed during a change, which may have moved the default route.
                    sandbox.gateway.take_if(|_| of_bridge.is_some());
                    continue;
                }
                // A daemon that was killed during a start has not saved the endpoint in the record.
                let Some(attachment) = sandbox.attachments.get(name).cloned().or(of_bridge.clone())
                else {
                    continue;
                };
                if of_bridge.is_some_and(|of_bridge| of_bridge != attachment) {
                    sandbox.gateway = None;
                } else if !attachment.published().is_empty()
                    && !sandbox.attachments.contains_key(name)
                {
                    sandbox.gateway = Some(name.clone());
                }
                sandbox.has_resolver |= !is_predefined(name);
                sandbox.attachments.insert(name.clone(), attachment.clone());
                attached.push((record.id.to_string(), attachment));
            }
            if let Err(error) = network.restore(&attached).await {
                tracing::error!(network.name = name, %error, "restoring the network's endpoints failed");
            }
        }
    }
}
