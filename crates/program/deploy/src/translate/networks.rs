//! Turns the project's networks into overlay networks, and gives each service the names that it has under Compose.
//!
//! A service's aliases are its container's name, its host name, the aliases in the file, and the names that links give it.

mod fixed_address;
mod ports;

use std::collections::BTreeSet;

use super::notes::Notes;
use super::{Draft, Translation, distinct, push_new};
use crate::project::{Attachment, Named, Network, Project, Service};

pub(super) fn declare(translation: &mut Translation) {
    for (key, network) in &translation.project.networks {
        let definition = if network.external {
            Network::external(&network.name)
        } else {
            overlay(&mut translation.notes, &format!("networks.{key}"), network)
        };
        translation.stack.networks.insert(key.clone(), definition);
    }
}

fn overlay(notes: &mut Notes, path: &str, network: &Network) -> Network {
    if !["", "bridge", "overlay"].contains(&network.driver.as_str()) {
        let advice = "create the network with --scope swarm, and declare it as external";
        notes.refuse(
            &format!("{path}.driver"),
            format!("{} needs settings for each node; {advice}", network.driver),
        );
    }
    let mut definition = Network { driver_opts: Named::new(), ..network.clone() };
    for (name, value) in &network.driver_opts {
        let path = format!("{path}.driver_opts.{name}");
        match name.strip_prefix("com.docker.network.bridge.") {
            None => drop(definition.driver_opts.insert(name.clone(), value.clone())),
            Some("name") => notes.ignore(&path),
            // Such as `host_binding_ipv4`, without which private ports would become public.
            Some(_) => notes
                .refuse(&path, "the network becomes an overlay network, which lacks this option"),
        }
    }
    let path = format!("{path}.ipam");
    definition.ipam.config.clear();
    for pool in &network.ipam.config {
        match &pool.subnet {
            Some(subnet) if subnet.contains(':') => {
                notes.warn(&path, format!("the IPv6 subnet {subnet} is ignored"))
            }
            _ => push_new(&mut definition.ipam.config, pool.clone()),
        }
    }
    definition
}

pub(super) fn translate(translation: &mut Translation, draft: &mut Draft) {
    let source = draft.source;
    let mode = source.network_mode.as_str();
    match mode {
        "" => attach(translation, draft),
        "host" | "none" | "bridge" => {
            let key = format!("network_mode.{mode}");
            translation.stack.networks.insert(key.clone(), Network::external(mode));
            draft.result.definition.networks = [(key, Some(Attachment::default()))].into();
        }
        _ => translation.notes.refuse(
            &draft.key("network_mode"),
            format!("a task can't use {mode}; let the services share a network"),
        ),
    }
    let definition = &mut draft.result.definition;
    definition.extra_hosts =
        distinct(source.extra_hosts.iter().map(|entry| entry.replacen('=', ":", 1)));
    definition.ports.clear();
    if !["host", "none"].contains(&mode) {
        ports::translate(translation, draft);
    } else if !source.ports.is_empty() {
        translation
            .notes
            .warn(&draft.key("ports"), format!("these are ignored with network_mode: {mode}"));
    }
}

fn attach(translation: &mut Translation, draft: &mut Draft) {
    let source = draft.source;
    let key = draft.result.key.clone();
    let container_name =
        source.container_name.clone().or_else(|| default_container_name(translation, draft));
    for (network, attachment) in &source.networks {
        let mut aliases: BTreeSet<&str> =
            container_name.iter().chain(&source.hostname).map(String::as_str).collect();
        if let Some(attachment) = attachment {
            aliases.extend(attachment.aliases.iter().map(String::as_str));
        }
        // Compose gives a link's name to one container, but an alias is for the whole network.
        let names = linked_names(translation.project, network);
        for (_, name) in names.iter().filter(|(target, _)| *target == key) {
            // Of two services with the same name, only the second reports the conflict.
            let rival = names.iter().find(|(target, same)| same == name && **target < *key);
            if let Some((other, _)) = rival {
                translation.notes.refuse(
                    "links",
                    format!(
                        "{name} would stand for both {other} and {key} on the network {network}"
                    ),
                );
            }
            aliases.insert(name);
        }
        aliases.retain(|alias| *alias != key && !alias.contains("{{"));
        let attachment = Attachment {
            aliases: aliases.into_iter().map(str::to_owned).collect(),
            driver_opts: fixed_address::options(translation, draft, network),
            ipv4_address: None,
        };
        draft.result.definition.networks.insert(network.clone(), Some(attachment));
    }
}

/// The name that Compose gives the first container, if the service should have it as an alias. Users copy this name from
/// `docker ps` into the settings of other services. A service with data needs no alias, since this is its host name.
fn default_container_name(translation: &Translation, draft: &Draft) -> Option<String> {
    let name = format!("{}-{}-1", translation.project.name, draft.result.key);
    let is_wanted = match translation.present(&draft.result.key) {
        // A change of the aliases would replace the tasks.
        Some(service) => {
            let networks = &service.spec.json()["TaskTemplate"]["Networks"];
            let aliases = networks
                .as_array()
                .into_iter()
                .flatten()
                .filter_map(|network| network["Aliases"].as_array());
            aliases.flatten().any(|alias| *alias == name)
        }
        None => !draft.mode.is_job() && (!draft.needs.writes || draft.source.hostname.is_some()),
    };
    is_wanted.then_some(name)
}

/// Whether two tasks of the service would need the same address.
pub(super) fn has_fixed_address(service: &Service) -> bool {
    service.networks.values().flatten().any(|attachment| attachment.ipv4_address.is_some())
}

/// Whether the swarm's leader would ignore ports on loopback addresses and fixed addresses, which came together.
fn has_older_leader(translation: &Translation) -> bool {
    let observations = translation
        .target_swarm
        .and_then(|target_swarm| target_swarm.swarm().0.observations.as_ref());
    observations.is_some_and(|observed| !observed.has_loopback_ports)
}

/// Pairs of a service's key and a name for it on this network: its own name, and those that links give it.
fn linked_names<'a>(project: &'a Project, network: &str) -> Vec<(&'a str, &'a str)> {
    let mut names = Vec::new();
    for (key, service) in &project.services {
        if service.networks.contains_key(network) {
            names.extend(service.links.iter().filter_map(|link| link.split_once(':')));
            names.push((key.as_str(), key.as_str()));
        }
    }
    names
}
