//! The networks of a new release. Only the encryption of a network can change. Any other difference is a refusal, or a
//! warning if the network merely has more than the release asks for.
//!
//! Two projects may define a network of the same name. As under Compose, the first one creates it, and the other joins it.

mod encryption;

use std::collections::BTreeSet;

use swarm_proto::network::ENCRYPTED_OPTION;
use swarm_proto::releases::{NetworkChange, NetworkContent, Submission};
use swarm_proto::stack::STACK_LABEL;
use swarm_proto::v1::{Network, NetworkSpec, ServiceSpec};
use swarm_store::{Object as _, Tables, Transaction};
use swarm_task_rules::endpoints::fixed_address;
use tonic::Status;

use super::super::{invalid_argument, network};
use crate::failure::Failure;

/// The networks of a release.
#[derive(Default)]
pub(super) struct Provided {
    /// All of them, with their IDs.
    pub(super) contents: Vec<NetworkContent>,
    pub(super) changes: Vec<NetworkChange>,
    pub(super) warnings: Vec<String>,
}

/// Creates those of the networks that don't exist, and changes the others as far as that is possible.
pub(super) fn provide(
    transaction: &mut Transaction<'_>,
    submission: &Submission,
) -> Result<Provided, Failure> {
    let is_rollback = submission.release.as_ref().is_some_and(|it| it.rollback_to != 0);
    let mut provided = Provided::default();
    for wanted in &submission.networks {
        let spec = wanted.spec.clone().ok_or_else(invalid_argument)?;
        let name = spec.annotations.as_ref().map_or("", |annotations| &annotations.name);
        let id = match transaction.by_name::<Network>(name).cloned() {
            None => network::insert(transaction, with_reservations(&spec, name, submission))?,
            Some(present) => {
                provided.adapt(transaction, &present, &spec, is_rollback)?;
                present.id.clone()
            }
        };
        provided.contents.push(NetworkContent { id, spec: Some(spec) });
    }
    Ok(provided)
}

impl Provided {
    fn adapt(
        &mut self,
        transaction: &mut Transaction<'_>,
        network: &Network,
        wanted: &NetworkSpec,
        is_rollback: bool,
    ) -> Result<(), Failure> {
        let (name, Some(present)) = (network.name(), &network.spec) else { return Ok(()) };
        check(name, present, wanted)?;
        if stack(present) != stack(wanted) {
            return Ok(());
        }
        let kept = surplus(present, wanted).into_iter();
        self.warnings.extend(
            kept.map(|it| format!("the network {name} keeps its {it}, which can't be removed")),
        );
        let option = wanted.driver_config.as_ref().and_then(|it| it.options.get(ENCRYPTED_OPTION));
        if option.is_some() == network.is_encrypted() {
            return Ok(());
        }
        // Whoever takes back a faulty version does not mean to expose its traffic.
        if is_rollback {
            let state = if network.is_encrypted() { "encrypted" } else { "unencrypted" };
            self.warnings
                .push(format!("the network {name} stays {state}; only a deployment changes that"));
            return Ok(());
        }
        let switched = encryption::switched(transaction, network, option)?;
        let change = if option.is_some() { "encryption on" } else { "encryption off" };
        self.changes.push(NetworkChange { network: name.to_owned(), change: change.to_owned() });
        Ok(transaction.update(switched)?)
    }
}

fn stack(spec: &NetworkSpec) -> Option<&String> {
    spec.annotations.as_ref()?.labels.get(STACK_LABEL)
}

/// A service that starts earlier must not get an address that a later one has asked for.
fn with_reservations(spec: &NetworkSpec, name: &str, submission: &Submission) -> NetworkSpec {
    let mut spec = spec.clone();
    let services = submission.services.iter().filter_map(|service| service.spec.as_ref());
    for (_, address) in services.flat_map(fixed_address::of_service).filter(|it| it.0 == name) {
        swarm_allocator::fixed_address::reserve(&mut spec, address);
    }
    spec
}

fn check(name: &str, present: &NetworkSpec, wanted: &NetworkSpec) -> Result<(), Status> {
    let refusal = if stack(present) == stack(wanted) {
        difference(&without_encryption(present), &without_encryption(wanted)).map(|part| {
            format!(
                "the network {name} can't change its {part}; give it another name in the file, so that the services \
                 move to a new network"
            )
        })
    } else {
        difference(present, &as_guest(present, wanted)).map(|part| {
            format!(
                "the network {name} exists outside this stack, and differs in its {part}; define it in the same way, \
                 declare it as external, or give it another name"
            )
        })
    };
    refusal.map(Status::failed_precondition).map_or(Ok(()), Err)
}

/// What a stack needs of a network that somebody else has created. That network may have more.
fn as_guest(present: &NetworkSpec, wanted: &NetworkSpec) -> NetworkSpec {
    let mut needed = wanted.clone();
    needed.annotations.clone_from(&present.annotations);
    needed.attachable |= present.attachable;
    let options = &mut needed.driver_config.get_or_insert_default().options;
    for (key, value) in present.driver_config.iter().flat_map(|driver| &driver.options) {
        options.entry(key.clone()).or_insert_with(|| value.clone());
    }
    needed
}

fn without_encryption(spec: &NetworkSpec) -> NetworkSpec {
    let mut spec = spec.clone();
    spec.driver_config.get_or_insert_default().options.remove(ENCRYPTED_OPTION);
    spec
}

fn difference(present: &NetworkSpec, wanted: &NetworkSpec) -> Option<String> {
    let [had, asked] = [present, wanted].map(|it| it.driver_config.clone().unwrap_or_default());
    let ipam_driver = |spec: &NetworkSpec| {
        let name = spec.ipam.clone()?.driver?.name;
        (!["", "default"].contains(&name.as_str())).then_some(name)
    };
    let lacks_label = labels(wanted).any(|label| labels(present).all(|it| it != label));
    let parts = [
        ("driver", had.name != asked.name),
        ("IPAM driver", ipam_driver(present) != ipam_driver(wanted)),
        ("setting \"internal\"", present.internal != wanted.internal),
        ("setting \"attachable\"", present.attachable != wanted.attachable),
        ("setting \"enable_ipv6\"", !present.ipv6_enabled && wanted.ipv6_enabled),
        // Any subnet will do if the file names none.
        ("subnets", !subnets(wanted).is_empty() && subnets(present) != subnets(wanted)),
        ("labels", lacks_label),
    ];
    let part = parts.into_iter().find(|(_, differs)| *differs).map(|(part, _)| part.to_owned());
    let keys = had.options.keys().chain(asked.options.keys());
    let option = keys.filter(|key| had.options.get(*key) != asked.options.get(*key)).min();
    part.or(option.map(|key| format!("driver option {key:?}")))
}

/// What a network was created with, and the release does not ask for.
fn surplus(present: &NetworkSpec, wanted: &NetworkSpec) -> BTreeSet<String> {
    let labels = labels(present).filter(|label| labels(wanted).all(|it| it != *label));
    let subnets = subnets(present).into_iter().filter(|it| !subnets(wanted).contains(it));
    let labels = labels.map(|(key, _)| format!("label {key}"));
    labels.chain(subnets.map(|subnet| format!("subnet {subnet}"))).collect()
}

fn labels(spec: &NetworkSpec) -> impl Iterator<Item = (&String, &String)> {
    spec.annotations.iter().flat_map(|it| &it.labels)
}

fn subnets(spec: &NetworkSpec) -> Vec<&String> {
    spec.ipam.iter().flat_map(|ipam| &ipam.configs).map(|it| &it.subnet).collect()
}

/// Puts the IDs of a service's networks in the place of their names.
pub(super) fn resolve(tables: &Tables, spec: &mut ServiceSpec) -> Result<(), Status> {
    for attachment in &mut spec.task.get_or_insert_default().networks {
        let target = &attachment.target;
        let found = tables.get::<Network>(target).or_else(|| tables.by_name::<Network>(target));
        let found =
            found.ok_or_else(|| Status::not_found(format!("network {target} not found")))?;
        attachment.target = found.id.clone();
    }
    Ok(())
}

#[cfg(test)]
mod tests;
