//! Mounts the read-only socket of the API into the tasks that have the label `swarm.api`, without I/O.

use std::path::{Path, PathBuf};

use bollard_stubs::models::{HostConfig, Mount, MountType};
use swarm_proto::v1::Task;
use swarm_task_rules::labels::api::{SOCKET_PATH, has_socket};

/// Where the daemon with this exec root serves the socket.
pub fn read_only_socket(exec_root: &Path) -> PathBuf {
    exec_root.join("api/read-only.sock")
}

pub(super) fn add(host: &mut HostConfig, task: &Task, exec_root: &Path) {
    if has_socket(task) {
        host.mounts.get_or_insert_default().push(Mount {
            typ: Some(MountType::BIND),
            source: Some(read_only_socket(exec_root).display().to_string()),
            target: Some(SOCKET_PATH.to_owned()),
            // All such tasks share the file, so none may change its mode.
            read_only: Some(true),
            ..Mount::default()
        });
    }
}
