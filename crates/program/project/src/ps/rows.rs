//! Describes tasks in the words of `docker compose ps`. Pure.

use std::cmp::Reverse;

use serde::Serialize;
use swarm_client::objects::{Port, Task, TaskState, Time};
use swarm_docker_values::human_duration;
use swarm_task_rules::endpoints::loopback;

use crate::stack::{Member, Nodes, loopback_ports, node_name};

/// What a task does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(super) enum State {
    /// It waits for a node, its image or its turn
    Created,
    /// Its container runs, whether or not it is healthy yet
    Running,
    /// It waits to take the place of a task that has ended
    Restarting,
    /// It has ended, or its node was lost
    Exited,
}

/// The names of the fields are those of Compose, except for the node, the task and the primary.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Row {
    /// The container's ID, if the task has one.
    #[serde(rename = "ID")]
    pub(super) id: String,
    #[serde(rename = "TaskID")]
    task_id: String,
    pub(super) name: String,
    pub(super) image: String,
    pub(super) service: String,
    pub(super) node: String,
    pub(super) state: State,
    pub(super) status: String,
    /// `starting` until the task gets traffic, then `healthy`.
    health: &'static str,
    #[serde(rename = "Primary", skip_serializing_if = "std::ops::Not::not")]
    is_primary: bool,
    exit_code: i32,
    pub(super) ports: String,
}

/// The rows of one service, by replica and with the newest task first. Without `all`, a task that has ended is listed only
/// if it has failed and nothing takes its place, since nothing else would show that the service is down.
pub(super) fn of(member: &Member, tasks: &[Task], nodes: &Nodes, all: bool, now: Time) -> Vec<Row> {
    let replica = |task: &Task| match node_name(nodes, task) {
        name if member.is_global() => (0, name.to_owned()),
        _ => (task.slot, String::new()),
    };
    let mut own = Vec::from_iter(tasks.iter().filter(|task| task.service_id == member.service.id));
    own.sort_by_key(|task| (replica(task), !task.is_wanted(), Reverse(task.created_at)));
    let mut rows = Vec::new();
    for history in own.chunk_by(|one, other| replica(one) == replica(other)) {
        for (age, task) in history.iter().enumerate() {
            let is_lost = nodes.get(&task.node_id).is_none_or(|node| node.is_down());
            let (state, status) = status(task, history.get(age + 1).copied(), is_lost, now);
            if all || state != State::Exited || (age == 0 && task.has_failed()) {
                rows.push(row(member, task, node_name(nodes, task), state, status));
            }
        }
    }
    rows
}

fn row(member: &Member, task: &Task, node: &str, state: State, status: String) -> Row {
    let service = &member.service;
    let image = &task.spec.container.image;
    let shared = service.endpoint.ports.iter().filter(|port| port.mode != "host");
    let local = loopback_ports(service)
        .into_iter()
        .map(|it| loopback::shown(&it).replace('/', &format!("->{}/", it.target_port)));
    let ports = shared.chain(&task.status.ports.ports).map(port).chain(local);
    let mut ports = Vec::from_iter(ports.filter(|_| state == State::Running));
    ports.dedup();
    Row {
        id: task.status.container.id.0.clone(),
        task_id: task.id.0.clone(),
        name: match &service.spec.name {
            name if member.is_global() => format!("{name}.{node}"),
            name => format!("{name}.{}", task.slot),
        },
        image: image.split_once('@').map_or(image.as_str(), |(name, _)| name).to_owned(),
        service: member.key.clone(),
        node: node.to_owned(),
        state,
        status,
        health: match task.status.state {
            TaskState::Starting if state == State::Running => "starting",
            _ if task.runs() => "healthy",
            _ => "",
        },
        is_primary: task.status.is_primary,
        exit_code: task.status.container.exit_code,
        ports: ports.join(", "),
    }
}

fn port(port: &Port) -> String {
    format!("{}->{}/{}", port.published, port.target, port.protocol)
}

/// `earlier` is the task before this one in its replica.
fn status(task: &Task, earlier: Option<&Task>, is_lost: bool, now: Time) -> (State, String) {
    let age = human_duration(now.since(task.status.timestamp));
    let with = |text: String, cause: &str| match cause {
        "" => text,
        cause => format!("{text}: {cause}"),
    };
    let error = task.status.err.as_str();
    let code = task.status.container.exit_code;
    match task.status.state {
        TaskState::Rejected => (State::Exited, with(format!("Rejected {age} ago"), error)),
        _ if task.has_ended() => {
            let has_exited = task.status.reason.as_ref().is_some_and(|it| it.kind == "exited");
            let text = format!("Exited ({code}) {age} ago");
            (State::Exited, with(text, if has_exited { "" } else { error }))
        }
        state if !task.is_wanted() && (is_lost || state < TaskState::Starting) => {
            (State::Exited, if is_lost { "Lost with its node" } else { "Cancelled" }.to_owned())
        }
        _ if !task.is_wanted() => (State::Running, "Stopping".to_owned()),
        TaskState::Running if task.status.is_primary => {
            (State::Running, with(format!("Up {age} (primary)"), error))
        }
        TaskState::Running => (State::Running, with(format!("Up {age}"), error)),
        TaskState::Starting => (State::Running, with("Starting".to_owned(), error)),
        _ => match earlier.filter(|it| it.has_failed() && task.desired_state == TaskState::Ready) {
            Some(failed) => (State::Restarting, with("Restarting".to_owned(), &failed.status.err)),
            None => (State::Created, with("Waiting".to_owned(), error)),
        },
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{member, task};

    #[test]
    fn a_service_that_is_down_stays_visible_with_its_cause() {
        let failed = |slot| {
            let mut task = task("failed", slot, "failed", "shutdown");
            task.status.err = "unhealthy".to_owned();
            task
        };
        let tasks = [
            failed(1),
            task("up", 1, "running", "running"),
            failed(2),
            task("next", 2, "ready", "ready"),
            failed(3),
            task("done", 4, "complete", "shutdown"),
            task("lost", 5, "running", "shutdown"),
        ];
        let list = |all| of(&member(json!({})), &tasks, &Nodes::new(), all, Time::default());
        assert_eq!(
            Vec::from_iter(list(false).iter().map(|row| format!("{} {}", row.name, row.status))),
            [
                "shop_web.1 Up Less than a second",
                "shop_web.2 Restarting: unhealthy",
                "shop_web.3 Exited (0) Less than a second ago: unhealthy",
            ]
        );
        assert_eq!(list(true).len(), tasks.len());
    }
}
