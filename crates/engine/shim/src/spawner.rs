//! `swarm shim spawner`: forks a shim for each request of its daemon.
//!
//! A process that executes our file must relocate about a megabyte of data, which takes milliseconds and stays its
//! private memory. Forks of one process share those pages. The spawner runs from the protected executable, since
//! containers can reach its forks.
//!
//! Its standard input is a socket that keeps the boundaries of messages. Each message is a [`ShimRequest`], and comes
//! with the pipe for the shim's reply. The spawner ends when the daemon closes the socket. Its shims continue.

use std::ffi::CString;
use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::PathBuf;
use std::process::Stdio;

use serde::{Deserialize, Serialize};

use super::bundle::SHIM_LOG_FILE;
use super::create::EmptyNamespace;
use super::failure::internal;
use super::sys::{self, CommandLine};
use super::{descriptors, exec, launch, process};

/// The room for a shim's command line, which can't grow beyond that of the spawner.
const COMMAND_LINE_BYTES: usize = 512;
/// Holds the longest path, even if JSON escapes all its characters.
const REQUEST_BYTES_MAX: usize = 32 << 10;

/// What a new shim does.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum ShimRequest {
    /// Runs the container of this bundle.
    Run(PathBuf),
    /// Runs the command of this directory in a running container.
    Exec(PathBuf),
}

impl ShimRequest {
    /// The directory with the shim's files.
    pub fn directory(&self) -> &PathBuf {
        let (Self::Run(directory) | Self::Exec(directory)) = self;
        directory
    }
}

/// Starts a spawner that inherits this process's standard input and standard error.
pub(super) fn start(executable: &OwnedFd) -> io::Result<()> {
    let mut command = process::applet_of(executable, "spawner");
    command.arg(" ".repeat(COMMAND_LINE_BYTES));
    command.stdin(Stdio::inherit()).stderr(Stdio::inherit()).spawn().map(drop)
}

/// Runs the applet. Returns in the spawner, and in each shim.
pub(super) fn run() -> io::Result<i32> {
    sys::set_name(c"swarm-spawner");
    let command_line = CommandLine::find()?;
    sys::set_command_line(command_line, &[c"swarm", c"shim", c"spawner"]);
    sys::keep_ended_children(false);
    std::env::set_current_dir("/")?;
    let empty = EmptyNamespace::create()?;
    let mut buffer = vec![0; REQUEST_BYTES_MAX];
    loop {
        let (length, reply) = sys::receive_file(io::stdin(), &mut buffer)?;
        if length == 0 {
            return Ok(0);
        }
        // Without a free descriptor, the kernel has closed the pipe, so the daemon does not wait.
        let Some(reply) = reply else { continue };
        match sys::fork() {
            Ok(Some(_)) => {}
            Ok(None) => {
                let request = serde_json::from_slice(&buffer[..length])?;
                return become_shim(&request, reply, command_line, empty);
            }
            Err(error) => launch::refuse(File::from(reply), internal("fork", error)),
        }
        // The next container's first process gets a copy of this memory.
        buffer[..length].fill(0);
    }
}

fn become_shim(
    request: &ShimRequest,
    reply: OwnedFd,
    line: CommandLine,
    empty: Option<EmptyNamespace>,
) -> io::Result<i32> {
    sys::keep_ended_children(true);
    let directory = request.directory();
    // This replaces the socket: whoever has it can run anything as root.
    nix::unistd::dup2_stdin(File::open("/dev/null")?)?;
    nix::unistd::dup2_stdout(reply)?;
    nix::unistd::dup2_stderr(File::options().append(true).open(directory.join(SHIM_LOG_FILE))?)?;
    descriptors::close_all_but(empty.as_ref().map(AsRawFd::as_raw_fd).as_slice());

    let path = CString::new(directory.as_os_str().as_encoded_bytes())?;
    let name = |applet| sys::set_command_line(line, &[c"swarm", c"shim", applet, &path]);
    Ok(match request {
        ShimRequest::Run(bundle) => {
            name(c"run");
            launch::run(bundle, empty)
        }
        ShimRequest::Exec(directory) => {
            name(c"exec");
            drop(empty);
            exec::run(directory)
        }
    })
}
