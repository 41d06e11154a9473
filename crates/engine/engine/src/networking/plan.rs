//! The networks of a new container: checks the request, and replaces IDs of networks with their names.

use std::collections::HashMap;
use std::sync::Arc;

use bollard_stubs::models::EndpointSettings;
use swarm_base::error::{Error, Result};

use super::Networking;
use crate::container::Record;
use crate::container::network::settings;
use crate::network::{HOST, NONE, Network, SHORT_ID, is_predefined};

impl Networking {
    /// Finds a network for a container, unless only the cluster can tell which one is meant. A reference such as `db`
    /// may begin the ID of a bridge, and also be the name of an overlay network that this node does not have yet.
    pub(super) fn find_network_to_join(&self, reference: &str) -> Result<Arc<Network>> {
        let found = self.networks.find(reference);
        let is_named = found.as_ref().is_ok_and(|network| network.definition.name == reference);
        if self.has_lessor() && reference.len() < SHORT_ID && !is_named {
            return Err(Error::not_found(format!("network {reference} not found")));
        }
        found
    }

    /// Completes `networks` and `links` of a new record. As in Docker, a network has to exist only at the start.
    pub(crate) fn plan(&self, record: &mut Record) -> Result<()> {
        let requested = std::mem::take(&mut record.networks);
        if let Some(other) = record.network_container() {
            if let Ok(other) = self.containers.get(other) {
                record.host.network_mode = Some(format!("container:{}", other.id));
                record.config.hostname = other.read(|other| other.config.hostname.clone());
            }
            return Ok(());
        }
        let first = self.network_name(record, record.network_mode());
        let mut networks: HashMap<String, EndpointSettings> = HashMap::new();
        for (key, settings) in requested {
            let name = if ["", "default"].contains(&key.as_str()) {
                first.clone()
            } else {
                self.network_name(record, &key)
            };
            // The MAC address of an old client may arrive under another key for the same network.
            // A task names its overlay networks by ID as well, since a removed network and its successor share a name.
            let network_id =
                settings.network_id.clone().filter(|id| record.is_task() && self.is_overlay_id(id));
            let mut settings = EndpointSettings { network_id, ..settings::requested(settings) };
            if let Some(mut other) = networks.remove(&name) {
                let mac_address = settings.mac_address.take().max(other.mac_address.take());
                let rest = if settings == EndpointSettings::default() { other } else { settings };
                settings = EndpointSettings { mac_address, ..rest };
            }
            networks.insert(name, settings);
        }
        if [HOST, NONE].contains(&first.as_str()) {
            record.host.network_mode = Some(first.clone());
            networks.retain(|name, _| *name == first || !is_predefined(name));
            networks.entry(first).or_default();
        } else if networks.is_empty() {
            networks.entry(first).or_default();
        }
        record.networks = networks;
        check_combination(record)?;
        for (name, settings) in &record.networks {
            let network = self
                .networks
                .find(name)
                .ok()
                .filter(|own| own.definition.name == *name && settings.network_id.is_none());
            network.as_ref().map(|network| check_attachable(record, network)).transpose()?;
            settings::parse(name, network.as_deref(), settings)?;
        }
        self.plan_links(record)
    }

    /// Clients that copy a task's container also send the IDs of its bridges.
    fn is_overlay_id(&self, id: &str) -> bool {
        !id.is_empty() && self.networks.local.find(id).is_err()
    }

    /// Tasks always give names. Their networks may not exist yet, and a name such as `db` may begin another one's ID.
    pub(super) fn network_name(&self, record: &Record, reference: &str) -> String {
        let found = self.find_network_to_join(reference).ok().filter(|_| !record.is_task());
        found.map_or_else(|| reference.to_owned(), |network| network.definition.name.clone())
    }
}

/// `host` and `none` exclude all other networks.
pub(super) fn check_combination(record: &Record) -> Result<()> {
    let is_on = |name| record.networks.contains_key(name);
    let shares = record.network_mode() == HOST || record.network_container().is_some();
    Err(Error::invalid(if shares && record.networks.keys().any(|name| name != HOST) {
        "container sharing network namespace with another container or host cannot be connected to any other network"
    } else if is_on(HOST) != (record.network_mode() == HOST) {
        "container cannot be disconnected from host network or connected to host network"
    } else if is_on(NONE) && record.networks.len() > 1 {
        "container cannot be connected to multiple networks with one of the networks in private (none) mode"
    } else {
        return Ok(());
    }))
}

pub(super) fn check_attachable(record: &Record, network: &Network) -> Result<()> {
    let definition = &network.definition;
    if definition.config_only {
        return Err(Error::forbidden("cannot create endpoint on configuration-only network"));
    }
    if definition.of_swarm && !definition.attachable && !record.is_task() {
        return Err(Error::forbidden(format!(
            "network {} not manually attachable",
            definition.name
        )));
    }
    Ok(())
}

/// A container can't have routes to two networks with the same addresses. The swarm does not know the subnets of a
/// node's bridges, so only the node can notice. The ingress network has no such route.
pub(super) fn check_disjoint(one: &Network, other: &Network) -> Result<()> {
    let one = &one.definition;
    let other = &other.definition;
    let mut pairs =
        one.subnets.iter().flat_map(|a| other.subnets.iter().map(move |b| (a, b.prefix)));
    match pairs.find(|(a, b)| a.overlaps(*b)).filter(|_| !one.ingress && !other.ingress) {
        Some((a, b)) => Err(Error::forbidden(format!(
            "the subnet {} of network {} overlaps with the subnet {b} of network {} on this node",
            a.prefix, one.name, other.name
        ))),
        None => Ok(()),
    }
}
