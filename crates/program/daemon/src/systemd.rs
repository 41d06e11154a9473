//! What the daemon tells systemd and asks it. Without systemd, all of this does nothing.

use std::path::Path;
use std::time::Duration;

use sd_notify::NotifyState;
use swarm_node::Node;
use tokio::process::Command;

/// How long a start waits for a session with the managers. They may be down themselves, as after a power failure.
const SESSION_MAX: Duration = Duration::from_secs(10);
/// A unit's stop is extended by this much, well before the previous extension ends.
const EXTENSION_MICROSECONDS: u32 = 90_000_000;
const EXTENSION_INTERVAL: Duration = Duration::from_secs(10);

/// Ends the unit's start once the node is back in its swarm, so that the next node can be restarted afterwards.
pub(crate) async fn notify_ready(node: Node) {
    let _ = tokio::time::timeout(SESSION_MAX, node.registered()).await;
    notify(NotifyState::Ready);
}

/// Keeps systemd from killing the daemon during `work`, whose containers have stop timeouts of their own.
pub(crate) async fn with_more_time(work: impl Future<Output = ()>) {
    tokio::select! {
        () = work => {}
        () = keep_extending() => {}
    }
}

async fn keep_extending() {
    loop {
        notify(NotifyState::ExtendTimeoutUsec(EXTENSION_MICROSECONDS));
        tokio::time::sleep(EXTENSION_INTERVAL).await;
    }
}

/// Whether the machine is being powered off or rebooted. A unit gets the same signal then as for a restart.
pub(crate) async fn is_shutting_down() -> bool {
    if !Path::new("/run/systemd/system").exists() {
        return false;
    }
    let mut systemctl = Command::new("systemctl");
    match systemctl.arg("is-system-running").env_remove("NOTIFY_SOCKET").output().await {
        Ok(output) => output.stdout.trim_ascii() == b"stopping",
        Err(error) => {
            tracing::warn!(%error, "asking systemd whether the machine shuts down failed");
            false
        }
    }
}

fn notify(state: NotifyState<'_>) {
    if let Err(error) = sd_notify::notify(&[state]) {
        tracing::warn!(%error, "notifying systemd failed");
    }
}
