//! Manages the process that serves a container's ports on IPv6. It starts once the container runs, and again if a new
//! daemon finds it missing. It must be gone before the container's ports are released.

use std::fs::File;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::sys::socket::{AddressFamily, SockFlag, SockType, setsockopt, socketpair, sockopt};
use nix::sys::time::{TimeVal, TimeValLike};
use nix::unistd::Pid;
use swarm_base::error::{Error, Result};
use swarm_network::proxy::ProxiedPort;
use swarm_shim::send_sockets;
use tokio::process::Child;

use super::Networking;
use crate::container::Container;

/// File in the bundle with the proxy's process ID. The proxy keeps it locked for as long as it lives.
const LOCK_FILE: &str = "proxy.lock";
/// File in the bundle for the proxy's error messages.
const MESSAGES_FILE: &str = "proxy.log";
/// How long a new proxy may take to receive its ports.
const HAND_OVER_SECONDS_MAX: i64 = 10;
/// How long a proxy may outlive its container, to forward the last data. After that it is killed.
const END_MAX: Duration = Duration::from_secs(2);
/// How often to check whether the proxy has exited, which takes it less than a millisecond.
const END_POLL_INTERVAL: Duration = Duration::from_millis(1);

impl Networking {
    /// Starts the proxy of a running container, unless it has one or needs none.
    pub(crate) async fn start_proxy(
        &self,
        container: &Container,
        gateway: Option<&str>,
    ) -> Result<()> {
        let bridge = gateway.and_then(|name| self.networks.local.named(name).ok()?.bridge.clone());
        let Some(bridge) = bridge else { return Ok(()) };
        if is_running(&container.bundle) {
            return Ok(());
        }
        let ports = bridge.take_proxied(container.id.as_str());
        if ports.is_empty() {
            return Ok(());
        }
        let mut proxy = self.launch_proxy(&container.bundle, ports).await.map_err(|error| {
            Error::system(format!("starting the proxy for ports on IPv6: {error}"))
                .with_source(error)
        })?;
        let id = container.id.clone();
        let messages = container.bundle.join(MESSAGES_FILE);
        tokio::spawn(async move {
            let ended = proxy.wait().await;
            if !ended.is_ok_and(|status| {
                status.success() || status.signal() == Some(Signal::SIGTERM as i32)
            }) {
                let text = std::fs::read_to_string(messages).unwrap_or_default();
                tracing::error!(container.id = %id, error = text.trim(), "the proxy for ports on IPv6 failed");
            }
        });
        Ok(())
    }

    async fn launch_proxy(&self, bundle: &Path, ports: Vec<ProxiedPort>) -> io::Result<Child> {
        let lock = File::create(bundle.join(LOCK_FILE))?;
        lock.lock()?;
        let messages = File::create(bundle.join(MESSAGES_FILE))?;
        let flags = SockFlag::SOCK_CLOEXEC;
        let (ours, theirs) = socketpair(AddressFamily::Unix, SockType::SeqPacket, None, flags)?;
        setsockopt(&ours, sockopt::SendTimeout, &TimeVal::seconds(HAND_OVER_SECONDS_MAX))?;
        let child = self
            .machine
            .spawn_applet("proxy", |command| command.arg(bundle).stdin(theirs).stderr(messages))?;
        let process = child.id().unwrap_or_default().to_string();
        std::fs::write(bundle.join(LOCK_FILE), process)?;
        let handed = tokio::task::spawn_blocking(move || send_sockets(&ours, &ports, &lock));
        handed.await.map_err(io::Error::other)??;
        Ok(child)
    }
}

/// Ends the proxy of a container that keeps running.
pub(super) async fn kill_and_wait(container: &Container) {
    if is_running(&container.bundle) {
        signal(container, Signal::SIGTERM);
        end(container).await;
    }
}

/// Waits until a container's proxy has exited, which it does when the container ends. Kills it after [`END_MAX`].
pub(super) async fn end(container: &Container) {
    let deadline = Instant::now() + END_MAX;
    while is_running(&container.bundle) {
        if Instant::now() > deadline {
            tracing::warn!(container.id = %container.id, "the proxy for ports on IPv6 did not end");
            signal(container, Signal::SIGKILL);
            return;
        }
        tokio::time::sleep(END_POLL_INTERVAL).await;
    }
}

fn signal(container: &Container, signal: Signal) {
    let process = std::fs::read_to_string(container.bundle.join(LOCK_FILE));
    if let Some(process) = process.ok().and_then(|text| text.parse().ok()).filter(|id| *id > 1) {
        let _ = kill(Pid::from_raw(process), signal);
    }
}

/// Whether the proxy of a bundle's container is running.
fn is_running(bundle: &Path) -> bool {
    File::open(bundle.join(LOCK_FILE)).is_ok_and(|lock| lock.try_lock().is_err())
}
