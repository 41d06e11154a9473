//! The networks of a new release. A network can't be changed, so one that differs from the release's is a refusal.

use swarm_proto::releases::NetworkContent;
use swarm_proto::v1::{Network, NetworkSpec, ServiceSpec};
use swarm_store::{Tables, Transaction};
use tonic::Status;

use super::super::{invalid_argument, network};
use crate::failure::Failure;

/// Creates those of the networks that don't exist. Returns all with their IDs.
pub(super) fn provide(
    transaction: &mut Transaction<'_>,
    networks: &[NetworkContent],
) -> Result<Vec<NetworkContent>, Failure> {
    let mut provided = Vec::new();
    for wanted in networks {
        let spec = wanted.spec.clone().ok_or_else(invalid_argument)?;
        let name = spec.annotations.as_ref().map_or("", |annotations| &annotations.name);
        let id = match transaction.by_name::<Network>(name) {
            None => network::insert(transaction, spec.clone())?,
            Some(present) => {
                if let Some(part) = present.spec.as_ref().and_then(|it| difference(it, &spec)) {
                    return Err(Status::failed_precondition(format!(
                        "the network {name} can't change its {part}; give it another name in the file, so that the \
                         services move to a new network"
                    ))
                    .into());
                }
                present.id.clone()
            }
        };
        provided.push(NetworkContent { id, spec: Some(spec) });
    }
    Ok(provided)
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
