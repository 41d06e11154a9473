//! What a swarm has already, as far as it matters to a project.

use std::collections::{BTreeMap, BTreeSet};

use serde::de::IgnoredAny;
use swarm_client::objects::{Node, NodeId, Service, Task};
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
    pub(crate) fn holders(&self, volume: &String) -> Vec<NodeId> {
        let lists = self.swarm().0;
        let mounts = |task: &&Task| {
            task.runs() && task.spec.container.mounts.iter().any(|it| it.source == *volume)
        };
        let in_use = lists.tasks.iter().filter(mounts).map(|task| &task.node_id.0);
        // The managers know these even while the node is down.
        let slots = lists.observations.iter().flat_map(|it| &it.slots);
        let (of_removed_services, tracked): (Vec<_>, Vec<_>) = slots
            .filter(|slot| slot.volume_names.contains(volume))
            .partition(|slot| slot.service_id.is_empty());
        // Whether each copy is empty. A report lags by seconds, so the node that answers was asked itself.
        let mut copies = BTreeMap::from([(&self.node().0, false)]);
        for node in lists.observations.iter().flat_map(|it| &it.nodes) {
            let found = node.report.iter().flat_map(|it| &it.volumes).find(|it| it.name == *volume);
            copies.extend(found.map(|it| (&node.node_id, it.is_empty)));
        }
        copies.retain(|node, _| **node != self.node().0 || self.volumes.contains(volume));
        // Since a service's removal, its data may have been deleted, or replaced by a copy elsewhere. So its record
        // stands in only for the report of a node that is down.
        let down = lists.nodes.iter().filter(|node| node.is_down()).map(|node| &node.id.0);
        copies.extend(
            down.filter(|id| of_removed_services.iter().any(|slot| slot.node_id == **id))
                .map(|id| (id, false)),
        );
        let filled = copies.iter().filter(|(_, is_empty)| !**is_empty).map(|(node, _)| *node);
        let evidence: [Vec<&String>; 4] = [
            in_use.collect(),
            tracked.iter().map(|slot| &slot.node_id).collect(),
            filled.collect(),
            copies.keys().copied().take(1).collect(),
        ];
        evidence
            .into_iter()
            .find(|nodes| !nodes.is_empty())
            .into_iter()
            .flatten()
            .cloned()
            .map(NodeId)
            .collect()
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
