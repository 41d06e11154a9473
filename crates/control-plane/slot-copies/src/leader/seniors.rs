//! The order in which a service with `swarm.volumes` fills its slots: from 1 upwards, so that N replicas are 1 to N.
//!
//! A service may have had gaps between its slots when it got the label. The slots that it had then are its seniors.
//! They come before all others, so that neither scaling nor a new deployment puts an empty slot in their place.

use std::collections::BTreeSet;

use prost::Message as _;
use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::{SeniorSlots, Service, TaskState};
use swarm_store::{Object as _, ResourceKind, Tables};

use super::slot::policy;

pub(super) const KIND: ResourceKind = ResourceKind {
    name: "swarm-senior-slots",
    type_name: "docker.swarmkit.v1.SeniorSlots",
    description: "the slots that a service with local volumes fills first",
};

/// The slots that a service fills first and removes last, in ascending order; `None` if it does not have the label.
pub fn senior_slots(tables: &Tables, service: &Service) -> Option<Vec<u64>> {
    policy(service)?;
    let stored = KIND.get(tables, &key(service)).and_then(|bytes| SeniorSlots::decode(bytes).ok());
    Some(stored.unwrap_or_default().numbers)
}

/// All slot numbers, in the order in which a service with these seniors fills them.
pub(super) fn in_order(seniors: &[u64]) -> impl Iterator<Item = u64> {
    let juniors = (1..).filter(|number| seniors.binary_search(number).is_err());
    seniors.iter().copied().chain(juniors)
}

/// The slots that a service has, if it has as many as it should, and they are not those that it would fill first.
pub(super) fn revised(tables: &Tables, service: &Service) -> Option<SeniorSlots> {
    let seniors = senior_slots(tables, service)?;
    let Some(Mode::Replicated(mode)) = service.spec.as_ref()?.mode else { return None };
    let tasks = tables.tasks_by_service(&service.id);
    let present: BTreeSet<u64> = tasks
        .filter(|task| task.desired_state() != TaskState::Remove)
        .map(|task| task.slot)
        .collect();
    let has_gaps = in_order(&seniors).take(present.len()).any(|number| !present.contains(&number));
    // During scaling, the gaps may be temporary.
    (has_gaps && present.len() as u64 == mode.replicas)
        .then(|| SeniorSlots { numbers: present.into_iter().collect() })
}

pub(super) fn key(service: &Service) -> String {
    service.name().to_lowercase()
}
