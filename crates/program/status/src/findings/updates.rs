//! Updates and rollbacks that don't finish.

use std::time::Duration;

use swarm_client::objects::{Service, Task, Time, UpdateState};

use crate::finding::{Finding, Kind, quoted};

/// How long an update may create no task, beyond the update's own delay and monitoring period.
const STALL_MAX: Duration = Duration::from_mins(5);

pub(super) fn examine(now: Time, service: &Service, tasks: &[&Task]) -> Option<Finding> {
    let status = &service.update_status;
    let (is_rollback, is_paused) = match status.state {
        UpdateState::Settled | UpdateState::RollbackCompleted => return None,
        UpdateState::Updating => (false, false),
        UpdateState::Paused => (false, true),
        UpdateState::RollbackStarted => (true, false),
        UpdateState::RollbackPaused => (true, true),
    };
    let name = &service.spec.name;
    let (change, config) = if is_rollback {
        ("rollback", &service.spec.rollback_config)
    } else {
        ("update", &service.spec.update_config)
    };
    let finding = if is_paused {
        let failure = newest_error(tasks, |task| {
            task.has_failed() && task.status.timestamp >= status.started_at
        });
        Finding::new(Kind::UpdatePaused, name, format!("the {change} of service {name} is paused"))
            .because(failure.unwrap_or(&status.message))
    } else {
        let stall =
            now.since(tasks.iter().map(|task| task.created_at).fold(service.updated_at, Time::max));
        if stall
            < STALL_MAX
                + Duration::from_nanos(config.delay_nanos)
                + Duration::from_nanos(config.monitor_nanos)
        {
            return None;
        }
        let minutes = stall.as_secs() / 60;
        Finding::new(
            Kind::UpdateStuck,
            name,
            format!("the {change} of service {name} has been stuck for {minutes} minutes"),
        )
        .because(newest_error(tasks, |task| !task.has_ended()).unwrap_or(&status.message))
    };
    let name = quoted(name);
    let finding =
        finding.remedy("to see the tasks", format!("docker service ps --no-trunc {name}"));
    Some(if is_rollback {
        finding.remedy(
            "to deploy a version that works",
            format!("docker service update --image IMAGE {name}"),
        )
    } else {
        finding
            .remedy("to return to the previous version", format!("docker service rollback {name}"))
    })
}

fn newest_error<'a>(tasks: &[&'a Task], is_relevant: impl Fn(&Task) -> bool) -> Option<&'a String> {
    let tasks = tasks.iter().filter(|task| is_relevant(task) && !task.status.err.is_empty());
    tasks.max_by_key(|task| task.created_at).map(|task| &task.status.err)
}
