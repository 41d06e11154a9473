//! What the daemon tells the process: one line of JSON for each [`Request`], answered by one line with a [`Reply`].

use serde::{Deserialize, Serialize};
pub(crate) use swarm_network::sidecar::{Reply, send};

use crate::Config;

/// The name of the process's socket. The number is the version of this protocol: a daemon may find the process of an
/// older daemon.
pub(crate) const SOCKET_FILE: &str = "1.sock";

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Request {
    Configure(Config),
    /// Deletes the device and frees the port. The process ends when the daemon disconnects.
    Stop,
}
