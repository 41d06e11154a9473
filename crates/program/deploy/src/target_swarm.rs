//! The swarm to which a project is deployed: what it has already, as far as that matters to the project.

use std::collections::BTreeSet;

use serde::de::IgnoredAny;
use serde_json::Value;
use swarm_client::objects::{Node, NodeId, Service, Task};
use swarm_status::{Lists, Snapshot};

use crate::daemon::{Daemon, encoded, with_labels};
use crate::project::{Named, Project, StoredFile, Volume, text_of};
use crate::survey::Findings;

static NO_LISTS: Lists = Lists {
    nodes: Vec::new(),
    services: Vec::new(),
    tasks: Vec::new(),
    networks: Vec::new(),
    volumes: Vec::new(),
    observations: None,
};

/// The swarm as the manager that answers describes it.
pub(crate) struct TargetSwarm {
    pub(crate) snapshot: Snapshot,
    /// The external secrets and configs that exist.
    pub(crate) secrets: BTreeSet<String>,
    pub(crate) configs: BTreeSet<String>,
    /// Whether `docker compose up` runs the project on the node that answers.
    pub(crate) runs_compose: bool,
    /// Whether this command runs on the node that answers.
    pub(crate) is_local: bool,
    /// What the survey has found, by the names of the services.
    pub(crate) findings: Named<Findings>,
    pub(crate) cluster_volumes: BTreeSet<String>,
    /// Those drivers of the project's volumes that are CSI plugins.
    pub(crate) csi_drivers: BTreeSet<String>,
}

impl TargetSwarm {
    pub(crate) fn read(daemon: &mut Daemon, project: &Project) -> anyhow::Result<Self> {
        let snapshot = daemon.snapshot(&project.name)?;
        // Tasks inherit the first label from images that Compose has built, but not the second.
        let labels = [
            &format!("com.docker.compose.project={}", project.name),
            "com.docker.compose.config-hash",
        ];
        let containers: Option<Vec<IgnoredAny>> =
            daemon.find(&with_labels("/containers/json", &labels))?;
        Ok(Self {
            secrets: existing_externals(daemon, "secrets", &project.secrets)?,
            configs: existing_externals(daemon, "configs", &project.configs)?,
            runs_compose: containers.is_some_and(|all| !all.is_empty()),
            is_local: daemon.is_local(),
            cluster_volumes: cluster_volumes(daemon, project)?,
            csi_drivers: csi_drivers(daemon, project)?,
            ..Self::new(snapshot)
        })
    }

    /// A swarm of which only the snapshot is known.
    pub(crate) fn new(snapshot: Snapshot) -> Self {
        Self {
            snapshot,
            secrets: BTreeSet::new(),
            configs: BTreeSet::new(),
            runs_compose: false,
            is_local: false,
            findings: Named::new(),
            cluster_volumes: BTreeSet::new(),
            csi_drivers: BTreeSet::new(),
        }
    }

    /// Makes it look as if these services were gone.
    pub(crate) fn forget_services(&mut self, names: &[String]) {
        let Some(lists) = &mut self.snapshot.lists else { return };
        lists.services.retain(|service| !names.contains(&service.spec.name));
        if let Some(observations) = &mut lists.observations {
            observations.routes.retain(|route| !names.contains(&route.service_name));
        }
    }

    pub(crate) fn swarm(&self) -> Swarm<'_> {
        Swarm::of(&self.snapshot)
    }

    /// The node that answers.
    pub(crate) fn node(&self) -> &NodeId {
        &self.snapshot.info.swarm.node_id
    }

    pub(crate) fn is_viewer(&self) -> bool {
        self.snapshot.info.swarm.user.as_ref().is_some_and(|user| user.role == "viewer")
    }

    pub(crate) fn is_deployer(&self) -> bool {
        self.snapshot.info.swarm.user.as_ref().is_some_and(|user| user.role == "deployer")
    }
}

/// The names of the external secrets or configs that the swarm has. `kind` is their part of the API's path.
fn existing_externals(
    daemon: &mut Daemon,
    kind: &str,
    files: &Named<StoredFile>,
) -> anyhow::Result<BTreeSet<String>> {
    let mut existing = BTreeSet::new();
    for file in files.values().filter(|file| file.external) {
        if daemon.find::<IgnoredAny>(&format!("/{kind}/{}", encoded(&file.name)))?.is_some() {
            existing.insert(file.name.clone());
        }
    }
    Ok(existing)
}

/// The names of the swarm's cluster volumes. A local volume may have the same name, so only the list tells them apart.
fn cluster_volumes(daemon: &mut Daemon, project: &Project) -> anyhow::Result<BTreeSet<String>> {
    if project.volumes.is_empty() {
        return Ok(BTreeSet::new());
    }
    let list: Value = daemon.find("/volumes")?.unwrap_or_default();
    let volumes = list["Volumes"].as_array().into_iter().flatten();
    let names = volumes
        .filter(|volume| volume["ClusterVolume"].is_object())
        .map(|volume| text_of(&volume["Name"]));
    Ok(names.collect())
}

/// The project's volume drivers that are CSI plugins. Nodes name those plugins, whether they are managed or not.
fn csi_drivers(daemon: &mut Daemon, project: &Project) -> anyhow::Result<BTreeSet<String>> {
    let drivers = BTreeSet::from_iter(project.volumes.values().filter_map(Volume::driver));
    if drivers.is_empty() {
        return Ok(BTreeSet::new());
    }
    let nodes: Vec<Value> = daemon.find("/nodes")?.unwrap_or_default();
    let plugins =
        nodes.iter().filter_map(|node| node["Description"]["CSIInfo"].as_array()).flatten();
    let untagged = |name: &str| name.trim_suffix(":latest").to_owned();
    let names =
        BTreeSet::from_iter(plugins.map(|plugin| untagged(&text_of(&plugin["PluginName"]))));
    Ok(drivers
        .into_iter()
        .filter(|driver| names.contains(&untagged(driver)))
        .map(str::to_owned)
        .collect())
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

    /// The tasks of a service. Of a job, only the last run counts.
    pub(crate) fn tasks(self, service: &'a Service) -> impl Iterator<Item = &'a Task> {
        let run = service.job_status.as_ref().map_or(0, |job| job.job_iteration.index);
        self.0
            .tasks
            .iter()
            .filter(move |task| task.service_id == service.id && task.job_iteration.index == run)
    }
}
