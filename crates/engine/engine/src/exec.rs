//! `docker exec`: further processes in running containers.
//!
//! An exec is created first, and started once. Its process has a shim of its own (`shim::exec`), so that it continues while
//! the daemon restarts; the next daemon finds it by its directory in the container's bundle.

mod exec_instance;
mod exec_request;

use std::collections::HashMap;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bollard_stubs::models::{ExecConfig, ExecInspectResponse, ProcessConfig};
use futures::future::BoxFuture;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use oci_spec::runtime::Spec;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use swarm_base::ErrorClass;
use swarm_base::error::{Error, Result, io as io_error};
use swarm_events::EventBus;
use swarm_files::root::Root;
use swarm_oci::spec::capabilities::CapabilitySet;
use swarm_oci::spec::user::ProcessUser;
use swarm_oci::spec::{capabilities, process, user};
use swarm_shim::{
    CONFIG_FILE, EXEC_DIRECTORY, EXEC_FILE, ExecCommand, ExitRecord, LaunchReply, ShimConfig,
    ShimRequest,
};
use tokio::net::unix::OwnedWriteHalf;

use self::exec_instance::{Exec, ExecState};
use crate::bundle;
use crate::container::attach::{Output, connect};
use crate::container::attacher::AttachOptions;
use crate::container::record::{Record, Status};
use crate::container::{Container, Containers};
use crate::container_id::ContainerId;
use crate::machine::Machine;
use crate::shim_client::{ShimClient, ShimEnd};
use crate::volume_leases::VolumeLeases;

/// The file in an exec's directory that holds its [`ExecConfig`], for the next daemon.
const REQUEST_FILE: &str = "request.json";
/// How long an ended exec can still be inspected, as in moby.
const ENDED_KEPT: Duration = Duration::from_secs(5 * 60);
/// How long a resize waits for the process, as in moby. Clients get the response to their start before it runs.
const START_WAIT: Duration = Duration::from_secs(10);
/// The exit code of a process that could not be started.
const NOT_STARTED: i32 = 126;
/// The exit code of a process that was lost with its shim.
const LOST: i32 = 255;

/// The streams of a started exec.
pub struct ExecStreams {
    /// What the process writes.
    pub output: Output,
    /// Its standard input.
    pub input: OwnedWriteHalf,
    /// Resolves when the exec's exit code is known, which is soon after the output has ended.
    pub end: BoxFuture<'static, ()>,
}

impl Exec {
    /// The event of a step, with the command as Docker shows it.
    fn publish(&self, events: &EventBus, container: &Container, action: &str, exit: Option<i32>) {
        let command = self.config.cmd.as_deref().unwrap_or_default().join(" ");
        let action =
            if exit.is_some() { action.to_owned() } else { format!("{action}: {command}") };
        let mut attributes = vec![("execID", self.id.clone())];
        attributes.extend(exit.map(|code| ("exitCode", code.to_string())));
        container.publish(events, &action, &attributes);
    }

    fn directory(&self, container: &Container) -> PathBuf {
        container.bundle.join(EXEC_DIRECTORY).join(&self.id)
    }
}

/// The execs of all containers. Clones share them.
#[derive(Clone)]
pub struct Execs {
    machine: Arc<Machine>,
    containers: Containers,
    leases: Arc<VolumeLeases>,
    events: EventBus,
    by_id: Arc<Mutex<HashMap<String, Arc<Exec>>>>,
}

impl Execs {
    pub(crate) fn new(
        machine: Arc<Machine>,
        containers: Containers,
        leases: Arc<VolumeLeases>,
        events: EventBus,
    ) -> Self {
        Self { machine, containers, leases, events, by_id: Default::default() }
    }

    /// Prepares a process in a running container, and returns its ID.
    pub fn create(&self, reference: &str, config: ExecConfig) -> Result<String> {
        exec_request::check(&config)?;
        let container = self.containers.get(reference)?;
        require_unpaused(&container, container.stays_paused(), reference)?;
        self.leases.require(&container)?;
        if config.user.as_deref().is_some_and(|user| !user.is_empty()) {
            resolve_user(&container, &container.record(), &config)?;
        }
        let exec = Exec::new(ContainerId::random().to_string(), container.id.clone(), config);
        exec.publish(&self.events, &container, "exec_create", None);
        let id = exec.id.clone();
        self.with_execs(|execs| {
            execs.retain(|_, exec| match *exec.state.borrow() {
                ExecState::Ended { at, .. } => at.elapsed() < ENDED_KEPT,
                _ => true,
            });
            execs.insert(id.clone(), Arc::new(exec));
        });
        Ok(id)
    }

    /// Fails if the exec's container admits no process now. The exec can still be started later.
    pub async fn check(&self, id: &str) -> Result<()> {
        self.admitting_container(&*self.exec(id)?).await.map(drop)
    }

    async fn admitting_container(&self, exec: &Exec) -> Result<Arc<Container>> {
        let container = self.containers.get(exec.container.as_str())?;
        let is_paused = container.is_paused_after_copy().await;
        require_unpaused(&container, is_paused, container.id.as_str())?;
        self.leases.require(&container)?;
        Ok(container)
    }

    /// Starts an exec. `size` is the rows and columns of its terminal. A detached one has no streams.
    ///
    /// An exec that fails to start gets an exit code, because Docker's client takes a missing one for a success.
    #[swarm_base::boxed]
    pub async fn start(
        &self,
        id: &str,
        size: Option<(u16, u16)>,
        detach: bool,
    ) -> Result<Option<ExecStreams>> {
        let exec = self.exec(id)?;
        let admitted = self.admitting_container(&exec).await;
        let mut refusal = None;
        exec.state.send_if_modified(|state| {
            refusal = match state {
                ExecState::Created => None,
                ExecState::Running { .. } => Some("is already running"),
                ExecState::Ended { .. } => Some("has already run"),
            };
            if refusal.is_none() {
                *state = ExecState::Running { pid: 0 };
            }
            refusal.is_none()
        });
        if let Some(refusal) = refusal {
            return Err(Error::conflict(format!("Error: Exec command {id} {refusal}")));
        }
        let container = admitted.inspect_err(|_| exec.end(NOT_STARTED))?;
        exec.publish(&self.events, &container, "exec_start", None);
        let directory = exec.directory(&container);
        let main_pid = container.read(|record| record.state.pid);
        let started = self.launch_exec(&exec, &container, &directory, size, detach).await;
        started.map_err(|failure| {
            // Any step fails if the container ends meanwhile, and the record shows that only after the clean-up.
            let (error, exit_code) =
                if has_ended(main_pid) { (not_running(&container), NOT_STARTED) } else { failure };
            let _ = fs::remove_dir_all(&directory);
            exec.end(exit_code);
            error
        })
    }

    async fn launch_exec(
        &self,
        exec: &Arc<Exec>,
        container: &Arc<Container>,
        directory: &Path,
        size: Option<(u16, u16)>,
        detach: bool,
    ) -> std::result::Result<Option<ExecStreams>, (Error, i32)> {
        let system = |error| (error, NOT_STARTED);
        let working_dir = exec.config.working_dir.as_deref().unwrap_or_default();
        if !working_dir.is_empty() && !working_dir.starts_with('/') {
            return Err((launch_error("Cwd must be an absolute path", NOT_STARTED), NOT_STARTED));
        }
        write_directory(exec, container, directory, size, detach).map_err(system)?;
        let reply = self.machine.launch_shim(ShimRequest::Exec(directory.to_owned()));
        let pid = match reply.await.map_err(system)? {
            LaunchReply { pid: Some(pid), .. } => pid,
            LaunchReply { error, exit_code, .. } => {
                return Err((launch_error(&error.unwrap_or_default(), exit_code), exit_code));
            }
        };
        let (client, end) = ShimClient::connect(directory).await.ok().unzip();
        // There is none if the process has ended already.
        exec.set_shim(client);
        exec.state.send_replace(ExecState::Running { pid });
        let streams = if detach {
            None
        } else {
            let wanted = |stream: Option<bool>| stream.unwrap_or(false);
            let options = AttachOptions {
                stdin: wanted(exec.config.attach_stdin),
                stdout: wanted(exec.config.attach_stdout),
                stderr: wanted(exec.config.attach_stderr),
            };
            let connection = connect(directory, options).await;
            Some(connection.map_err(|e| system(io_error("attaching to the process")(e)))?)
        };
        let mut ended = exec.state.subscribe();
        let execs = self.clone();
        let exec = exec.clone();
        let container = container.clone();
        tokio::spawn(async move { execs.watch_exec(&exec, &container, end).await });
        Ok(streams.map(|connection| {
            let (output, input) = Output::split(connection);
            let end = Box::pin(async move {
                // The sender lives as long as the exec.
                let _ = ended.wait_for(|state| matches!(state, ExecState::Ended { .. })).await;
            });
            ExecStreams { output, input, end }
        }))
    }

    /// Waits until the process has ended, and records its exit code.
    async fn watch_exec(&self, exec: &Exec, container: &Container, end: Option<ShimEnd>) {
        let directory = exec.directory(container);
        let record = match end {
            Some(end) => end.wait().await,
            None => None,
        };
        let record = record.or_else(|| read_json::<ExitRecord>(&directory.join("exit.json")).ok());
        if record.is_none() {
            kill_orphan(exec);
        }
        let exit_code = record.map_or(LOST, |record| record.exit_code);
        exec.end(exit_code);
        exec.publish(&self.events, container, "exec_die", Some(exit_code));
        let _ = fs::remove_dir_all(&directory);
    }

    /// Finds the execs of a container that a former daemon started.
    pub(crate) async fn adopt(&self, container: &Arc<Container>) {
        let entries = fs::read_dir(container.bundle.join(EXEC_DIRECTORY));
        for entry in entries.into_iter().flatten().flatten() {
            let directory = entry.path();
            let (Ok(id), Ok(config)) =
                (entry.file_name().into_string(), read_json(&directory.join(REQUEST_FILE)))
            else {
                let _ = fs::remove_dir_all(&directory);
                continue;
            };
            let (client, end) = ShimClient::connect(&directory).await.ok().unzip();
            let exec = Arc::new(Exec::new(id, container.id.clone(), config));
            exec.state.send_replace(ExecState::Running { pid: 0 });
            exec.set_shim(client.clone());
            self.with_execs(|execs| execs.insert(exec.id.clone(), exec.clone()));
            let execs = self.clone();
            let container = container.clone();
            let watched = exec.clone();
            tokio::spawn(async move { execs.watch_exec(&watched, &container, end).await });
            if let Some(client) = client
                && let Ok(pid) = client.status().await
            {
                exec.state.send_if_modified(|state| {
                    let is_running = matches!(state, ExecState::Running { .. });
                    if is_running {
                        *state = ExecState::Running { pid };
                    }
                    is_running
                });
            }
        }
    }

    /// Sets the size of an exec's terminal.
    #[swarm_base::boxed]
    pub async fn resize(&self, id: &str, rows: u16, columns: u16) -> Result<()> {
        let exec = self.exec(id)?;
        require_running(&*self.containers.get(exec.container.as_str())?)?;
        let mut state = exec.state.subscribe();
        let started = state
            .wait_for(|state| !matches!(state, ExecState::Created | ExecState::Running { pid: 0 }));
        let _ = tokio::time::timeout(START_WAIT, started).await;
        let running = || Error::conflict(format!("exec {id} is not running"));
        let resized = exec.shim().ok_or_else(running)?.resize(rows, columns).await;
        resized.map_err(io_error("resizing the terminal"))
    }

    /// Everything about an exec.
    pub fn inspect(&self, id: &str) -> Result<ExecInspectResponse> {
        let exec = self.exec(id)?;
        let config = &exec.config;
        let (running, exit_code, pid) = match *exec.state.borrow() {
            ExecState::Created => (false, None, 0),
            ExecState::Running { pid } => (true, None, pid),
            ExecState::Ended { exit_code, .. } => (false, Some(exit_code), 0),
        };
        let command = config.cmd.as_deref().unwrap_or_default();
        Ok(ExecInspectResponse {
            can_remove: Some(exit_code.is_some()),
            detach_keys: Some(config.detach_keys.clone().unwrap_or_default()),
            id: Some(exec.id.clone()),
            running: Some(running),
            exit_code: exit_code.map(i64::from),
            process_config: Some(ProcessConfig {
                privileged: Some(config.privileged.unwrap_or(false)),
                user: config.user.clone().filter(|user| !user.is_empty()),
                tty: Some(config.tty.unwrap_or(false)),
                entrypoint: command.first().cloned(),
                arguments: Some(command.iter().skip(1).cloned().collect()),
            }),
            open_stdin: Some(config.attach_stdin.unwrap_or(false)),
            open_stderr: Some(config.attach_stderr.unwrap_or(false)),
            open_stdout: Some(config.attach_stdout.unwrap_or(false)),
            container_id: Some(exec.container.to_string()),
            pid: Some(i64::from(pid)),
        })
    }

    /// The execs of a container that have not ended; `None` if there are none.
    pub(crate) fn ids_of(&self, container: &ContainerId) -> Option<Vec<String>> {
        let is_live = |exec: &&Arc<Exec>| {
            exec.container == *container && !matches!(*exec.state.borrow(), ExecState::Ended { .. })
        };
        let ids: Vec<String> = self.with_execs(|execs| {
            execs.values().filter(is_live).map(|exec| exec.id.clone()).collect()
        });
        (!ids.is_empty()).then_some(ids)
    }

    /// Forgets the execs of a container that is removed.
    pub(crate) fn forget(&self, container: &ContainerId) {
        self.with_execs(|execs| execs.retain(|_, exec| exec.container != *container));
    }

    fn exec(&self, id: &str) -> Result<Arc<Exec>> {
        let found = self.with_execs(|execs| execs.get(id).cloned());
        found.ok_or_else(|| Error::not_found(format!("No such exec instance: {id}")))
    }

    fn with_execs<T>(&self, work: impl FnOnce(&mut HashMap<String, Arc<Exec>>) -> T) -> T {
        work(&mut self.by_id.lock())
    }
}

/// Kills the process of an exec that has lost its shim, since the exec is about to be reported as ended.
fn kill_orphan(exec: &Exec) {
    let ExecState::Running { pid: pid @ 1.. } = *exec.state.borrow() else { return };
    if swarm_shim::check_pid(pid, exec.container.as_str()).is_ok() {
        tracing::warn!(container.id = %exec.container, exec.id = exec.id, "the exec's shim was lost");
        // The process may have ended in the meantime.
        let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
    }
}

fn require_unpaused(container: &Container, is_paused: bool, name: &str) -> Result<()> {
    if is_paused {
        return Err(Error::conflict(format!(
            "Container {name} is paused, unpause the container before exec"
        )));
    }
    require_running(container)
}

pub(crate) fn require_running(container: &Container) -> Result<()> {
    match container.read(|record| record.state.status) {
        Status::Running => Ok(()),
        Status::Restarting => Err(Error::conflict(format!(
            "Container {} is restarting, wait until the container is running",
            container.id
        ))),
        _ => Err(not_running(container)),
    }
}

fn not_running(container: &Container) -> Error {
    Error::conflict(format!("Container {} is not running", container.id))
}

/// Whether a process has left its namespaces, which happens before it is reaped.
fn has_ended(pid: i32) -> bool {
    fs::read_link(format!("/proc/{pid}/ns/mnt"))
        .is_err_and(|error| error.kind() == ErrorKind::NotFound)
}

/// Looks up the user of an exec in the container's files.
fn resolve_user(
    container: &Container,
    record: &Record,
    request: &ExecConfig,
) -> Result<ProcessUser> {
    let wanted = request.user.as_deref().filter(|user| !user.is_empty());
    let root = Root::open(&container.overlay.merged());
    let root = root.map_err(io_error("reading the container's root"))?;
    let text = |path| root.read_text(Path::new(path)).map_err(io_error(path));
    user::resolve(
        wanted.or(record.config.user.as_deref()).unwrap_or_default(),
        record.host.group_add.as_deref().unwrap_or_default(),
        &text("/etc/passwd")?,
        &text("/etc/group")?,
    )
}

/// Writes what the shim needs to start the process.
fn write_directory(
    exec: &Exec,
    container: &Container,
    directory: &Path,
    size: Option<(u16, u16)>,
    detach: bool,
) -> Result<()> {
    let record = container.record();
    let request = &exec.config;
    let spec: Spec = read_json(&container.bundle.join("config.json"))?;
    let shim: ShimConfig = read_json(&container.bundle.join(CONFIG_FILE))?;
    let mut process = spec.process().clone().unwrap_or_default();
    let tty = request.tty.unwrap_or(false);
    let size = size.or_else(|| process::terminal_size(request.console_size.as_deref()));
    let size = size.filter(|_| tty);
    let user = resolve_user(container, &record, request)?;
    let mut config = record.config.clone();
    config.env.get_or_insert_default().splice(..0, record.sandbox.link_env.clone());
    config.tty = Some(tty);
    config.env.get_or_insert_default().extend(request.env.iter().flatten().cloned());
    let working_dir = request.working_dir.clone().filter(|path| !path.is_empty());
    let working_dir = match working_dir {
        Some(path) => PathBuf::from(path),
        None => shim.working_dir.clone().unwrap_or_else(|| process.cwd().clone()),
    };
    let kept = match request.privileged.unwrap_or(false) {
        true => capabilities::effective(true, &[], &[])?,
        // The process of such a container has none, and root must not get what its own user can't.
        false if process.no_new_privileges() == Some(true) && process.user().uid() != 0 => {
            CapabilitySet(0)
        }
        false => CapabilitySet(shim.capabilities),
    };
    process
        .set_terminal(Some(tty))
        .set_console_size(process::console_size(size)?)
        .set_args(request.cmd.clone())
        .set_env(Some(process::environment(&config, &user.home)))
        .set_user(process::user(&user)?)
        .set_cwd(working_dir.clone());
    if shim.runtime.is_some() {
        process.set_capabilities(Some(process::capability_sets(kept)?));
    }
    let pid = record.state.pid;
    let command = ExecCommand { version: 1, pid, process, size };
    let shim = ShimConfig {
        log_path: None,
        log_forwarding: None,
        exit_path: directory.join("exit.json"),
        oom_path: None,
        capabilities: kept.0,
        init: false,
        tty,
        open_stdin: !detach && request.attach_stdin.unwrap_or(false),
        stdin_once: true,
        attachers: u32::from(!detach),
        working_dir: Some(working_dir),
        stop: None,
        loopback: false,
        ..shim
    };
    fs::create_dir_all(directory).map_err(io_error(directory.display()))?;
    bundle::write_json(&directory.join(REQUEST_FILE), request)?;
    bundle::write_json(&directory.join(CONFIG_FILE), &shim)?;
    bundle::write_json(&directory.join(EXEC_FILE), &command)
}

fn read_json<T: DeserializeOwned>(path: &Path) -> Result<T> {
    let text = fs::read(path).map_err(io_error(path.display()))?;
    let damaged = |e| Error::system(format!("{}: {e}", path.display())).with_source(e);
    serde_json::from_slice(&text).map_err(damaged)
}

/// The runtime's error in Docker's words.
fn launch_error(message: &str, exit_code: i32) -> Error {
    let class = match exit_code {
        126 | 127 => ErrorClass::InvalidParameter,
        _ => ErrorClass::System,
    };
    // These are runc's words, so a message from runc has them already.
    let cause = message.trim_prefix("exec failed: ");
    let cause = cause.trim_prefix("unable to start container process: ");
    let message = format!(
        "OCI runtime exec failed: exec failed: unable to start container process: {cause}: unknown"
    );
    Error::new(class, message)
}
