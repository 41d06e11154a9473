//! Reports the containers that have mounted the API socket of an earlier daemon.

use crate::container::Record;
use crate::engine::Engine;

impl Engine {
    /// Whether the container runs with a mount of the API socket that no daemon serves any more.
    pub fn has_dead_socket(&self, reference: &str) -> bool {
        self.container(reference).is_ok_and(|container| container.read(has_dead_socket))
    }

    /// The warning for `docker info` that names such containers.
    pub fn dead_socket_warning(&self) -> Option<String> {
        let name = |record: &Record| has_dead_socket(record).then(|| record.name.clone());
        let mut names: Vec<String> = self
            .inner
            .containers
            .all()
            .iter()
            .filter_map(|container| container.read(name))
            .collect();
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
