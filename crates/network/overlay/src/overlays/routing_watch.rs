//! Follows the addresses and routes of the host and of each container, with one task for each.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use swarm_base::log::causes;
use swarm_network::netlink::RoutingChanges;
use swarm_network::netns;
use swarm_proto::id::{ContainerId, NetworkId};
use tokio::runtime::Handle;
use tokio::task::{JoinSet, spawn_blocking};

use super::{Inner, Overlays};
use crate::definition::Definition;
use crate::kernel::container;
use crate::local::Local;
use crate::own_routing::OwnRouting;
use crate::state::OverlayState;
use crate::{Error, Result};

/// Changes come in bursts. The pause also limits the work that a container can cause.
const PAUSE: Duration = Duration::from_millis(100);

/// The task of each container. Dropping its set ends it.
#[derive(Debug, Default)]
pub(super) struct RoutingWatches(Mutex<HashMap<ContainerId, JoinSet<()>>>);

impl Overlays {
    pub(super) fn watch_host_routing(&self) {
        match RoutingChanges::open() {
            Ok(changes) => drop(tokio::spawn(follow_host(Arc::downgrade(&self.inner), changes))),
            Err(error) => tracing::warn!(error = causes(&error), "can't follow the host's routing"),
        }
    }

    /// Follows the containers of the previous daemon, which may have changed their routing meanwhile.
    pub(super) async fn watch_all_routing(&self) {
        let namespaces: HashMap<ContainerId, PathBuf> = {
            let entries = self.inner.shared.lock();
            let locals = entries.values().flat_map(|entry| entry.locals.values());
            locals
                .filter_map(|local| Some((local.container_id.clone(), local.netns.clone()?)))
                .collect()
        };
        for (container, netns) in namespaces {
            self.watch_routing(container, netns, true).await;
        }
    }

    /// Follows a container, unless it is followed already.
    pub(super) async fn watch_routing(
        &self,
        container: ContainerId,
        netns: PathBuf,
        is_outdated: bool,
    ) {
        if self.inner.routing_watches.0.lock().contains_key(&container) {
            return;
        }
        let runtime = Handle::current();
        let path = netns.clone();
        let open = move || {
            let _context = runtime.enter();
            RoutingChanges::open()
        };
        let opened = spawn_blocking(|| netns::run_in(path, open).flatten()).await;
        match opened.map_err(|_| Error::Interrupted).and_then(|opened| Ok(opened?)) {
            Ok(changes) => {
                let mut task = JoinSet::new();
                task.spawn(follow(
                    Arc::downgrade(&self.inner),
                    container.clone(),
                    netns,
                    changes,
                    is_outdated,
                ));
                self.inner.routing_watches.0.lock().insert(container, task);
            }
            Err(error) => tracing::warn!(
                container.id = %container,
                error = causes(&error),
                "can't follow a container's routing"
            ),
        }
    }

    /// Stops following a container that has left its last network.
    pub(super) fn unwatch_routing(&self, container: &str) {
        if self.endpoints(container).is_empty() {
            self.inner.routing_watches.0.lock().remove(container);
        }
    }

    async fn update_routing(&self, container: &str, netns: &Path) -> Result<()> {
        let endpoints: Vec<(NetworkId, Definition, Local)> = {
            let entries = self.inner.shared.lock();
            let own = entries.iter().filter_map(|(id, entry)| {
                let local =
                    entry.locals.values().find(|local| local.container_id.as_str() == container)?;
                Some((id.clone(), Definition::of(entry.definition.as_ref()?).ok()?, local.clone()))
            });
            own.collect()
        };
        let netns = netns.to_owned();
        let changed = spawn_blocking(|| netns::run_in(netns, || inspect(endpoints))).await;
        for (id, routing) in changed.map_err(|_| Error::Interrupted)??? {
            let container = container.to_owned();
            self.change(move |state| state.set_routing(&id, &container, routing)).await?;
        }
        Ok(())
    }
}

async fn follow_host(inner: Weak<Inner>, changes: RoutingChanges) -> Option<()> {
    loop {
        changes.next().await;
        tokio::time::sleep(PAUSE).await;
        changes.skip();
        Overlays { inner: inner.upgrade()? }
            .change(OverlayState::follow_host_routing)
            .await
            .ok()?;
    }
}

async fn follow(
    inner: Weak<Inner>,
    container: ContainerId,
    netns: PathBuf,
    changes: RoutingChanges,
    is_outdated: bool,
) {
    if !is_outdated {
        changes.next().await;
    }
    loop {
        tokio::time::sleep(PAUSE).await;
        changes.skip();
        let Some(inner) = inner.upgrade() else { return };
        if let Err(error) = (Overlays { inner }).update_routing(&container, &netns).await {
            // The container may just have ended.
            tracing::debug!(
                container.id = %container,
                error = causes(&error),
                "can't read a container's routing"
            );
        }
        changes.next().await;
    }
}

/// Runs in a container's namespace. Returns the networks on which its routing has changed.
fn inspect(endpoints: Vec<(NetworkId, Definition, Local)>) -> Result<Vec<(NetworkId, OwnRouting)>> {
    let seen = container::observe()?;
    let mut changed = Vec::new();
    for (id, definition, local) in endpoints {
        let routing = OwnRouting::of(&definition, &local, &seen);
        if routing.has_guests
            && let Err(error) = container::route_forwarded_answers(&local.attachment)
        {
            tracing::warn!(
                container.id = %local.container_id,
                error = causes(&error),
                "a task's guests can't answer on ingress ports"
            );
        }
        if routing != local.routing {
            changed.push((id, routing));
        }
    }
    Ok(changed)
}
