//! `swarm exec`: runs a command in a task, on whichever node that is.

use std::io;
use std::time::Duration;

use serde_json::{Value, json};
use swarm_client::Client;
use tokio_util::sync::CancellationToken;

use crate::process::{ProcessFlags, Wiring, exit_status};
use crate::streams::WITH_MARKS;
use crate::{Error, Manager, Target, streams, terminal};

/// Docker Engine records the exit code a moment after the output has ended.
const EXIT_RETRY_DELAY: Duration = Duration::from_millis(50);
const EXIT_ATTEMPTS_MAX: u32 = 40;
/// What a shell reports for a program that SIGPIPE has ended.
pub(crate) const BROKEN_PIPE: u8 = 141;

/// The flags of `swarm exec`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Exit status: that of the command.")]
pub struct Flags {
    /// Service, command and arguments; flags of swarm come before the service
    #[arg(value_names = ["SERVICE", "COMMAND"], required = true, num_args = 2.., trailing_var_arg = true)]
    words: Vec<String>,
    #[command(flatten)]
    process: ProcessFlags,
    /// Give the command all capabilities
    #[arg(long)]
    privileged: bool,
    #[command(flatten)]
    pub(crate) target: Target,
}

pub(crate) async fn enter(manager: &mut Manager, flags: &Flags) -> Result<u8, Error> {
    let (key, command) = crate::process::split(&flags.words);
    let stack = manager.read_stack().await?;
    let member = stack.find(key)?;
    let tasks = manager.tasks(&[member]).await?;
    let index = flags.process.index;
    let task = member.live_task(&tasks, index).ok_or_else(|| match index {
        Some(index) => Error::NoReplica(member.key.clone(), index),
        None => Error::NotRunning(member.key.clone()),
    })?;
    let wiring = flags.process.wiring();
    let path = format!("/containers/{}/exec", task.status.container.id.0);
    let created = manager.post(&path, Some(&config(flags, command, wiring))).await?;
    let exec = format!("/exec/{}", created["Id"].as_str().unwrap_or_default());

    if flags.process.detach {
        let start = json!({"Detach": true, "Tty": wiring.has_terminal});
        return manager.post(&format!("{exec}/start"), Some(&start)).await.map(|_| 0);
    }
    attach(manager, &exec, wiring).await
}

/// Starts the exec with the path `exec`, connects the user to it, and returns its exit status.
pub(crate) async fn attach(manager: &mut Manager, exec: &str, wiring: Wiring) -> Result<u8, Error> {
    let start = json!({"Detach": false, "Tty": wiring.has_terminal});
    let mut client = Client::connect(&manager.endpoint).await?;
    let stream = client.hijack(&format!("{exec}/start?{WITH_MARKS}"), &start).await?;
    let never = CancellationToken::new();
    let interruption = terminal::interruption()?;
    tokio::select! {
        status = interruption => Ok(status),
        copied = streams::connect(stream, wiring, (manager.another(), exec), &never) => match copied {
            Ok(delivery) => delivery.confirm(exit_code(manager, exec).await?),
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(BROKEN_PIPE),
            Err(error) => Err(error.into()),
        },
    }
}

fn config(flags: &Flags, command: &[String], wiring: Wiring) -> Value {
    let process = &flags.process;
    json!({
        "Cmd": command,
        "Env": process.variables(),
        "User": process.user,
        "WorkingDir": process.workdir,
        "Privileged": flags.privileged,
        "AttachStdin": wiring.has_input,
        "AttachStdout": !process.detach,
        "AttachStderr": !process.detach,
        "Tty": wiring.has_terminal,
        "ConsoleSize": terminal::size().filter(|_| wiring.has_terminal),
    })
}

async fn exit_code(manager: &mut Manager, exec: &str) -> Result<u8, Error> {
    for _ in 0..EXIT_ATTEMPTS_MAX {
        let state: Value = manager.get(&format!("{exec}/json")).await?;
        if let Some(code) = state["ExitCode"].as_i64().filter(|_| state["Running"] != true) {
            return Ok(exit_status(code));
        }
        tokio::time::sleep(EXIT_RETRY_DELAY).await;
    }
    Err(Error::Disconnected)
}
