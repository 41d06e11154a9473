//! Gives the listeners of the API to the shims of the containers that mount their sockets.

use std::fs;
use std::os::fd::AsRawFd as _;

use nix::sys::socket::{Shutdown, shutdown};
use swarm_base::mount_table;

use super::Container;
use crate::api_socket::{ApiSocket, KEY_PREFIX};
use crate::shim_client::fetch_socket;

impl Container {
    /// Gives the shim of a container that has just started the sockets that the container mounts.
    pub(crate) async fn share_api_sockets(&self, served: &[ApiSocket]) {
        for socket in served {
            if !socket.is_among(self.read(|record| record.mounts.clone())).await {
                continue;
            }
            let socket = socket.clone();
            let bundle = self.bundle.clone();
            if let Ok(Err(error)) =
                tokio::task::spawn_blocking(move || socket.give_to(&bundle)).await
            {
                // Usually the container has ended already. If not, the next daemon reports it.
                tracing::debug!(container.id = %self.id, %error, "the shim does not hold the API socket");
            }
        }
    }

    /// Shuts down the sockets that an adopted container's shim holds and this daemon has not taken back. Connections to
    /// them would wait for ever.
    pub(crate) fn close_abandoned_sockets(&self, served: &[ApiSocket]) {
        for entry in fs::read_dir(&self.bundle).into_iter().flatten().flatten() {
            let key = entry.file_name().to_string_lossy().into_owned();
            if !key.starts_with(KEY_PREFIX) || served.iter().any(|own| own.inode.key() == key) {
                continue;
            }
            let _ = fs::remove_file(entry.path());
            if let Ok(listener) = fetch_socket(&self.bundle, &key) {
                let _ = shutdown(listener.as_raw_fd(), Shutdown::Both);
            }
        }
    }

    /// Whether an adopted container has mounted a socket of the API that has died with an earlier daemon.
    pub(crate) async fn finds_dead_socket(&self, served: &[ApiSocket], pid: i32) -> bool {
        let mounts = mount_table::of_process(pid).unwrap_or_default();
        // The sources of mounts are looked at last, since they may be on a file server that is away.
        for socket in served {
            if socket.has_deleted_namesake(&mounts)
                && !self.bundle.join(socket.inode.key()).exists()
                && socket.is_among(self.read(|record| record.mounts.clone())).await
            {
                return true;
            }
        }
        false
    }
}
