//! A stock Docker Engine on a host, as a node in a swarm or for comparison.

use std::fs::{self, File};
use std::os::unix::net::UnixStream;
use std::process::{Child, Stdio};
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::docker::docker_command;
use crate::{Engine, Host, Output, wait_closely, wait_until};

const START_TIMEOUT: Duration = Duration::from_secs(30);
/// What `dockerd` says where the machine is too busy for its own patience.
const TOO_BUSY: &str = "timeout waiting for containerd to start";
const STOP_TIMEOUT: Duration = Duration::from_secs(60);
/// Every start logs about a hundred lines with these texts, which would bury the cause of a test's failure.
const NOISE: [&str; 3] =
    ["loading plugin", "info msg=\"[core]", "error reading the kernel parameter"];

/// A `dockerd` on a host. It can be killed and restarted; its data stays on the host.
#[derive(Debug)]
pub struct StockEngine {
    host: Host,
    flags: Vec<String>,
    child: Option<Child>,
}

impl Engine for StockEngine {
    fn host(&self) -> &Host {
        &self.host
    }
}

impl StockEngine {
    /// Starts `dockerd` (`DOCKERD_BIN`, or `dockerd`) and waits for its API.
    pub fn start(host: Host, flags: &[&str]) -> Self {
        let flags = flags.iter().map(ToString::to_string).collect();
        // The engine keeps sockets of shims and files of load balancers here, whatever its roots are.
        for directory in ["/run/containerd", "/var/lib/docker/network"] {
            let script = "mkdir -p $0 && mount -n -t tmpfs tmpfs $0";
            Output::of(host.command("sh").args(["-c", script, directory])).ok();
        }
        let mut engine = Self { host, flags, child: None };
        engine.restart();
        engine
    }

    /// Starts `dockerd` again after [`StockEngine::kill`] or [`StockEngine::stop`].
    pub fn restart(&mut self) {
        assert!(self.child.is_none(), "dockerd still runs");
        self.launch();
        self.wait_ready();
    }

    fn launch(&mut self) {
        let program = std::env::var_os("DOCKERD_BIN").unwrap_or_else(|| "dockerd".into());
        let directory = self.host.directory().to_owned();
        let log = File::options().create(true).append(true).open(directory.join("daemon.log"));
        let log = log.expect("a log file");
        let mut command = self.host.command(program);
        command.arg("--host").arg(format!("unix://{}", directory.join("docker.sock").display()));
        command.arg("--data-root").arg(directory.join("data"));
        command.arg("--exec-root").arg(directory.join("exec"));
        command.arg("--pidfile").arg(directory.join("pid"));
        // The driver for systemd would want a slice.
        command.args(["--exec-opt", "native.cgroupdriver=cgroupfs"]);
        command.arg("--cgroup-parent").arg(self.host.cgroup().path());
        command.args(&self.flags);
        command.stdin(Stdio::null()).stdout(log.try_clone().expect("a second handle")).stderr(log);
        self.child = Some(self.host.spawn_on_disk(&mut command).expect("start dockerd"));
    }

    /// Kills `dockerd` with SIGKILL; its containerd keeps running.
    pub fn kill(&mut self) {
        let mut child = self.child.take().expect("dockerd runs");
        child.kill().expect("kill dockerd");
        child.wait().expect("wait for dockerd");
        // A new `dockerd` refuses to start while the PID file names a process.
        let _ = fs::remove_file(self.host.directory().join("pid"));
    }

    /// Sends `dockerd` a signal, for example SIGSTOP to make it hang.
    pub fn signal(&self, signal: Signal) {
        let child = self.child.as_ref().expect("dockerd runs");
        let pid = Pid::from_raw(i32::try_from(child.id()).expect("a process ID"));
        kill(pid, signal).expect("signal dockerd");
    }

    /// Stops `dockerd` with SIGTERM.
    pub fn stop(&mut self) {
        self.signal(Signal::SIGTERM);
        let mut child = self.child.take().expect("dockerd runs");
        wait_until(STOP_TIMEOUT, "dockerd to end", || child.try_wait().expect("wait"));
    }

    /// Kills all of the host's processes at once, as in a power failure.
    pub fn kill_machine(&mut self) {
        self.host.kill_all();
        if let Some(mut child) = self.child.take() {
            let _ = child.wait();
        }
    }

    /// Everything that `dockerd` has logged.
    pub fn log(&self) -> String {
        fs::read_to_string(self.host.directory().join("daemon.log")).unwrap_or_default()
    }

    fn wait_ready(&mut self) {
        wait_closely(START_TIMEOUT, "dockerd's API", || {
            let ended = self.child.as_mut().and_then(|child| child.try_wait().ok().flatten());
            if let Some(status) = ended {
                let log = self.log();
                assert!(
                    log.trim_end().ends_with(TOO_BUSY),
                    "dockerd exited at once with {status}:\n{log}"
                );
                self.launch();
            }
            let socket = self.socket();
            // The engine listens early, and lets clients wait until it is ready.
            UnixStream::connect(&socket).ok()?;
            Output::of(docker_command(&self.host, &socket).arg("version")).success().then_some(())
        });
    }
}

impl Drop for StockEngine {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let log = self.log();
            let lines = log.lines().filter(|line| !NOISE.iter().any(|noise| line.contains(noise)));
            crate::print_log(self.host.name(), &lines.collect::<Vec<_>>().join("\n"));
        }
        self.kill_machine();
    }
}
