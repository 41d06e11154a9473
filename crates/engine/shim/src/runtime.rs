//! The two ways to create a container: libcontainer in this process, or an external OCI runtime (runc, crun).

use std::fs;
use std::io;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::process::{Command, ExitStatus, Stdio};

use libcontainer::container::builder::ContainerBuilder;
use libcontainer::oci_spec::runtime::Spec;
use libcontainer::syscall::syscall::SyscallType;

use super::bundle::{EXEC_DIRECTORY, ExecCommand, SECCOMP_FILE, ShimConfig};
use super::cgroup_view::CgroupView;
use super::executor::ContainerExecutor;
use super::failure::{Failure, internal, read_failure};
use super::late_mounts::LateMounts;
use super::mount_stage::{EmptyNamespace, MountStage};
use super::propagation::Propagation;
use super::start_hooks::StartHooks;
use super::streams::{CONSOLE_SOCKET, Launched, Output, Pipes, Streams, pipe};
use super::sys::CommandLine;
use super::{device_filter, home, trace};

/// The directory in the bundle where the runtime keeps its own state.
const STATE_DIR: &str = "state";

/// Creates and starts the container in the current directory with libcontainer.
pub(super) fn libcontainer(
    config: &ShimConfig,
    empty: Option<EmptyNamespace>,
) -> Result<Launched, Failure> {
    let _collection = trace::Collection::start().map_err(|e| internal("trace", e))?;
    let streams = Streams::open(config)?;
    let (failure_read, failure_write) = pipe()?;
    fs::create_dir_all(STATE_DIR).map_err(|e| internal(STATE_DIR, e))?;

    let spec = Spec::load("config.json").map_err(|e| create_failed(&e))?;
    // Otherwise libcontainer would run the image's name service modules to find a home.
    if !home::is_known(&spec) {
        return Err(internal("config.json", io::Error::other("HOME is not set")));
    }

    let executor = ContainerExecutor {
        capabilities: config.capabilities,
        filters: read_filters().map_err(|e| internal(SECCOMP_FILE, e))?,
        init: config.init.then(CommandLine::find).transpose().map_err(|e| internal("init", e))?,
        loopback: config.loopback,
        cgroup_view: CgroupView::of(&spec),
        propagation: Propagation::of(&spec).map_err(|e| internal("mount propagation", e))?,
        late_mounts: LateMounts::open(config)
            .map_err(|e| internal("opening the sources of mounts", e))?,
        mount_label: config.mount_label.clone(),
        start_hooks: StartHooks::of(config),
        working_dir: config.working_dir(&spec),
        failure_pipe: failure_write.as_raw_fd(),
    };

    let bundle = std::env::current_dir().map_err(|e| internal("bundle", e))?;
    let builder = ContainerBuilder::new(config.id.clone(), SyscallType::default())
        .with_executor(executor)
        .with_root_path(bundle.join(STATE_DIR))
        .map_err(|e| create_failed(&e))?;
    let (builder, output) = match streams {
        Streams::Pipes(Pipes { stdin, stdout, stderr }) => {
            let builder = builder.with_stdin(stdin.0).with_stdout(stdout.1).with_stderr(stderr.1);
            (builder, Output::Pipes(stdin.1, stdout.0, stderr.0))
        }
        Streams::Terminal(console) => {
            let path = bundle.join(CONSOLE_SOCKET);
            (builder.with_console_socket(Some(path)), Output::Terminal(console))
        }
    };

    let stage =
        MountStage::enter(empty, &spec, &bundle).map_err(|e| internal("mount namespace", e))?;
    let mut container = builder
        .as_init(&bundle)
        .with_systemd(false)
        .with_detach(true)
        .build()
        .map_err(|e| create_failed(&e))?;
    // `read_failure` reads until the pipe is closed, so this process must not keep the writing end.
    drop(failure_write);
    let pid = container.pid().map(|p| p.as_raw()).ok_or_else(|| Failure {
        exit_code: 128,
        message: "the container has no process".to_owned(),
    })?;

    let on_host =
        stage.map_or(Ok(()), MountStage::leave).map_err(|e| internal("mount namespace", e));
    // libcontainer leaves these limits out. They are applied before the start, so the program never runs without them.
    let limited = on_host
        .and_then(|()| restrict_devices(config, &spec))
        .and_then(|()| limit_block_io(config))
        .and_then(|()| disable_oom_killer(config, &spec));
    if let Err(failure) = limited {
        let _ = container.delete(true);
        return Err(failure);
    }

    container.start().map_err(|e| create_failed(&e))?;
    match read_failure(failure_read) {
        None => output.launched(pid),
        Some(failure) => {
            let _ = container.delete(true);
            Err(failure)
        }
    }
}

/// Enforces the bundle's device rules if libcontainer does not. The container has been created but not started.
fn restrict_devices(config: &ShimConfig, spec: &Spec) -> Result<(), Failure> {
    let Some(cgroup) = &config.device_cgroup else { return Ok(()) };
    let resources = spec.linux().as_ref().and_then(|linux| linux.resources().as_ref());
    let rules = resources.and_then(|resources| resources.devices().as_ref());
    device_filter::apply(cgroup, rules.map_or(&[], Vec::as_slice))
        .map_err(|e| internal("restricting devices", e))
}

fn limit_block_io(config: &ShimConfig) -> Result<(), Failure> {
    let Some(limits) = &config.block_io else { return Ok(()) };
    limits.apply().map_err(|e| internal("limiting block I/O", e))
}

/// Applies `--oom-kill-disable`, which libcontainer ignores. Only cgroups of version 1 have it.
fn disable_oom_killer(config: &ShimConfig, spec: &Spec) -> Result<(), Failure> {
    let resources = spec.linux().as_ref().and_then(|linux| linux.resources().as_ref());
    let memory = resources.and_then(|resources| resources.memory().as_ref());
    let is_wanted = memory.and_then(|memory| memory.disable_oom_killer()) == Some(true);
    let Some(control) = config.oom_path.as_ref().filter(|_| is_wanted) else { return Ok(()) };
    fs::write(control, "1").map_err(|e| internal("disabling the OOM killer", e))
}

/// Creates and starts the container in the current directory with an OCI runtime's command line.
pub(super) fn external(runtime: &Path, config: &ShimConfig) -> Result<Launched, Failure> {
    let streams = Streams::open(config)?;
    let invoke = |arguments: &[&str], streams| invoke(runtime, arguments, streams);

    let mut create = vec!["create", "--bundle", ".", "--pid-file", "init.pid"];
    let none = || [Stdio::null(), Stdio::null(), Stdio::null()];
    let (output, ends) = match streams {
        Streams::Pipes(Pipes { stdin, stdout, stderr }) => (
            Output::Pipes(stdin.1, stdout.0, stderr.0),
            [stdin.0.into(), stdout.1.into(), stderr.1.into()],
        ),
        Streams::Terminal(console) => {
            create.extend(["--console-socket", CONSOLE_SOCKET]);
            (Output::Terminal(console), none())
        }
    };
    create.push(&config.id);
    if !invoke(&create, ends)?.success() {
        return Err(external_failure());
    }

    let pid = fs::read_to_string("init.pid").map_err(|e| internal("init.pid", e))?;
    let pid = pid.trim().parse().map_err(|e| internal("init.pid", io::Error::other(e)))?;

    if !invoke(&["start", &config.id], none())?.success() {
        let _ = invoke(&["delete", "--force", &config.id], none());
        return Err(external_failure());
    }
    output.launched(pid)
}

/// Executes a command in the container with an OCI runtime's command line. The current directory is the command's
/// directory, and becomes the container's bundle.
pub(super) fn external_exec(
    runtime: &Path,
    config: &ShimConfig,
    command: &ExecCommand,
) -> Result<Launched, Failure> {
    let streams = Streams::open(config)?;
    let process =
        serde_json::to_vec(&command.process).map_err(|e| internal("process", e.into()))?;
    fs::write("process.json", process).map_err(|e| internal("process.json", e))?;

    // The path of a socket has at most 107 bytes, so it must be relative to the bundle.
    let directory = std::env::current_dir().map_err(|e| internal("folder", e))?;
    std::env::set_current_dir("../..").map_err(|e| internal("bundle", e))?;
    let directory = Path::new(EXEC_DIRECTORY).join(directory.file_name().unwrap_or_default());
    let file = |name: &str| directory.join(name).to_string_lossy().into_owned();
    let process = file("process.json");
    let pid_file = file("init.pid");
    let console = file(CONSOLE_SOCKET);

    let mut arguments = vec!["exec", "--detach", "--pid-file", &pid_file, "--process", &process];
    let (output, ends) = match streams {
        Streams::Pipes(Pipes { stdin, stdout, stderr }) => (
            Output::Pipes(stdin.1, stdout.0, stderr.0),
            [stdin.0.into(), stdout.1.into(), stderr.1.into()],
        ),
        Streams::Terminal(listener) => {
            arguments.extend(["--console-socket", &console]);
            (Output::Terminal(listener), [Stdio::null(), Stdio::null(), Stdio::null()])
        }
    };
    arguments.push(&config.id);
    if !invoke(runtime, &arguments, ends)?.success() {
        return Err(external_failure());
    }

    let pid = fs::read_to_string(&pid_file).map_err(|e| internal("init.pid", e))?;
    let pid = pid.trim().parse().map_err(|e| internal("init.pid", io::Error::other(e)))?;
    output.launched(pid)
}

fn invoke(runtime: &Path, arguments: &[&str], streams: [Stdio; 3]) -> Result<ExitStatus, Failure> {
    let [stdin, stdout, stderr] = streams;
    Command::new(runtime)
        .args(["--root", STATE_DIR, "--log", "runtime.log"])
        .args(arguments)
        .stdin(stdin)
        .stdout(stdout)
        .stderr(stderr)
        .status()
        .map_err(|e| internal(&runtime.to_string_lossy(), e))
}

/// The command line with which an external runtime executes a command in the container of the current directory and
/// writes its PID to a file.
pub(super) fn exec_arguments(
    runtime: &Path,
    id: &str,
    pid_file: &str,
    command: Vec<String>,
) -> Vec<String> {
    let fixed = ["--root", STATE_DIR, "exec", "--pid-file", pid_file, id].map(str::to_owned);
    let runtime = runtime.to_string_lossy().into_owned();
    [runtime].into_iter().chain(fixed).chain(command).collect()
}

/// The last message of the runtime's log, which is where runc and crun report the cause.
fn external_failure() -> Failure {
    let log = fs::read_to_string("runtime.log").unwrap_or_default();
    let last = log.lines().rev().find(|l| !l.trim().is_empty()).unwrap_or("runtime failed");
    let message = match last.split_once("msg=") {
        Some((_, rest)) => rest.trim_matches('"').replace("\\\"", "\""),
        None => last.to_owned(),
    };
    let exit_code = match &message {
        m if m.contains("not found") || m.contains("no such file") => 127,
        m if m.contains("permission denied") || m.contains("exec format") => 126,
        _ => 128,
    };
    Failure { exit_code, message }
}

/// Reads the bundle's filters: each has a little-endian byte count, followed by that many bytes.
pub(super) fn read_filters() -> io::Result<Vec<Vec<u8>>> {
    let bytes = match fs::read(SECCOMP_FILE) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        other => other?,
    };
    let mut rest = bytes.as_slice();
    let mut filters = Vec::new();
    while let Some((length, tail)) = rest.split_first_chunk::<4>() {
        let length = u32::from_le_bytes(*length) as usize;
        let Some((filter, tail)) = tail.split_at_checked(length) else {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "truncated filter"));
        };
        filters.push(filter.to_vec());
        rest = tail;
    }
    Ok(filters)
}

/// libcontainer's error with its causes, outermost first.
fn create_failed(error: &dyn std::error::Error) -> Failure {
    let mut message = error.to_string();
    let mut cause = error.source();
    while let Some(inner) = cause {
        let text = inner.to_string();
        if !message.contains(&text) {
            message.push_str(": ");
            message.push_str(&text);
        }
        cause = inner.source();
    }
    if let Some(detail) = trace::first_error().filter(|detail| !message.contains(detail)) {
        message.push_str(": ");
        message.push_str(&detail);
    }
    Failure { exit_code: 128, message: trace::without_dumps(&message) }
}
