//! Starts the processes that outlive the daemon: the keeper of shims, proxies, and the servers for DNS and WireGuard.

use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::Arc;

use tokio::process::{Child, Command};

use super::Machine;

impl Machine {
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
