//! Gives the listeners of the API to the shims of the containers that mount their sockets.

use std::fs;
use std::os::fd::AsRawFd as _;

use nix::sys::socket::{Shutdown, shutdown};

use crate::api_socket::KEY_PREFIX;
use crate::container::shim_client::fetch_socket;
use crate::container::{Container, Record};
use crate::engine::Engine;

impl Engine {
    /// Gives the shim of a container that has just started the sockets that the container mounts.
    pub(crate) async fn share_api_sockets(&self, container: &Container) {
        let mut sockets = self.inner.config.api_sockets.clone();
        sockets.retain(|socket| container.read(|record| socket.is_among(&record.mounts)));
        for socket in sockets {
            let bundle = container.bundle.clone();
            if let Ok(Err(error)) =
                tokio::task::spawn_blocking(move || socket.give_to(&bundle)).await
            {
                // Usually the container has ended already. If not, the next daemon reports it.
                tracing::debug!(container.id = %container.id, %error, "the shim does not hold the API socket");
            }
        }
    }

    /// Shuts down the sockets that an adopted container's shim holds and this daemon has not taken back. Connections to
    /// them would wait for ever.
    pub(crate) fn close_abandoned_sockets(&self, container: &Container) {
        let served = &self.inner.config.api_sockets;
        for entry in fs::read_dir(&container.bundle).into_iter().flatten().flatten() {
            let key = entry.file_name().to_string_lossy().into_owned();
            if !key.starts_with(KEY_PREFIX) || served.iter().any(|own| own.inode.key() == key) {
                continue;
            }
            let _ = fs::remove_file(entry.path());
            if let Ok(listener) = fetch_socket(&container.bundle, &key) {
                let _ = shutdown(listener.as_raw_fd(), Shutdown::Both);
            }
        }
    }

    /// Whether an adopted container has mounted a socket of the API that has died with an earlier daemon.
    pub(crate) fn finds_dead_socket(&self, container: &Container, pid: i32) -> bool {
        let mountinfo = fs::read_to_string(format!("/proc/{pid}/mountinfo")).unwrap_or_default();
        // The sources of mounts are looked at last, since they may be on a file server that is away.
        self.inner.config.api_sockets.iter().any(|socket| {
            socket.has_deleted_namesake(&mountinfo)
                && !container.bundle.join(socket.inode.key()).exists()
                && container.read(|record| socket.is_among(&record.mounts))
        })
    }

    /// Whether the container runs with a mount of the API socket that no daemon serves any more.
    pub fn has_dead_socket(&self, reference: &str) -> bool {
        self.container(reference).is_ok_and(|container| container.read(has_dead_socket))
    }

    /// The warning for `docker info` that names such containers.
    pub fn dead_socket_warning(&self) -> Option<String> {
        let name = |record: &Record| has_dead_socket(record).then(|| record.name.clone());
        let mut names: Vec<String> =
            self.containers().iter().filter_map(|container| container.read(name)).collect();
        if names.is_empty() {
            return None;
        }
        names.sort();
        Some(format!(
            "WARNING: These containers have mounted the API socket of an earlier daemon, and can't use it until they are restarted: {}",
            names.join(", ")
        ))
    }
}

fn has_dead_socket(record: &Record) -> bool {
    record.is_running() && record.state.has_dead_socket
}
