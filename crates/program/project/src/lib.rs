//! `swarm ps`, `logs`, `exec`, `run`, `restart` and `down`: Compose's commands for a project that is deployed as a stack.
//!
//! | modules | what they do |
//! |---|---|
//! | `ps`, `logs`, `exec`, `run`, `restart`, `down` | are the commands, each with its flags. Their submodules are pure. |
//! | [`trial`] | runs the container of `swarm volume try`, which is a one-off like that of `run` |
//! | `manager` | sends the requests about one stack |
//! | `stack`, `order` | pure: find services and tasks by Compose's names, and sort services by their dependencies |
//! | `process`, `streams`, `terminal` | have what `exec` and `run` share: flags, standard streams, and the user's terminal |
//!
//! The commands only use the API, so a user's role limits them as it limits `docker`. Compose gives them the project's
//! name and nothing else: they act on what is deployed, whatever the file says by now.

mod down;
mod error;
mod exec;
mod logs;
mod manager;
mod order;
mod process;
mod ps;
mod restart;
mod run;
mod stack;
mod streams;
mod terminal;
#[cfg(test)]
mod testing;
pub mod trial;

use std::io::Write as _;
use std::process::ExitCode;

use swarm_base::log::shown;
use swarm_client::EndpointFlags;
use swarm_deploy::history::{ProjectFlags, stack_name};

pub use error::Error;
pub use logs::{Line, ServiceLog, Window, last_lines, tail as parse_tail, time as parse_time};
pub use manager::Manager;
pub use terminal::interruption;

const LINE_CHARS_MAX: usize = 1000;

/// The commands.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// List the tasks of a deployed project, on all nodes
    Ps(ps::Flags),
    /// Show what the services of a deployed project print
    Logs(logs::Flags),
    /// Run a command in a running task of a service
    Exec(exec::Flags),
    /// Run a command in a new container with a service's image, variables, secrets, networks and data
    Run(run::Flags),
    /// Replace the tasks of services, and wait until they serve again
    Restart(restart::Flags),
    /// Remove a project's services and networks, and keep its data
    Down(down::Flags),
}

/// The flags that name a stack and its swarm.
#[derive(Debug, clap::Args)]
struct Target {
    #[command(flatten)]
    project: ProjectFlags,
    #[command(flatten)]
    daemon: EndpointFlags,
}

/// Carries a command out, and returns its exit status.
pub fn run(command: &Command) -> Result<ExitCode, Error> {
    let target = match command {
        Command::Ps(flags) => &flags.target,
        Command::Logs(flags) => &flags.target,
        Command::Exec(flags) => &flags.target,
        Command::Run(flags) => &flags.target,
        Command::Restart(flags) => &flags.target,
        Command::Down(flags) => &flags.target,
    };
    let name = stack_name(&target.project).map_err(|error| Error::Project(format!("{error:#}")))?;
    // Compose's `run` takes `-p` for a port.
    if name.contains(':') {
        return Err(Error::PortAsProject(name));
    }
    let shared = target.daemon.endpoint()?.share()?;
    let manager = &mut Manager::new(shared.endpoint(), name);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let status = runtime.block_on(async {
        match command {
            Command::Ps(flags) => ps::list(manager, flags).await.map(|()| 0),
            Command::Logs(flags) => logs::show(manager, flags).await,
            Command::Exec(flags) => exec::enter(manager, flags).await,
            Command::Run(flags) => run::run(manager, flags).await,
            Command::Restart(flags) => restart::restart(manager, flags).await.map(|()| 0),
            Command::Down(flags) => down::remove(manager, flags).await.map(|()| 0),
        }
    });
    // A write to a pipe that nobody reads must not keep the process alive.
    runtime.shutdown_background();
    status.map(ExitCode::from)
}

/// Containers choose parts of the text, which must not control the terminal.
fn say(line: &str) {
    swarm_base::terminal::line(&shown(line, LINE_CHARS_MAX));
}

/// Prints a line to standard error, for a command whose standard output is data.
pub fn note(line: &str) {
    let _ = writeln!(std::io::stderr(), "{}", shown(line, LINE_CHARS_MAX));
}

fn warn(line: &str) {
    swarm_base::terminal::warning(shown(line, LINE_CHARS_MAX));
}
