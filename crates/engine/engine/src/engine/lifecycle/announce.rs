//! The network events in `docker events` when a container starts and ends.

use crate::container::{Container, Record};
use crate::engine::Engine;

impl Engine {
    /// Publishes that a container has started.
    pub(super) fn announce_start(&self, container: &Container) {
        self.announce_network(&container.record(), "connect");
        container.publish(&self.inner.events, "start", &[]);
    }

    /// Publishes that a container has ended, with these attributes.
    pub(super) fn announce_end(&self, container: &Container, attributes: &[(&str, String)]) {
        container.publish(&self.inner.events, "die", attributes);
        self.announce_network(&container.record(), "disconnect");
    }

    fn announce_network(&self, record: &Record, action: &str) {
        if record.config.network_disabled == Some(true) {
            return;
        }
        for network in record.networks.keys().filter_map(|name| self.networks().find(name).ok()) {
            network.publish(&self.inner.events, action, Some(record.id.as_str()));
        }
    }
}
