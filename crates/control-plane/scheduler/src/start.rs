//! The scheduler's part of the start order: which services' tasks it leaves alone. The orchestrator ends their wait.

use swarm_proto::v1::Service;
use swarm_task_rules::labels::features::after::AFTER;

/// Whether the service's tasks wait for other services.
pub fn is_held(service: &Service) -> bool {
    let annotations = service.annotations();
    !service.has_started && annotations.is_some_and(|it| it.labels.contains_key(AFTER))
}
