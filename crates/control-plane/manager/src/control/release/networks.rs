//! The networks of a new release. A network can't be changed, so one that differs from the release's is a refusal.
//!
//! Two projects may define a network of the same name. As under Compose, the first one creates it, and the other joins it.

use swarm_proto::releases::{NetworkContent, Submission};
use swarm_proto::stack::STACK_LABEL;
use swarm_proto::v1::{Network, NetworkSpec, ServiceSpec};
use swarm_store::{Tables, Transaction};
use swarm_task_rules::endpoints::fixed_address;
use tonic::Status;

use super::super::{invalid_argument, network};
use crate::failure::Failure;

/// Creates those of the networks that don't exist. Returns all with their IDs.
pub(super) fn provide(
    transaction: &mut Transaction<'_>,
    submission: &Submission,
) -> Result<Vec<NetworkContent>, Failure> {
    let mut provided = Vec::new();
    for wanted in &submission.networks {
        let spec = wanted.spec.clone().ok_or_else(invalid_argument)?;
        let name = spec.annotations.as_ref().map_or("", |annotations| &annotations.name);
        let id = match transaction.by_name::<Network>(name) {
            None => network::insert(transaction, with_reservations(&spec, name, submission))?,
            Some(present) => {
                present.spec.iter().try_for_each(|present| check(name, present, &spec))?;
                present.id.clone()
            }
        };
        provided.push(NetworkContent { id, spec: Some(spec) });
    }
    Ok(provided)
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
    let stack = |spec: &NetworkSpec| spec.annotations.as_ref()?.labels.get(STACK_LABEL).cloned();
    let refusal = if stack(present) == stack(wanted) {
        difference(present, wanted).map(|part| {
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

fn difference(present: &NetworkSpec, wanted: &NetworkSpec) -> Option<&'static str> {
    let driver = |spec: &NetworkSpec| spec.driver_config.clone().unwrap_or_default();
    let labels = |spec: &NetworkSpec| spec.annotations.clone().unwrap_or_default().labels;
    let subnets = |spec: &NetworkSpec| -> Vec<String> {
        spec.ipam.iter().flat_map(|ipam| &ipam.configs).map(|it| it.subnet.clone()).collect()
    };
    let lacks_label = labels(wanted).iter().any(|(key, it)| labels(present).get(key) != Some(it));
    let parts = [
        ("driver", driver(present).name != driver(wanted).name),
        ("driver options", driver(present).options != driver(wanted).options),
        ("setting \"internal\"", present.internal != wanted.internal),
        ("setting \"attachable\"", present.attachable != wanted.attachable),
        // Any subnet will do if the file names none.
        ("subnets", !subnets(wanted).is_empty() && subnets(present) != subnets(wanted)),
        ("labels", lacks_label),
    ];
    parts.into_iter().find(|(_, differs)| *differs).map(|(part, _)| part)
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
mod tests {
    use swarm_proto::v1::{Annotations, Driver};

    use super::*;

    /// From a stack's name, followed by words such as `internal`.
    fn network(words: &str) -> NetworkSpec {
        let stack = words.split(' ').next().unwrap_or_default();
        let labels = [(STACK_LABEL.to_owned(), stack.to_owned())].into();
        let options = words.contains("encrypted").then(|| ("encrypted".to_owned(), String::new()));
        NetworkSpec {
            annotations: Some(Annotations { labels, ..Annotations::default() }),
            driver_config: Some(Driver {
                name: "overlay".into(),
                options: options.into_iter().collect(),
            }),
            internal: words.contains("internal"),
            attachable: words.contains("attachable"),
            ..NetworkSpec::default()
        }
    }

    #[test]
    fn a_stack_joins_the_network_of_another_if_that_has_all_it_asks_for() {
        for (present, wanted, expected) in [
            ("shop", "blog", ""),
            ("shop encrypted attachable", "blog", ""),
            ("shop", "blog encrypted", "differs in its driver options"),
            ("shop", "blog internal", "differs in its setting"),
            ("shop internal", "blog", "differs in its setting"),
            ("shop encrypted", "shop", "can't change its driver options"),
        ] {
            let refusal = check("net", &network(present), &network(wanted)).err();
            let text = refusal.as_ref().map_or("", Status::message);
            assert!(text.contains(expected) && text.is_empty() == expected.is_empty(), "{text}");
        }
    }
}
