//! The ways in which a daemon ends: alone, with its containers running on; with its machine; or for dockerd to follow.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use swarm_engine::Engine;
use swarm_node::Node;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tracing::{info, warn};

use super::systemd;

/// The time for requests that reached this node just before it left virtual IPs and ingress.
const LAST_REQUESTS: Duration = Duration::from_secs(1);

/// If the exec root has this file when the daemon is told to end, dockerd is about to get the node.
pub const TAKEOVER_MARK: &str = "handover";

/// What ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ending {
    Daemon,
    Machine,
    /// Like [`Ending::Machine`], but the node keeps its tasks, and the daemon leaves nothing of its overlay networks.
    Takeover,
}

/// The signals that end a daemon.
pub(crate) struct Signals {
    terminate: Signal,
    interrupt: Signal,
    /// Other inits than systemd send this to say that the machine shuts down.
    power: Signal,
    takeover_mark: PathBuf,
}

impl Signals {
    pub(crate) fn listen(exec_root: &Path) -> io::Result<Self> {
        Ok(Self {
            takeover_mark: exec_root.join(TAKEOVER_MARK),
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            power: signal(SignalKind::from_raw(nix::sys::signal::Signal::SIGPWR as i32))?,
        })
    }

    /// Waits for one of them.
    pub(crate) async fn next(&mut self) -> Ending {
        tokio::select! {
            biased;
            _ = self.power.recv() => return Ending::Machine,
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
        }
        if std::fs::remove_file(&self.takeover_mark).is_ok() {
            Ending::Takeover
        } else if systemd::is_shutting_down().await {
            Ending::Machine
        } else {
            Ending::Daemon
        }
    }
}

/// Takes the node out of service and stops its containers, while the networks still work.
pub(crate) async fn stop_containers(node: &Node, engine: &Engine, ending: Ending) {
    let is_takeover = ending == Ending::Takeover;
    let after_tasks = async {
        if !is_takeover {
            node.announce_end().await;
        }
    };
    let stopping = async {
        if is_takeover {
            node.begin_takeover().await;
        } else {
            node.begin_shutdown().await;
        }
        engine.begin_shutdown();
        if let Err(error) = engine.networks().overlays().close_ingress().await {
            warn!(%error, "closing the ingress ports failed");
        }
        if !engine.networks().overlays().networks().is_empty() {
            tokio::time::sleep(LAST_REQUESTS).await;
        }
        engine.stop_all(after_tasks).await;
    };
    systemd::with_more_time(stopping).await;
    info!("all containers have stopped");
}
