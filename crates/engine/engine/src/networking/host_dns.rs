//! Reads the host's `resolv.conf`, and lets running containers follow its changes.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use swarm_blocking::on_thread;
use swarm_network::resolv;

use super::Networking;
use crate::container::Container;

/// The file is polled, since its writers replace it, or the target of a link, or a whole directory.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Has the settings that the running containers got last, since the host's may change while no daemon runs.
const FILE: &str = "host-dns.json";

/// The host's settings, each as the text of a `resolv.conf`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct HostDns {
    pub(super) own: String,
    /// The settings for a container that can't reach a resolver on the host's loopback address.
    pub(super) upstream: String,
}

impl HostDns {
    fn load(path: &Path) -> Option<Self> {
        serde_json::from_slice(&fs::read(path).ok()?).ok()
    }

    fn save(&self, path: &Path) {
        if let Err(error) = fs::write(path, serde_json::to_vec(self).unwrap_or_default()) {
            tracing::debug!(%error, "the host's DNS settings are not saved");
        }
    }

    fn has_servers(&self) -> bool {
        self.upstream.lines().any(|line| line.trim_start().starts_with("nameserver"))
    }
}

impl Networking {
    pub(super) fn host_dns(&self) -> HostDns {
        let own = fs::read_to_string(&self.machine.config.resolv_conf).unwrap_or_default();
        let upstream = resolv::upstream_file(&own).and_then(|path| fs::read_to_string(path).ok());
        HostDns { upstream: upstream.unwrap_or_else(|| own.clone()), own }
    }

    /// Passes the host's changes on for as long as the engine exists.
    pub(crate) fn follow_host_dns(self: &Arc<Self>) {
        let path = self.machine.config.exec_root.join(FILE);
        let mut known = HostDns::load(&path).unwrap_or_else(|| self.host_dns());
        known.save(&path);
        let networking = Arc::downgrade(self);
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(POLL_INTERVAL).await;
                let Some(networking) = networking.upgrade() else { return };
                let reader = networking.clone();
                let Ok(new) = on_thread(move || reader.host_dns()).await else { return };
                // The file has no server while it is being written, or while the host waits for DHCP.
                if new == known || !new.has_servers() {
                    continue;
                }
                tracing::info!("the host's DNS settings have changed");
                for container in networking.containers.all() {
                    tokio::spawn(networking.clone().renew_dns(container, known.clone()));
                }
                new.save(&path);
                known = new;
            }
        });
    }

    async fn renew_dns(self: Arc<Self>, container: Arc<Container>, old: HostDns) {
        let _operation = container.operation.lock().await;
        let record = container.record();
        if !record.is_running() {
            return;
        }
        let written = self.renew_resolv_conf(&container, &record, (&record, &old));
        if let Err(error) = self.publish_names(&record).await.and(written) {
            tracing::warn!(container.id = %container.id, %error, "the container keeps its old DNS settings");
        }
    }
}
