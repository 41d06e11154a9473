//! What a swarm has already, as far as it matters to a project.

use std::collections::{BTreeMap, BTreeSet};

use serde::de::IgnoredAny;
use swarm_client::objects::{Node, NodeId, Service, Task};
use swarm_proto::reports::{SlotVolumes, Volume};
use swarm_status::{Lists, Snapshot};

use crate::daemon::{Daemon, encoded, with_labels};
use crate::project::Project;

static NO_LISTS: Lists = Lists {
    nodes: Vec::new(),
    services: Vec::new(),
    tasks: Vec::new(),
    networks: Vec::new(),
    observations: None,
};

pub(crate) struct Site {
    pub(crate) snapshot: Snapshot,
    /// The project's volumes that the node which answers has.
    pub(crate) volumes: BTreeSet<String>,
    /// The external secrets and configs that exist.
    pub(crate) secrets: BTreeSet<String>,
    pub(crate) configs: BTreeSet<String>,
    /// Whether `docker compose up` runs the project on that node.
    pub(crate) runs_compose: bool,
}

impl Site {
    pub(crate) fn read(daemon: &mut Daemon, project: &Project) -> anyhow::Result<Self> {
        let snapshot = daemon.snapshot(&project.name)?;
        // Tasks inherit the first label from images that Compose has built, but not the second.
        let labels = [
            &format!("com.docker.compose.project={}", project.name),
            "com.docker.compose.config-hash",
        ];
        let containers: Option<Vec<IgnoredAny>> =
            daemon.find(&with_labels("/containers/json", &labels))?;
        let mut existing = |list: &str, names: Vec<&String>| {
            let mut found = BTreeSet::new();
            for name in names {
                found.extend(
                    daemon
                        .find::<IgnoredAny>(&format!("/{list}/{}", encoded(name)))?
                        .map(|_| name.clone()),
                );
            }
            anyhow::Ok(found)
        };
        let [secrets, configs] = [&project.secrets, &project.configs]
            .map(|all| all.values().filter(|it| it.external).map(|it| &it.name).collect());
        Ok(Self {
            snapshot,
            volumes: existing("volumes", project.volumes.values().map(|it| &it.name).collect())?,
            secrets: existing("secrets", secrets)?,
            configs: existing("configs", configs)?,
            runs_compose: containers.is_some_and(|all| !all.is_empty()),
        })
    }

    pub(crate) fn swarm(&self) -> Swarm<'_> {
        Swarm::of(&self.snapshot)
    }

    /// The node that answers.
    pub(crate) fn node(&self) -> &NodeId {
        &self.snapshot.info.swarm.node_id
    }

    /// The nodes with a volume's current data, by the best evidence that there is.
    pub(crate) fn holders(&self, volume: &str) -> Vec<NodeId> {
        let copies = self.copies(volume);
        let filled = copies.iter().filter(|(_, is_empty)| !**is_empty).map(|(node, _)| *node);
        let recorded = self.records_of_removed_services(volume).map(|slot| &slot.node_id);
        let evidence: [Vec<&String>; 3] = [
            self.nodes_in_use(volume),
            filled.collect(),
            recorded
                .filter(|node| copies.contains_key(node))
                .chain(copies.keys().copied())
                .take(1)
                .collect(),
        ];
        let best = evidence.into_iter().find(|nodes| !nodes.is_empty());
        best.into_iter().flatten().cloned().map(NodeId).collect()
    }

    /// The nodes on which tasks run with a volume, or else those on which the slots of services have it.
    pub(crate) fn nodes_in_use(&self, volume: &str) -> Vec<&String> {
        let mounts = |task: &&Task| {
            task.runs() && task.spec.container.mounts.iter().any(|it| it.source == volume)
        };
        let running = self.swarm().0.tasks.iter().filter(mounts).map(|task| &task.node_id.0);
        let running: Vec<_> = running.collect();
        if !running.is_empty() {
            return running;
        }
        // The managers know these even while the node is down.
        let tracked = self.records(volume).filter(|slot| slot.removed_service_name.is_empty());
        tracked.map(|slot| &slot.node_id).collect()
    }

    /// The nodes that have a volume, and whether it is empty there. A node that is down counts if a record names it.
    pub(crate) fn copies(&self, volume: &str) -> BTreeMap<&String, bool> {
        let lists = self.swarm().0;
        // A report lags by seconds, so the node that answers was asked itself.
        let mut copies = BTreeMap::from([(&self.node().0, false)]);
        for node in lists.observations.iter().flat_map(|it| &it.nodes) {
            let found = node.report.iter().flat_map(|it| &it.volumes).find(|it| it.name == volume);
            copies.extend(found.map(|it| (&node.node_id, it.is_empty)));
        }
        let is_down = |id: &&String| lists.nodes.iter().any(|it| it.id.0 == **id && it.is_down());
        let unseen = self.records(volume).map(|slot| &slot.node_id).filter(is_down);
        copies.extend(unseen.map(|id| (id, false)));
        copies.retain(|node, _| **node != self.node().0 || self.volumes.contains(volume));
        copies
    }

    /// Whether a volume is still on the node where a removed service last had it.
    pub(crate) fn has_recorded_copy(&self, volume: &str) -> bool {
        let copies = self.copies(volume);
        self.records_of_removed_services(volume).any(|slot| copies.contains_key(&slot.node_id))
    }

    pub(crate) fn records_of_removed_services(
        &self,
        volume: &str,
    ) -> impl Iterator<Item = &SlotVolumes> {
        self.records(volume).filter(|slot| !slot.removed_service_name.is_empty())
    }

    fn records(&self, volume: &str) -> impl Iterator<Item = &SlotVolumes> {
        let slots = self.swarm().0.observations.iter().flat_map(|it| &it.slots);
        slots.filter(move |slot| slot.volume_names.iter().any(|name| name == volume))
    }

    pub(crate) fn reported_volumes(&self, node_id: &str) -> impl Iterator<Item = &Volume> {
        let mut nodes = self.swarm().0.observations.iter().flat_map(|it| &it.nodes);
        let report = nodes.find(|node| node.node_id == node_id).and_then(|it| it.report.as_ref());
        report.into_iter().flat_map(|it| &it.volumes)
    }

    pub(crate) fn is_deployer(&self) -> bool {
        self.snapshot.info.swarm.user.as_ref().is_some_and(|user| user.role == "deployer")
    }
}

/// Lookups in a snapshot.
#[derive(Clone, Copy)]
pub(crate) struct Swarm<'a>(pub(crate) &'a Lists);

impl<'a> Swarm<'a> {
    pub(crate) fn of(snapshot: &'a Snapshot) -> Self {
        Self(snapshot.lists.as_ref().unwrap_or(&NO_LISTS))
    }

    pub(crate) fn service(self, name: &str) -> Option<&'a Service> {
        self.0.services.iter().find(|service| service.spec.name == name)
    }

    pub(crate) fn node(self, id: &NodeId) -> Option<&'a Node> {
        self.0.nodes.iter().find(|node| node.id == *id)
    }

    /// Of a job, only the last run counts.
    pub(crate) fn tasks(self, service: &'a Service) -> impl Iterator<Item = &'a Task> {
        let run = service.job_status.as_ref().map_or(0, |job| job.job_iteration.index);
        self.0
            .tasks
            .iter()
            .filter(move |task| task.service_id == service.id && task.job_iteration.index == run)
    }
}
