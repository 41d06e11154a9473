//! Writes the update status of a service, in SwarmKit's wording.

use swarm_proto::timestamp::from_system_time;
use swarm_proto::v1::update_status::UpdateState;
use swarm_proto::v1::{Service, UpdateStatus};

use crate::plan::Plan;
use crate::revise;

pub(super) fn mark_started(plan: &mut Plan, service_id: &str) {
    let status = UpdateStatus {
        state: UpdateState::Updating as i32,
        message: "update in progress".to_owned(),
        started_at: Some(from_system_time(plan.now)),
        ..UpdateStatus::default()
    };
    plan.update_service(service_id, |service| service.update_status = Some(status));
}

pub(super) fn pause(plan: &mut Plan, service_id: &str, message: String) {
    plan.update_service(service_id, |service| {
        let Some(status) = &mut service.update_status else { return };
        let rollback = status.state() == UpdateState::RollbackStarted;
        status.set_state(if rollback { UpdateState::RollbackPaused } else { UpdateState::Paused });
        status.message = message;
    });
}

/// Adds details to the message of a running update.
pub(super) fn remark(plan: &mut Plan, service_id: &str, remarks: &str) {
    let Some(service) = plan.tables.get::<Service>(service_id) else { return };
    let Some(status) = &service.update_status else { return };
    let summary = status.message.split_once(';').map_or(&*status.message, |(summary, _)| summary);
    let message = format!("{summary}{remarks}");
    if message != status.message {
        plan.update_service(service_id, |service| {
            service.update_status.get_or_insert_default().message = message;
        });
    }
}

pub(super) fn complete(plan: &mut Plan, service_id: &str, remarks: &str) {
    let now = from_system_time(plan.now);
    plan.update_service(service_id, |service| {
        let Some(status) = &mut service.update_status else { return };
        let rollback = status.state() == UpdateState::RollbackStarted;
        let (state, message) = if rollback {
            (UpdateState::RollbackCompleted, "rollback completed")
        } else {
            (UpdateState::Completed, "update completed")
        };
        status.set_state(state);
        status.message = match status.rollback_cause.as_str() {
            "" => format!("{message}{remarks}"),
            cause => format!("{message}, because {cause}{remarks}"),
        };
        status.completed_at = Some(now);
    });
}

/// Restores the previous specification after a failure; another update then applies it. If there is no previous
/// specification, the update pauses.
pub(super) fn roll_back(plan: &mut Plan, service_id: &str, task: &str) {
    let previous = plan
        .tables
        .get::<Service>(service_id)
        .is_some_and(|service| service.previous_spec.is_some());
    if !previous {
        return pause(
            plan,
            service_id,
            format!("update paused due to failure or early termination of task {task}"),
        );
    }
    let message = format!("update rolled back due to failure or early termination of task {task}");
    plan.update_service(service_id, |service| revise::abandon(service, message));
}
