//! `swarm run`: runs a command as a job that is like a service. `swarm_task_rules::one_off` has the protocol.

mod data;
mod job;
mod words;

use std::io;
use std::time::Duration;

use serde_json::Value;
use swarm_client::objects::{ServiceId, Task, TaskState};
use swarm_client::{Client, Endpoint};
use swarm_task_rules::one_off::Mode;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use self::job::Order;
use crate::exec::BROKEN_PIPE;
use crate::process::{ProcessFlags, Wiring, exit_status};
use crate::stack::Member;
use crate::streams::WITH_MARKS;
use crate::{Error, Manager, Target, say, streams, terminal, warn};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// While the command runs, the end of its output tells sooner that it has ended.
const RUNNING_POLL_INTERVAL: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// How long the job may lack a node.
const PENDING_MAX: Duration = Duration::from_secs(15);
/// A task that has not been reported as ended so long after the end of its output has only lost its connection.
const REPORT_MAX: Duration = Duration::from_secs(5);
/// The leader removes the job if the client can't.
const REMOVAL_MAX: Duration = Duration::from_secs(5);

/// The flags of `swarm run`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Exit status: that of the command.")]
pub struct Flags {
    /// Service, and optionally a command with arguments; flags of swarm come before the service
    #[arg(value_names = ["SERVICE", "COMMAND"], required = true, num_args = 1.., trailing_var_arg = true)]
    words: Vec<String>,
    #[command(flatten)]
    process: ProcessFlags,
    /// Replace the image's entrypoint; an empty one runs the command directly
    #[arg(long, value_name = "COMMAND")]
    entrypoint: Option<String>,
    /// Remove the job after its end, also with --detach; without --detach that always happens
    #[arg(long)]
    rm: bool,
    /// Run the service's own command although a task of it writes to the same data
    #[arg(long)]
    force: bool,
    /// The command starts no other service. It accepts these flags of Compose for habit's sake.
    #[arg(long = "no-deps", hide = true)]
    _no_deps: bool,
    #[arg(long = "remove-orphans", alias = "quiet-pull", hide = true)]
    _remove_orphans: bool,
    #[command(flatten)]
    pub(crate) target: Target,
}

pub(crate) async fn run(manager: &mut Manager, flags: &Flags) -> Result<u8, Error> {
    let (key, command) = crate::process::split(&flags.words);
    let stack = manager.read_stack().await?;
    let member = stack.find(key)?;
    let order = order(manager, member, command, flags).await?;
    let spec = job::specification(&stack.name, member, &order);
    let interruption = terminal::interruption()?;
    let created = manager.post("/services/create", Some(&spec)).await?;
    let id = ServiceId(created["ID"].as_str().unwrap_or_default().to_owned());
    manager.become_patient();
    let attended = async {
        let task = await_container(manager, &id).await?;
        if order.mode == Mode::Attached {
            return attach(manager, &id, task, order.wiring).await.map(Some);
        }
        Ok(None)
    };
    let outcome = tokio::select! {
        status = interruption => Ok(Some(status)),
        outcome = attended => outcome,
    };
    let Some(outcome) = outcome.transpose() else {
        say(spec["Name"].as_str().unwrap_or_default());
        return Ok(0);
    };
    // Ctrl-C has also ended the `ssh` of the earlier connection.
    let mut remover = manager.another();
    let _ = tokio::time::timeout(REMOVAL_MAX, remover.delete(&format!("/services/{}", id.0))).await;
    outcome
}

/// Finds the service's data, and refuses a second writer.
async fn order(
    manager: &mut Manager,
    member: &Member,
    command: &[String],
    flags: &Flags,
) -> Result<Order, Error> {
    let tasks = manager.tasks(&[member]).await?;
    let live = member.live_task(&tasks, flags.process.index);
    let entrypoint = flags.entrypoint.as_deref().map(words::split).transpose()?;
    if let Some(task) = live.filter(|_| !flags.force && data::writes(member)) {
        // Only the container knows the image's command.
        let path = format!("/containers/{}/json", task.status.container.id.0);
        let container: Value = manager.get(&path).await.unwrap_or_default();
        let [own_entrypoint, own]: [Vec<String>; 2] = ["Entrypoint", "Cmd"].map(|key| {
            serde_json::from_value(container["Config"][key].clone()).unwrap_or_default()
        });
        let line = Vec::from_iter(entrypoint.iter().flatten().chain(command).cloned());
        let is_direct = entrypoint.is_none() && data::starts_again(command, &own);
        if is_direct || data::wraps_start(&line, &own_entrypoint, &own) {
            return Err(Error::SecondWriter(member.key.clone()));
        }
    }
    let place = match live {
        Some(task) => data::beside(member, task),
        None => {
            let known = (&manager.observations().await?, manager.nodes().await?.len());
            data::search(member, flags.process.index, &tasks, known)?
        }
    };
    if entrypoint.as_ref().is_some_and(Vec::is_empty) && command.is_empty() {
        return Err(Error::Entrypoint("an empty one needs a command"));
    }
    Ok(Order {
        id: swarm_proto::id::new_id(),
        mode: match (flags.process.detach, flags.rm) {
            (false, _) => Mode::Attached,
            (true, true) => Mode::Detached,
            (true, false) => Mode::Kept,
        },
        place,
        entrypoint,
        command: command.to_vec(),
        variables: flags.process.variables(),
        user: flags.process.user.clone(),
        directory: flags.process.workdir.clone(),
        wiring: flags.process.wiring(),
    })
}

/// Waits until the job's task has a container.
pub(crate) async fn await_container(manager: &mut Manager, job: &ServiceId) -> Result<Task, Error> {
    let start = Instant::now();
    loop {
        let task = manager.tasks_of(job).await?.pop().unwrap_or_default();
        if task.status.state >= TaskState::Starting && !task.status.container.id.0.is_empty() {
            return Ok(task);
        }
        if !task.is_wanted()
            || (task.status.state <= TaskState::Pending && start.elapsed() > PENDING_MAX)
        {
            return Err(unfinished(&task));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Connects the user to the task, which then starts. Returns its exit status.
pub(crate) async fn attach(
    manager: &mut Manager,
    job: &ServiceId,
    task: Task,
    wiring: Wiring,
) -> Result<u8, Error> {
    if task.status.state > TaskState::Starting {
        warn(
            "the task has not waited for this command, so output may be missing; upgrade its node",
        );
    }
    let container = format!("/containers/{}", task.status.container.id.0);
    let stdin = wiring.has_input;
    let path = format!("{container}/attach?stream=1&stdout=1&stderr=1&stdin={stdin}&{WITH_MARKS}");
    let mut client = Client::connect(&manager.endpoint).await?;
    let stream = client.hijack(&path, &Value::Null).await?;
    let (endpoint, resizer) = (manager.endpoint.clone(), manager.another());
    let [has_ended, is_silent] = [(); 2].map(|()| CancellationToken::new());
    let output = async {
        let copied = streams::connect(stream, wiring, (resizer, &container), &has_ended).await;
        is_silent.cancel();
        copied.map_err(Error::from)
    };
    let end = async {
        let task = await_end(manager, job, &is_silent).await;
        has_ended.cancel();
        task
    };
    let ended = tokio::select! {
        ended = async { tokio::try_join!(output, end) } => ended,
        never = attend(&endpoint, &container) => match never {},
    };
    match ended {
        Ok((delivery, task)) => delivery.confirm(outcome(&task)?),
        Err(Error::Io(error)) if error.kind() == io::ErrorKind::BrokenPipe => Ok(BROKEN_PIPE),
        Err(error) => Err(error),
    }
}

/// Shows the task's node that the client is there, also after a lost connection.
pub(crate) async fn attend(endpoint: &Endpoint, container: &str) -> ! {
    let path = format!("{container}/wait?condition=next-exit");
    loop {
        if let Ok(client) = Client::connect(endpoint).await {
            let _ = client.post_bytes(&path, None, bytes::Bytes::new()).await;
        }
        sleep(RETRY_DELAY).await;
    }
}

async fn await_end(
    manager: &mut Manager,
    job: &ServiceId,
    is_silent: &CancellationToken,
) -> Result<Task, Error> {
    let mut silence: Option<Instant> = None;
    let mut has_warned = false;
    loop {
        let task = manager.tasks_of(job).await?.pop();
        let task = task.ok_or_else(|| Error::Unfinished("its job was removed".to_owned()))?;
        if !task.is_wanted() {
            // The exit status alone would let a script take a part of the output for the whole.
            return if has_warned && task.status.state == TaskState::Complete {
                Err(Error::OutputLost)
            } else {
                Ok(task)
            };
        }
        if !is_silent.is_cancelled() {
            is_silent.run_until_cancelled(sleep(RUNNING_POLL_INTERVAL)).await;
            continue;
        }
        if silence.get_or_insert_with(Instant::now).elapsed() > REPORT_MAX && !has_warned {
            warn("the connection to the command's output has ended; waiting for its exit status");
            has_warned = true;
        }
        sleep(if has_warned { RUNNING_POLL_INTERVAL } else { POLL_INTERVAL }).await;
    }
}

fn outcome(task: &Task) -> Result<u8, Error> {
    let code = task.status.container.exit_code;
    match task.status.state {
        TaskState::Complete => Ok(0),
        TaskState::Failed if code != 0 => {
            if task.status.reason.as_ref().is_none_or(|reason| reason.kind != "exited") {
                swarm_base::terminal::error(unfinished(task));
            }
            Ok(exit_status(code.into()))
        }
        _ => Err(unfinished(task)),
    }
}

fn unfinished(task: &Task) -> Error {
    Error::Unfinished(match task.status.err.as_str() {
        "" if task.is_wanted() => "it has got no node".to_owned(),
        "" => "its task was stopped, or its node was lost".to_owned(),
        error => error.to_owned(),
    })
}
