//! A socket that leads to an SSH agent of the client.

use std::fs::File;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::sync::Arc;

use swarm_base::error::{Result, io as io_error};
use tokio::net::UnixListener;
use tokio::task::JoinSet;

use crate::Client;

/// Further connections wait. A step must not use up the daemon's descriptors.
const CONNECTIONS_MAX: usize = 64;

/// A socket and its connections, which end when this is dropped.
pub(crate) struct Agent {
    short_path: String,
    _directory: File,
    _listener: JoinSet<()>,
}

impl Agent {
    /// Creates the socket `name` in `directory`.
    pub(crate) fn listen(
        client: Arc<dyn Client>,
        id: &str,
        directory: &Path,
        name: &str,
    ) -> Result<Self> {
        let failed = |error| io_error("creating the socket of the SSH agent")(error);
        let directory = File::open(directory).map_err(failed)?;
        let short_path =
            format!("/proc/{}/fd/{}/{name}", std::process::id(), directory.as_raw_fd());
        let socket = UnixListener::bind(&short_path).map_err(failed)?;
        let id = id.to_owned();
        let mut listener = JoinSet::new();
        listener.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((connection, _)) = socket.accept().await {
                let client = client.clone();
                let id = id.clone();
                connections.spawn(async move { client.forward_agent(&id, connection).await });
                if connections.len() >= CONNECTIONS_MAX {
                    connections.join_next().await;
                }
            }
        });
        Ok(Self { short_path, _directory: directory, _listener: listener })
    }

    /// A path of the socket that is within the kernel's limit of 107 bytes.
    pub(crate) fn short_path(&self) -> &str {
        &self.short_path
    }
}
