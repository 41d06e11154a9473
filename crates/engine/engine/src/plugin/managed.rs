//! Where the daemon reaches a managed plugin, and the directories that it shares with the plugin.

use std::path::PathBuf;
use std::time::Duration;

use super::client::{CALL_MAX, Endpoint};
use super::discovery::Address;
use super::store::Managed;

/// Where a log plugin finds the pipes of containers.
pub(crate) const LOGGING: &str = "/run/docker/logging";

impl Managed {
    pub(crate) fn endpoint(&self) -> Endpoint {
        let record = self.record();
        let propagated = &record.config.propagated_mount;
        let mut directories = vec![(LOGGING.into(), self.exec_directory.join("logging"))];
        if !propagated.is_empty() {
            directories.push((propagated.into(), self.propagated_mount()));
        }
        directories.push(("/".into(), self.content().join("rootfs")));
        let call_max = match record.timeout_seconds {
            0 => CALL_MAX,
            seconds => Duration::from_secs(seconds),
        };
        let address = Address::Unix(self.socket());
        let socket_root = Some(self.socket_root());
        Endpoint { name: record.name, address, socket_root, directories, call_max }
    }

    /// The directory of the host in which the plugin's mounts appear.
    pub(crate) fn propagated_mount(&self) -> PathBuf {
        self.directory.join("propagated-mount")
    }

    pub(crate) fn socket_root(&self) -> PathBuf {
        self.exec_directory.join("run")
    }

    pub(crate) fn socket(&self) -> PathBuf {
        self.read(|record| self.socket_root().join(&record.config.interface.socket))
    }
}
