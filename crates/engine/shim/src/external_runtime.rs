//! Creates a container, or runs a command in it, with an external OCI runtime such as runc or crun.

use std::path::Path;
use std::process::{Command, ExitStatus, Stdio};
use std::{fs, io};

use super::bundle::{EXEC_DIRECTORY, ExecCommand, ShimConfig};
use super::failure::{Failure, internal};
use super::streams::{CONSOLE_SOCKET, Launched, Output, Pipes, Streams};

/// The directory in the bundle where the runtime keeps its own state.
const STATE_DIR: &str = "state";

/// Creates and starts the container in the current directory with an OCI runtime's command line.
pub(super) fn run(runtime: &Path, config: &ShimConfig) -> Result<Launched, Failure> {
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
pub(super) fn exec(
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
