//! Containers that need another one to run: `--network container:NAME`, and links.

use std::sync::Arc;
use std::time::Duration;

use swarm_base::error::{Error, Result};
use swarm_oci::spec::NetworkNamespace;

use super::{Networking, files};
use crate::container::{Container, Record};
use crate::network::HOST;

/// How long an automatic start waits for the containers that it needs. After a reboot they all start at once.
const WAIT_MAX: Duration = Duration::from_secs(30);
/// The longest chain of containers that each share the namespace of the next. Renamed containers can form a circle.
const CHAIN_MAX: usize = 16;

impl Networking {
    /// Gives a starting container the namespace, the host name and the files in `/etc` of another one.
    pub(super) fn share_namespace(
        &self,
        container: &Container,
        record: &mut Record,
    ) -> Result<NetworkNamespace> {
        let owner = self.namespace_owner(record)?;
        files::share(container, &owner)?;
        let owner = owner.record();
        let path = self.machine.config.netns_path(owner.id.as_str());
        record.config.hostname.clone_from(&owner.config.hostname);
        match owner.network_mode() {
            HOST => Ok(NetworkNamespace::Host),
            _ if path.exists() => Ok(NetworkNamespace::Shared(path)),
            _ => Err(Error::conflict(format!(
                "container {} has no network namespace to use: its networking is disabled, or it needs a restart",
                owner.id
            ))),
        }
    }

    fn namespace_owner(&self, record: &Record) -> Result<Arc<Container>> {
        let mut reference = record.network_container().unwrap_or_default().to_owned();
        for _ in 0..CHAIN_MAX {
            let other = self.containers.get(&reference)?;
            if other.id == record.id {
                return Err(Error::invalid("cannot join own network"));
            }
            if !other.read(Record::is_running) {
                return Err(Error::conflict(format!(
                    "cannot join network of a non running container: {}",
                    other.id
                )));
            }
            match other.read(|record| record.network_container().map(str::to_owned)) {
                Some(next) => reference = next,
                None => return Ok(other),
            }
        }
        Err(Error::invalid(format!(
            "cannot join a network through more than {CHAIN_MAX} containers"
        )))
    }

    /// Waits until the containers run that this one needs, or for [`WAIT_MAX`].
    pub(crate) async fn await_dependencies(&self, container: &Container) {
        let references: Vec<String> = container.read(|record| {
            let linked = record.links.values().map(|id| id.as_str());
            let modes = [&record.host.ipc_mode, &record.host.pid_mode];
            let owners = modes.into_iter().filter_map(crate::namespaces::owner);
            linked.chain(record.network_container()).chain(owners).map(str::to_owned).collect()
        });
        let deadline = tokio::time::Instant::now() + WAIT_MAX;
        // A node knows of its swarm only after its containers have begun to start.
        let is_unknown =
            |record: &Record| record.networks.iter().any(|(name, own)| self.needs_lease(name, own));
        if container.read(is_unknown) {
            let mut lessor = self.lessor.subscribe();
            let _ = tokio::time::timeout_at(deadline, lessor.wait_for(Option::is_some)).await;
        }
        for reference in references {
            let Ok(other) = self.containers.get(&reference) else { continue };
            let mut progress = other.progress.subscribe();
            // After a reboot, a record says "running" until the daemon has found that the shim is gone.
            let runs = progress.wait_for(|progress| {
                progress.removed || progress.running && other.shim().is_some()
            });
            let _ = tokio::time::timeout_at(deadline, runs).await;
        }
    }
}
