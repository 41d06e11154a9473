//! Launches shims through the spawner, which starts with the first of them.

use std::fs::{self, File};
use std::io;
use std::os::fd::{AsFd as _, OwnedFd};
use std::path::PathBuf;
use std::time::Duration;

use nix::sys::socket::{AddressFamily, SockFlag, SockType, socketpair};
use swarm_base::error::{Error, Result, io as io_error};
use swarm_shim::{LaunchReply, SHIM_LOG_FILE, ShimRequest, send_file};
use tokio::io::{AsyncBufReadExt as _, BufReader, Interest};
use tokio::net::UnixDatagram;
use tokio::net::unix::pipe;
use tokio::task::JoinHandle;

use super::Machine;

/// A launch holds its container's lock. It includes the hooks of devices, and hundreds may share a small machine.
const LAUNCH_MAX: Duration = Duration::from_secs(300);

/// The daemon's end of a spawner's socket. The spawner ends when this is dropped.
pub(super) struct Spawner {
    socket: UnixDatagram,
    /// Waits for the end of its keeper.
    keeper: JoinHandle<()>,
}

impl Machine {
    /// Launches a shim, and waits for its reply.
    pub(crate) async fn launch_shim(&self, request: ShimRequest) -> Result<LaunchReply> {
        let launched = tokio::time::timeout(LAUNCH_MAX, self.await_launch(request)).await;
        launched.map_err(|_| {
            Error::system(format!("the shim did not answer in {} seconds", LAUNCH_MAX.as_secs()))
        })?
    }

    async fn await_launch(&self, request: ShimRequest) -> Result<LaunchReply> {
        let log = request.directory().join(SHIM_LOG_FILE);
        File::create(&log).map_err(io_error(log.display()))?;
        let reply = self.request_shim(&request).await;
        let reply = reply.map_err(io_error(self.config.shim_exe.display()))?;
        let mut text = String::new();
        let read = BufReader::new(reply).read_line(&mut text).await;
        read.map_err(io_error("reading the shim's reply"))?;
        serde_json::from_str(&text).map_err(|error| {
            let logs =
                [log, self.spawner_log()].map(|log| fs::read_to_string(log).unwrap_or_default());
            let message = match logs.iter().map(|log| log.trim()).find(|log| !log.is_empty()) {
                None => "the shim ended without an answer".to_owned(),
                Some(log) => format!("the shim did not answer: {log}"),
            };
            Error::system(message).with_source(error)
        })
    }

    /// Returns the pipe for the reply. Replaces a spawner that has ended or lost its keeper.
    async fn request_shim(&self, request: &ShimRequest) -> io::Result<pipe::Receiver> {
        let request = serde_json::to_string(request)?;
        let (theirs, ours) = pipe::pipe()?;
        let theirs = theirs.into_blocking_fd()?;
        let mut spawner = self.spawner.lock().await;
        if let Some(running) = &*spawner
            && !running.keeper.is_finished()
            && running.send(&request, &theirs).await.is_ok()
        {
            return Ok(ours);
        }
        spawner.insert(self.start_spawner()?).send(&request, &theirs).await?;
        Ok(ours)
    }

    fn start_spawner(&self) -> io::Result<Spawner> {
        let (ours, theirs) =
            socketpair(AddressFamily::Unix, SockType::SeqPacket, None, SockFlag::SOCK_CLOEXEC)?;
        send_file(&ours, "executable", self.executable.as_fd())?;
        // Log drivers write the daemon's local time.
        let time_zone = ["TZ", "TZDIR"].map(|name| Some((name, std::env::var_os(name)?)));
        let log = File::create(self.spawner_log())?;
        let mut keeper = self.spawn_applet("keeper", |command| {
            command
                .args(self.cgroups.tracking(&self.config.cgroup("shims")))
                .envs(time_zone.into_iter().flatten())
                .stdin(theirs)
                .stderr(log)
        })?;
        let keeper = tokio::spawn(async move {
            if let Ok(status) = keeper.wait().await
                && !status.success()
            {
                tracing::warn!(%status, "the shims' keeper has ended; the next container starts another");
            }
        });

        let ours = std::os::unix::net::UnixDatagram::from(ours);
        ours.set_nonblocking(true)?;
        Ok(Spawner { socket: UnixDatagram::from_std(ours)?, keeper })
    }

    /// The standard error of the keeper, the spawner, and a shim that has not opened its own yet.
    fn spawner_log(&self) -> PathBuf {
        self.config.exec_root.join("spawner.log")
    }
}

impl Spawner {
    async fn send(&self, request: &str, reply: &OwnedFd) -> io::Result<()> {
        self.socket.async_io(Interest::WRITABLE, || send_file(&self.socket, request, reply)).await
    }
}
