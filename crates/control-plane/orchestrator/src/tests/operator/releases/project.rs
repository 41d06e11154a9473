//! The stack, with the specifications that `swarm deploy` makes of such a Compose file.
//!
//! ```text
//!  db ──► migrate ──► web
//!     ──► worker, seed
//! ```

use std::collections::BTreeMap;

use swarm_proto::releases::ServiceContent;
use swarm_proto::stack::STACK_LABEL;
use swarm_proto::v1::port_config::PublishMode;
use swarm_proto::v1::restart_policy::RestartCondition;
use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::update_config::{FailureAction, UpdateOrder};
use swarm_proto::v1::{
    Annotations, ContainerSpec, EndpointSpec, FileTarget, HealthConfig, LocalImage, Mount,
    Placement, PortConfig, ReplicatedJob, ReplicatedService, RestartPolicy, Secret,
    SecretReference, SecretSpec, ServiceSpec, Task, TaskSpec, UpdateConfig, mount,
    secret_reference,
};
use swarm_store::Tables;
use swarm_task_rules::labels::features::group::PATIENT;
use swarm_task_rules::labels::features::rerun::RERUN;

use super::nodes::Quality;
use crate::options::scale::replicas;
use crate::tests::world::build_of;

pub(super) const STACK: &str = "shop";
pub(super) const SECRET: &str = "shop_token";
/// Where the database and the web server should listen.
pub(super) const PORT: u32 = 80;

/// A service of the stack.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Name {
    /// It has data, and starts slowly.
    Db,
    /// A job.
    Migrate,
    Web,
    /// The project may lack it.
    Worker,
    /// A one-off that is no job.
    Seed,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Project {
    pub(super) services: BTreeMap<Name, Definition>,
    /// The data of the secret.
    pub(super) token: String,
    /// How many tasks of a service may share a node; zero for any number.
    pub(super) max_per_node: u64,
}

/// All that varies in a service's specification, except for the secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Definition {
    pub(super) build: String,
    pub(super) replicas: u64,
    pub(super) env: Vec<String>,
    pub(super) health_retries: i32,
}

impl Name {
    pub(super) const ALL: [Self; 5] =
        [Self::Db, Self::Migrate, Self::Web, Self::Worker, Self::Seed];

    pub(super) fn full(self) -> &'static str {
        match self {
            Self::Db => "shop_db",
            Self::Migrate => "shop_migrate",
            Self::Web => "shop_web",
            Self::Worker => "shop_worker",
            Self::Seed => "shop_seed",
        }
    }

    pub(super) fn parse(full: &str) -> Self {
        Self::ALL.into_iter().find(|name| name.full() == full).expect("a service of the stack")
    }

    pub(super) fn of_task(task: &Task) -> Self {
        Self::parse(task.service_annotations.as_ref().map_or("", |it| &it.name))
    }

    pub(super) fn dependency(self) -> Option<Self> {
        match self {
            Self::Db => None,
            Self::Migrate | Self::Worker | Self::Seed => Some(Self::Db),
            Self::Web => Some(Self::Migrate),
        }
    }

    /// Whether its program exits when it has done its work.
    pub(super) fn is_one_off(self) -> bool {
        matches!(self, Self::Migrate | Self::Seed)
    }

    pub(super) fn has_port(self) -> bool {
        matches!(self, Self::Db | Self::Web)
    }

    fn has_secret(self) -> bool {
        self != Self::Db
    }
}

impl Project {
    pub(super) fn new() -> Self {
        let names = [Name::Db, Name::Migrate, Name::Web, Name::Worker];
        let services = names.into_iter().map(|name| (name, Definition::first(name))).collect();
        Self { services, token: "first".to_owned(), max_per_node: 0 }
    }

    /// What a client sends for a service. `present` is what it has seen of it.
    pub(super) fn content(&self, name: Name, present: Option<ServiceSpec>) -> ServiceContent {
        ServiceContent {
            spec: Some(self.spec(name)),
            after: name.dependency().map(|it| it.full().to_owned()).into_iter().collect(),
            judged_spec: present,
            ..ServiceContent::default()
        }
    }

    fn spec(&self, name: Name) -> ServiceSpec {
        let definition = &self.services[&name];
        let mut annotations = annotations(name.full());
        if matches!(name, Name::Db | Name::Migrate) {
            annotations.labels.insert(PATIENT.to_owned(), "true".to_owned());
        }
        let mut mode = Mode::Replicated(ReplicatedService { replicas: definition.replicas });
        let mut condition = RestartCondition::OnFailure;
        let mut update = UpdateConfig { parallelism: 1, ..UpdateConfig::default() };
        update.set_failure_action(FailureAction::Rollback);
        match name {
            Name::Migrate => {
                annotations.labels.insert(RERUN.to_owned(), "on-change".to_owned());
                mode =
                    Mode::ReplicatedJob(ReplicatedJob { max_concurrent: 1, total_completions: 1 });
                condition = RestartCondition::None;
            }
            Name::Web => update.set_order(UpdateOrder::StartFirst),
            Name::Seed => update.set_failure_action(FailureAction::Continue),
            Name::Db | Name::Worker => {}
        }
        let task = TaskSpec {
            runtime: Some(Runtime::Container(definition.container(name))),
            restart: Some(RestartPolicy { condition: condition.into(), ..Default::default() }),
            placement: Some(Placement { max_replicas: self.max_per_node, ..Placement::default() }),
            ..TaskSpec::default()
        };
        let mut port = PortConfig { target_port: PORT, ..PortConfig::default() };
        port.set_publish_mode(PublishMode::Host);
        let ports = name.has_port().then_some(port).into_iter().collect();
        ServiceSpec {
            annotations: Some(annotations),
            task: Some(task.into()),
            mode: Some(mode),
            update: (name != Name::Migrate).then_some(update),
            endpoint: Some(EndpointSpec { ports, ..EndpointSpec::default() }),
            ..ServiceSpec::default()
        }
    }
}

impl Definition {
    pub(super) fn first(name: Name) -> Self {
        let replicas = if name == Name::Web { 2 } else { 1 };
        Self { build: Quality::Good.build(0), replicas, env: Vec::new(), health_retries: 3 }
    }

    pub(super) fn of(spec: &ServiceSpec) -> Self {
        Self::of_task(spec.task.as_deref().expect("a task"), replicas(spec).unwrap_or(1))
    }

    pub(super) fn of_task(spec: &TaskSpec, replicas: u64) -> Self {
        let container = container(spec);
        Self {
            build: build_of(spec).to_owned(),
            replicas,
            env: container.env.clone(),
            health_retries: container.healthcheck.as_ref().map_or(0, |it| it.retries),
        }
    }

    fn container(&self, name: Name) -> ContainerSpec {
        let mut volume =
            Mount { source: "shop_data".into(), target: "/data".into(), ..Mount::default() };
        volume.set_type(mount::Type::Volume);
        let file = FileTarget { name: "token".into(), ..FileTarget::default() };
        let secret = SecretReference {
            secret_name: SECRET.to_owned(),
            target: Some(secret_reference::Target::File(file)),
            ..SecretReference::default()
        };
        let health = HealthConfig { retries: self.health_retries, ..HealthConfig::default() };
        ContainerSpec {
            image: format!("{}:latest", name.full()),
            local_image: Some(LocalImage { id: self.build.clone(), ..LocalImage::default() }),
            env: self.env.clone(),
            healthcheck: Some(health),
            mounts: (name == Name::Db).then_some(volume).into_iter().collect(),
            secrets: name.has_secret().then_some(secret).into_iter().collect(),
            ..ContainerSpec::default()
        }
    }
}

pub(super) fn secret_spec(name: &str, data: &str) -> SecretSpec {
    let data = data.as_bytes().to_vec();
    SecretSpec { annotations: Some(annotations(name)), data, ..SecretSpec::default() }
}

/// The data that a task finds in its secret; `None` if it has no secret.
pub(super) fn token_of(tables: &Tables, spec: &TaskSpec) -> Option<String> {
    let reference = container(spec).secrets.first()?;
    Some(tables.get::<Secret>(&reference.secret_id).map_or("deleted".to_owned(), |it| data_of(it)))
}

pub(super) fn data_of(secret: &Secret) -> String {
    String::from_utf8_lossy(&secret.spec.as_ref().expect("a specification").data).into_owned()
}

pub(super) fn container(spec: &TaskSpec) -> &ContainerSpec {
    match &spec.runtime {
        Some(Runtime::Container(container)) => container,
        _ => panic!("the stack runs containers"),
    }
}

pub(super) fn container_mut(spec: &mut ServiceSpec) -> &mut ContainerSpec {
    match &mut spec.task.get_or_insert_default().runtime {
        Some(Runtime::Container(container)) => container,
        _ => panic!("the stack runs containers"),
    }
}

fn annotations(name: &str) -> Annotations {
    let labels = [(STACK_LABEL.to_owned(), STACK.to_owned())].into();
    Annotations { name: name.to_owned(), labels, ..Annotations::default() }
}
