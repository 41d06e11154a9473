//! The requirements that a task has for its node, computed once for all tasks with the same requirements.
//!
//! Tasks with equal demands are placed as one group, so nodes are filtered only once for all of them. Demands are
//! ordered, so that groups have a fixed order, regardless of the order in which their tasks arrived.

use std::collections::BTreeSet;

use swarm_proto::v1::disk_report::Level;
use swarm_proto::v1::generic_resource::Resource;
use swarm_proto::v1::placement_preference::Preference;
use swarm_proto::v1::port_config::PublishMode;
use swarm_proto::v1::{Endpoint, Mount, Placement, Resources, Task, TaskSpec, mount, task_spec};

use crate::affinity::Affinity;
use crate::disk;
use crate::failures::VersionedService;
use crate::image::LocalImageNeeds;
use crate::node::NodeInfo;
use crate::overlay::{Mix, OverlayNeeds};
use crate::policy::PolicyNeeds;
use crate::successor;
use crate::volumes::{Request, cluster_mounts};
use swarm_task_rules::placement::constraint::{self, Constraint, Label};

/// The number of placement preferences that are used: each one adds a level to the tree of nodes.
pub const PREFERENCES_MAX: usize = 32;

/// A port published on the node itself: protocol and number.
pub(crate) type HostPort = (i32, u32);

/// Everything that decides where a task may run and where it should run.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Demand {
    pub(crate) service: VersionedService,
    pub(crate) nano_cpus: i64,
    pub(crate) memory_bytes: i64,
    /// (kind, amount)
    pub(crate) generic: Vec<(String, i64)>,
    pub(crate) overlay: OverlayNeeds,
    pub(crate) policy: PolicyNeeds,
    pub(crate) plugins: Plugins,
    /// Constraints on the node itself; those on other services are in `affinity`.
    pub(crate) constraints: Vec<Constraint>,
    pub(crate) affinity: Affinity,
    /// (operating system, architecture); empty means any.
    pub(crate) platforms: Vec<(String, String)>,
    pub(crate) local_image: Option<LocalImageNeeds>,
    /// A node whose disk has reached this level is refused.
    pub(crate) disk_limit: Level,
    pub(crate) host_ports: BTreeSet<HostPort>,
    pub(crate) max_replicas: u64,
    pub(crate) spread: Vec<Label>,
    /// Node IDs to use only as a last resort; the first one is tried first.
    pub(crate) avoided: Vec<String>,
    /// The ID of the node with the standby of the data that the task takes along.
    pub(crate) head_start: Option<String>,
    pub(crate) volumes: Vec<Request>,
    /// For a successor whose service limits its tasks per node: the ID of its predecessor's node.
    vacated: Option<String>,
}

/// The plugins that a task needs, by name.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Plugins {
    pub(crate) volume: BTreeSet<String>,
    pub(crate) network: BTreeSet<String>,
    pub(crate) log: Option<String>,
}

/// The part of a demand that does not depend on the other tasks of a node. Many services share the same one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Needs {
    pub(crate) overlay: OverlayNeeds,
    pub(crate) policy: PolicyNeeds,
    pub(crate) plugins: Plugins,
    pub(crate) constraints: Vec<Constraint>,
    pub(crate) platforms: Vec<(String, String)>,
}

impl Demand {
    /// The part of this demand that does not depend on the other tasks of a node.
    pub(crate) fn needs(&self) -> Needs {
        Needs {
            overlay: self.overlay,
            policy: self.policy.clone(),
            plugins: self.plugins.clone(),
            constraints: self.constraints.clone(),
            platforms: self.platforms.clone(),
        }
    }

    /// Whether the demand has these needs.
    pub(crate) fn has_needs(&self, needs: &Needs) -> bool {
        self.overlay == needs.overlay
            && self.policy == needs.policy
            && self.plugins == needs.plugins
            && self.constraints == needs.constraints
            && self.platforms == needs.platforms
    }

    /// How many tasks of the same service count towards its limits on a node.
    pub(crate) fn rivals_on(&self, node: &NodeInfo) -> u64 {
        let is_vacated = self.vacated.as_ref() == Some(&node.node.id);
        let active = node.active_of(&self.service.service_id);
        let has_replaced = active > node.staying_of(&self.service.service_id);
        active - u64::from(is_vacated && has_replaced)
    }

    pub(crate) fn new(task: &Task, mix: Mix) -> Self {
        let default = TaskSpec::default();
        let spec = task.spec.as_deref().unwrap_or(&default);
        let reservations = task.reservations();
        let placement = spec.placement.as_ref();
        // The control service has validated the constraints. As in SwarmKit, a malformed list filters nothing.
        let mut constraints = placement
            .and_then(|placement| constraint::parse(&placement.constraints).ok())
            .unwrap_or_default();
        let affinity = placement.map(|placement| Affinity::new(placement, &constraints));
        constraints.retain(|constraint| constraint.affinity_term().is_none());
        let affinity = affinity.unwrap_or_default();
        let max_replicas = placement.map_or(0, |placement| placement.max_replicas);
        // Without limits, the successors of a service keep one demand, and are placed together.
        let has_limits = max_replicas > 0 || !affinity.required.is_empty();
        let vacated = successor::link(task).filter(|_| has_limits);
        Self {
            service: VersionedService::of(task),
            nano_cpus: reservations.map_or(0, |reservations| reservations.nano_cpus),
            memory_bytes: reservations.map_or(0, |reservations| reservations.memory_bytes),
            generic: reservations.map_or_default(generic),
            overlay: OverlayNeeds::of(task, mix),
            policy: PolicyNeeds::of(task),
            plugins: plugins(task, spec),
            constraints,
            affinity,
            platforms: placement.map_or_default(platforms),
            local_image: LocalImageNeeds::of(task),
            disk_limit: disk::limit(task),
            host_ports: task.endpoint.as_ref().map_or_default(host_ports),
            max_replicas,
            spread: placement.map_or_default(spread),
            avoided: avoided(task),
            head_start: None,
            volumes: cluster_mounts(spec).map(Request::from).collect(),
            vacated: vacated.map(|link| link.node_id.clone()),
        }
    }
}

/// The ports that a task publishes on the node itself.
pub(crate) fn host_ports(endpoint: &Endpoint) -> BTreeSet<HostPort> {
    let host = |port: &&swarm_proto::v1::PortConfig| {
        port.publish_mode == PublishMode::Host as i32 && port.published_port != 0
    };
    endpoint.ports.iter().filter(host).map(|port| (port.protocol, port.published_port)).collect()
}

/// Normalises the name of an architecture.
pub(crate) fn architecture(name: &str) -> &str {
    match name {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

fn generic(reservations: &Resources) -> Vec<(String, i64)> {
    let amount = |resource: &swarm_proto::v1::GenericResource| match &resource.resource {
        Some(Resource::DiscreteResourceSpec(discrete)) => {
            Some((discrete.kind.clone(), discrete.value))
        }
        // Tasks can only request amounts; the control service refuses everything else.
        _ => None,
    };
    reservations.generic.iter().filter_map(amount).collect()
}

fn avoided(task: &Task) -> Vec<String> {
    let moves = task.move_failures.iter().flat_map(|failures| &failures.node_ids);
    let restarts = task.restart_backoff.iter().flat_map(|backoff| &backoff.node_ids);
    moves.chain(restarts).cloned().collect()
}

fn platforms(placement: &Placement) -> Vec<(String, String)> {
    let platform = |platform: &swarm_proto::v1::Platform| {
        (platform.os.clone(), architecture(&platform.architecture).to_owned())
    };
    placement.platforms.iter().map(platform).collect()
}

fn spread(placement: &Placement) -> Vec<Label> {
    let label = |preference: &swarm_proto::v1::PlacementPreference| match &preference.preference {
        Some(Preference::Spread(spread)) => Label::parse(&spread.spread_descriptor),
        None => None,
    };
    placement.preferences.iter().filter_map(label).take(PREFERENCES_MAX).collect()
}

fn plugins(task: &Task, spec: &TaskSpec) -> Plugins {
    let mounts: &[Mount] = match &spec.runtime {
        Some(task_spec::Runtime::Container(container)) => &container.mounts,
        _ => &[],
    };
    let network = |attachment: &swarm_proto::v1::NetworkAttachment| {
        let driver = attachment.network.as_ref()?.driver_state.as_ref()?;
        (!driver.name.is_empty()).then(|| driver.name.clone())
    };
    let log = spec.log_driver.as_ref().map(|driver| driver.name.clone());
    Plugins {
        volume: mounts.iter().filter_map(volume_plugin).collect(),
        network: task.networks.iter().filter_map(network).collect(),
        log: log.filter(|name| !name.is_empty() && name != "none"),
    }
}

fn volume_plugin(mount: &Mount) -> Option<String> {
    if mount.r#type != mount::Type::Volume as i32 {
        return None;
    }
    let driver = mount.volume_options.as_ref()?.driver_config.as_ref()?;
    (!driver.name.is_empty() && driver.name != "local").then(|| driver.name.clone())
}
