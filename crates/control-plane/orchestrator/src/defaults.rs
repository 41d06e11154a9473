//! Defaults for omitted parts of a specification. Mirrors SwarmKit's package `api/defaults`.

use std::time::Duration;

use swarm_proto::timestamp::to_duration;
use swarm_proto::v1::restart_policy::RestartCondition;
use swarm_proto::v1::update_config::UpdateOrder;
use swarm_proto::v1::update_status::UpdateState;
use swarm_proto::v1::{RestartPolicy, Service, Task, UpdateConfig, UpdateStatus};

use crate::options::volume_policy;

/// How long the start of a replacement is delayed.
pub(crate) const RESTART_DELAY: Duration = Duration::from_secs(5);
/// How long an updated task is monitored for failures.
const UPDATE_MONITOR: Duration = Duration::from_secs(5);
/// How many dead tasks of a slot are kept if the cluster has no setting.
pub(crate) const TASK_HISTORY_LIMIT: i64 = 5;

/// When to replace a task that ended.
pub(crate) fn restart_condition(task: &Task) -> RestartCondition {
    task.restart_policy().map_or(RestartCondition::Any, RestartPolicy::condition)
}

/// How long the start of a task's replacement is delayed.
pub(crate) fn restart_delay(task: &Task) -> Duration {
    let delay = task.restart_policy().and_then(|policy| policy.delay.as_ref());
    delay.map_or(RESTART_DELAY, to_duration)
}

/// The configuration for an update or rollback of a service.
pub(crate) fn update_config(service: &Service, rollback: bool) -> UpdateConfig {
    let spec = service.spec.as_ref();
    let config =
        spec.and_then(|spec| if rollback { spec.rollback.as_ref() } else { spec.update.as_ref() });
    let mut config =
        config.cloned().unwrap_or(UpdateConfig { parallelism: 1, ..UpdateConfig::default() });
    // Only one task of a slot may use its volumes at a time.
    if volume_policy(service).is_some() {
        config.set_order(UpdateOrder::StopFirst);
    }
    config
}

/// Whether two tasks of a slot may run together, according to the service's last update or rollback.
pub(crate) fn order(service: &Service) -> UpdateOrder {
    update_config(service, is_rolled_back(service)).order()
}

/// Whether the service got its specification by a rollback.
pub(crate) fn is_rolled_back(service: &Service) -> bool {
    use UpdateState::{RollbackCompleted, RollbackPaused, RollbackStarted};
    let state = service.update_status.as_ref().map(UpdateStatus::state);
    matches!(state, Some(RollbackStarted | RollbackPaused | RollbackCompleted))
}

/// How long an updated task is monitored for failures.
pub(crate) fn monitor(config: &UpdateConfig) -> Duration {
    config.monitor.as_ref().map_or(UPDATE_MONITOR, to_duration)
}
