//! Finds out whether a container has outlived the previous daemon.

use swarm_shim::ExitRecord;
use tokio::task::JoinHandle;

use crate::api_socket::ApiSocket;
use crate::container::{Container, Record};
use crate::shim_client::{ShimClient, is_silence};

/// A container's run that is still going on.
pub(super) struct Survivor {
    pub(super) client: ShimClient,
    /// Ends with the shim.
    pub(super) end: JoinHandle<Option<ExitRecord>>,
    pub(super) pid: i32,
    pub(super) has_dead_socket: bool,
}

impl Survivor {
    /// Connects to the container's shim. Returns `None` if the shim is gone, and ends a shim that is stuck in its launch.
    pub(super) async fn find(container: &Container, served: &[ApiSocket]) -> Option<Self> {
        let (client, end) = ShimClient::connect(&container.bundle).await.ok()?;
        // The answer arrives through the reader that `end.wait()` drives.
        let end = tokio::spawn(end.wait());
        let pid = match client.status().await {
            Ok(pid) => pid,
            Err(error) if is_silence(&error) => {
                tracing::warn!(container.id = %container.id, "{error}");
                if !container.read(Record::is_running) {
                    client.abandon();
                    return None;
                }
                container.read(|record| record.state.pid)
            }
            Err(_) => return None,
        };
        let has_dead_socket = container.finds_dead_socket(served, pid).await;
        Some(Self { client, end, pid, has_dead_socket })
    }
}
