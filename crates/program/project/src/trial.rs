//! The container of `swarm volume try`: a one-off that is like a service, has throwaway volumes, and reaches nothing else.

mod job;
mod start;

use std::io::{self, IsTerminal as _};
use std::time::Duration;

use serde_json::json;
use swarm_client::objects::{Service, ServiceId};
use swarm_proto::copies::Trial;

use self::start::Start;
use crate::process::Wiring;
use crate::{Error, Manager, exec, note, run};

/// What the user wants to try.
#[derive(Debug)]
pub struct Order<'a> {
    /// The service to imitate.
    pub service: &'a Service,
    /// The number of the slot whose data the trial has.
    pub slot: u64,
    /// Its node, name and volumes.
    pub trial: &'a Trial,
    /// Runs beside the service's own command. Empty if the start is all that counts.
    pub command: &'a [String],
    /// Without this, `command` is the container's only process.
    pub starts_service: bool,
    /// Replaces the service's user for `command`.
    pub user: Option<&'a str>,
    /// Whether `command` may get the user's terminal.
    pub allows_terminal: bool,
    /// How long the service may take to become healthy.
    pub timeout: Duration,
}

impl Order<'_> {
    fn wiring(&self) -> Wiring {
        let is_at_terminal = io::stdin().is_terminal() && io::stdout().is_terminal();
        Wiring { has_input: true, has_terminal: is_at_terminal && self.allows_terminal }
    }
}

/// Runs a trial, and returns the exit status. Only the command writes to standard output. The caller removes the trial's
/// service, also if it drops this future.
pub async fn conduct(manager: &mut Manager, order: &Order<'_>) -> Result<u8, Error> {
    let wiring = order.wiring();
    let (spec, remarks) = job::specification(order, wiring)?;
    remarks.iter().for_each(|remark| note(remark));
    let created = manager.post("/services/create", Some(&spec)).await?;
    let id = ServiceId(created["ID"].as_str().unwrap_or_default().to_owned());
    manager.become_patient();
    let task = run::await_container(manager, &id).await?;
    if !order.starts_service {
        return run::attach(manager, &id, task, wiring).await;
    }
    let container = format!("/containers/{}", task.status.container.id.0);
    let endpoint = manager.endpoint.clone();
    let has_terminal = order.service.spec.task_template.container.tty;
    let output = start::Output::default();
    let (_client, stream) = start::open_output(&endpoint, &container).await?;
    let work = async {
        let start = start::wait(manager, (&id, &container), &output, order.timeout).await?;
        conclude(manager, order, &container, start).await
    };
    tokio::select! {
        outcome = work => outcome,
        never = output.follow(stream, has_terminal) => match never {},
        never = run::attend(&endpoint, &container) => match never {},
    }
}

/// Runs the command in a service that has started.
async fn conclude(
    manager: &mut Manager,
    order: &Order<'_>,
    container: &str,
    start: Start,
) -> Result<u8, Error> {
    let name = &order.service.spec.name;
    if order.command.is_empty() {
        crate::say(&match start {
            Start::Healthy => format!("{name} has started on this copy, and is healthy."),
            Start::Unchecked => format!(
                "{name} has started on this copy. It has no health check, so add a command that reads the data."
            ),
        });
        return Ok(0);
    }
    let wiring = order.wiring();
    let config = json!({
        "Cmd": order.command,
        "User": order.user,
        "AttachStdin": true,
        "AttachStdout": true,
        "AttachStderr": true,
        "Tty": wiring.has_terminal,
        "ConsoleSize": crate::terminal::size().filter(|_| wiring.has_terminal),
    });
    let created = manager.post(&format!("{container}/exec"), Some(&config)).await?;
    let path = format!("/exec/{}", created["Id"].as_str().unwrap_or_default());
    let status = exec::attach(manager, &path, wiring).await?;
    if start == Start::Unchecked && ![0, exec::BROKEN_PIPE].contains(&status) {
        note(&format!(
            "The command has failed. {name} has no health check, so if it was not ready yet, let the command wait for it."
        ));
    }
    Ok(status)
}
