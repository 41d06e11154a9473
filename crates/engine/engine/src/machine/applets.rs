//! Starts the processes that outlive the daemon: shims, proxies, and the servers for DNS and WireGuard.

use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;

use swarm_base::error::{Error, Result, io as io_error};
use swarm_shim::LaunchReply;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::process::{Child, Command};

use super::Machine;

impl Machine {
    /// Spawns the shim for a bundle and waits for its reply. The applet is `run` for a container, and `exec` for another
    /// process.
    pub(crate) async fn launch_shim(&self, applet: &str, bundle: &Path) -> Result<LaunchReply> {
        let messages = bundle.join("shim.log");
        let messages = File::create(&messages).map_err(io_error(messages.display()))?;
        let mut child = Command::new(self.executable.path())
            .arg0(&self.config.shim_exe)
            .args(&self.config.shim_args)
            .arg(applet)
            .arg(bundle)
            .env_clear()
            // Log drivers write the daemon's local time.
            .envs(
                ["TZ", "TZDIR"]
                    .into_iter()
                    .filter_map(|name| Some((name, std::env::var_os(name)?))),
            )
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(messages)
            .spawn()
            .map_err(io_error(self.config.shim_exe.display()))?;
        let mut text = String::new();
        if let Some(mut stdout) = child.stdout.take() {
            let read = BufReader::new(&mut stdout).read_line(&mut text).await;
            read.map_err(io_error("reading the shim's reply"))?;
            if text.is_empty() {
                let _ = stdout.read_to_string(&mut text).await;
            }
        }
        // Reap the shim when it exits, which may be much later.
        tokio::spawn(async move { child.wait().await });
        serde_json::from_str(&text).map_err(|e| {
            let log = std::fs::read_to_string(bundle.join("shim.log")).unwrap_or_default();
            let message = match log.trim() {
                "" => "the shim ended without an answer".to_owned(),
                log => format!("the shim did not answer: {log}"),
            };
            Error::system(message).with_source(e)
        })
    }

    /// Starts an applet that outlives the daemon. Containers can't see its process, so it runs from the original file.
    pub(crate) fn spawn_applet(
        &self,
        applet: &str,
        configure: impl FnOnce(&mut Command) -> &mut Command,
    ) -> io::Result<Child> {
        let executable = &self.executable;
        let config = &self.config;
        let file = executable.original().open();
        let path = file.as_ref().map(|file| format!("/proc/self/fd/{}", file.as_raw_fd()));
        let mut command = Command::new(path.map_or_else(|| executable.path(), PathBuf::from));
        command.arg0(&config.shim_exe).args(&config.shim_args).arg(applet);
        configure(command.env_clear().stdout(Stdio::null())).spawn()
    }

    /// Starts an applet that serves the whole node through a socket, and outlives the daemon.
    pub(crate) fn launcher(
        self: &Arc<Self>,
        applet: &'static str,
        log: PathBuf,
    ) -> swarm_wireguard::Launch {
        let machine = Arc::downgrade(self);
        Box::new(move |socket: OwnedFd| {
            let machine = machine.upgrade().ok_or(io::ErrorKind::Interrupted)?;
            let log = File::options().create(true).append(true).open(&log);
            machine.spawn_applet(applet, |command| {
                command
                    .args(machine.cgroups.tracking(&machine.config.cgroup("shims")))
                    // The DNS server runs `nft`.
                    .envs(std::env::var_os("PATH").map(|path| ("PATH", path)))
                    .stdin(socket)
                    .stderr(log.map_or_else(|_| Stdio::null(), Stdio::from))
            })
        })
    }
}
