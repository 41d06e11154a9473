//! Options of services and nodes that Docker does not have, set through labels that begin with `swarm.`.
//!
//! Each feature reads its labels in its own file. This module only collects the checks, so that a manager can refuse a
//! bad value before it is stored. A service may still have a bad value if a stock manager wrote it: the loops then
//! ignore the label. Unknown labels belong to the user, unless they look misspelt.

pub(crate) mod after;
pub(crate) mod backoff;
mod backup;
pub(crate) mod cron;
mod drain;
mod duration;
mod known;
mod label;
pub(crate) mod loss;
pub(crate) mod node_history;
mod rebalance;
mod rerun;
pub(crate) mod scale;
mod spelling;
mod task;
mod value;
mod volumes;

pub use swarm_proto::stack::STACK_LABEL;
use swarm_proto::v1::{Annotations, NodeSpec, Service, ServiceSpec};
use swarm_task_rules::labels::features::Object;

pub(crate) use drain::Drain;
pub use label::OptionError;
pub(crate) use rebalance::Rebalance;
pub use rerun::keeps_run;
pub(crate) use volumes::volume_policy;

use label::Labels;

/// Refuses the first invalid label. A label that was invalid before doesn't prevent other changes of the object.
fn check_labels(
    object: Object,
    now: Input<'_>,
    before: Option<Input<'_>>,
) -> Result<(), OptionError> {
    for (feature, check) in known::checked().filter(|(it, _)| it.declaration().object == object) {
        let labels = feature.declaration().labels;
        let Err(refused) = check(now.spec, now.labels) else { continue };
        let was_invalid = before.is_some_and(|before| {
            labels.iter().all(|name| before.labels.get(*name) == now.labels.get(*name))
                && check(before.spec, before.labels).as_ref() == Err(&refused)
        });
        if !was_invalid {
            return Err(refused);
        }
    }
    let none = Labels::new();
    spelling::check(object, now.labels, before.map_or(&none, |before| before.labels))
}

/// An object's labels, with the service specification that their validity may depend on.
#[derive(Clone, Copy)]
struct Input<'a> {
    spec: &'a ServiceSpec,
    labels: &'a Labels,
}

/// Refuses a service with invalid labels; `before` is its current specification.
///
/// # Errors
/// The first label that has an invalid value, contradicts the specification or is misspelt.
pub fn check(spec: &ServiceSpec, before: Option<&ServiceSpec>) -> Result<(), OptionError> {
    let none = Labels::new();
    let input = |spec| Input { spec, labels: labels(spec.annotations.as_ref(), &none) };
    check_labels(Object::Service, input(spec), before.map(input))
}

/// Logs an invalid label of a service, which a stock manager has accepted.
pub(crate) fn log_invalid(service: &Service) {
    if let Some(Err(refused)) = service.spec.as_ref().map(|spec| check(spec, None)) {
        tracing::warn!(service.id = service.id, %refused, "ignoring an invalid label");
    }
}

/// Refuses a node with invalid labels; `before` is its current specification.
///
/// # Errors
/// The first label that has an invalid value or is misspelt.
pub fn check_node(spec: &NodeSpec, before: Option<&NodeSpec>) -> Result<(), OptionError> {
    let none = Labels::new();
    let service = ServiceSpec::default();
    let input = |annotations| Input { spec: &service, labels: labels(annotations, &none) };
    let before = before.map(|before| input(before.annotations.as_ref()));
    check_labels(Object::Node, input(spec.annotations.as_ref()), before)
}

/// The stack that an object belongs to.
pub(crate) fn stack(annotations: Option<&Annotations>) -> Option<&str> {
    annotations?.labels.get(STACK_LABEL).map(String::as_str)
}

fn labels<'a>(annotations: Option<&'a Annotations>, none: &'a Labels) -> &'a Labels {
    annotations.map_or(none, |annotations| &annotations.labels)
}
