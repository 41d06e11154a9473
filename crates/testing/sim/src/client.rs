//! Simulated clients. Each one changes its own objects, with one request at a time, and remembers the acknowledgements.

mod configs;
mod labels;
pub(crate) mod networks;
mod services;

use std::collections::BTreeMap;
use std::time::Duration;

use swarm_orchestrator::{cron, revise};
use swarm_proto::v1::endpoint_spec::ResolutionMode;
use swarm_proto::v1::node_spec::Availability;
use swarm_proto::v1::port_config::PublishMode;
use swarm_proto::v1::restart_policy::RestartCondition;
use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::update_config::FailureAction;
use swarm_proto::v1::{
    Annotations, ContainerSpec, EndpointSpec, GlobalJob, GlobalService, JobStatus, Node, NodeSpec,
    Placement, PortConfig, ReplicatedJob, ReplicatedService, RestartPolicy, Service, ServiceSpec,
    TaskSpec, UpdateConfig, Version, task_spec,
};
use swarm_store::{Error, Transaction};

use crate::checks::moves::REBALANCE_LABEL;
use crate::checks::{Key, REVISION_LABEL};
use crate::random::Random;

use services::{AFFINITY, ANTI_AFFINITY, FLAKY, GLOBAL, GLOBAL_JOB, JOB, REBALANCED, WITH_PORT};

/// The number of services per client.
const SERVICES: usize = 8;
/// The maximum number of replicas.
const REPLICAS_MAX: usize = 5;

/// A client.
#[derive(Debug)]
pub(crate) struct Client {
    id: usize,
    /// The nodes whose availability this client changes.
    nodes: Vec<String>,
    /// The number of nodes.
    workers: usize,
    /// The last requested specs, by name.
    specs: BTreeMap<String, ServiceSpec>,
    pub(crate) waiting: Option<Waiting>,
    revision: u64,
    /// Whether it uses the labels for features that Docker doesn't have.
    has_labels: bool,
}

/// A pending request.
#[derive(Debug, Clone)]
pub(crate) struct Waiting {
    pub(crate) number: u64,
    pub(crate) write: ClientWrite,
    pub(crate) until: Duration,
}

/// A write to an object, with its revision.
#[derive(Debug, Clone)]
pub(crate) struct ClientWrite {
    pub(crate) key: Key,
    pub(crate) revision: u64,
    action: Action,
}

#[derive(Debug, Clone)]
enum Action {
    Put(Box<ServiceSpec>),
    Remove,
    RollBack,
    PutConfig(Annotations),
    Availability(Availability),
}

impl Client {
    pub(crate) fn new(id: usize, nodes: Vec<String>, workers: usize, has_labels: bool) -> Self {
        Self { id, nodes, workers, specs: BTreeMap::new(), waiting: None, revision: 0, has_labels }
    }

    /// The next write.
    pub(crate) fn next_write(&mut self, random: &mut Random) -> ClientWrite {
        self.revision += 1;
        let revision = self.revision;
        if !self.nodes.is_empty() && random.chance(250) {
            let node = self.nodes[random.below(self.nodes.len())].clone();
            let choices = [
                Availability::Active,
                Availability::Active,
                Availability::Drain,
                Availability::Pause,
            ];
            let availability = choices[random.below(choices.len())];
            return ClientWrite {
                key: Key::Node(node),
                revision,
                action: Action::Availability(availability),
            };
        }
        if self.has_labels && random.chance(200) {
            let name = configs::name(self.id);
            let mut annotations = annotations(&name, GLOBAL, revision);
            annotations.labels.extend(labels::stack(self.id));
            return ClientWrite {
                key: Key::Config(name),
                revision,
                action: Action::PutConfig(annotations),
            };
        }
        let number = random.below(SERVICES);
        let name = format!("s{}-{number}", self.id);
        let action = match self.specs.get(&name) {
            Some(_) if random.chance(120) => {
                self.specs.remove(&name);
                Action::Remove
            }
            Some(_) if number == FLAKY && random.chance(200) => Action::RollBack,
            before => {
                let mut spec = self.spec(before.cloned(), &name, number, revision, random);
                networks::add(&mut spec, before, (self.id, number), revision, random);
                if self.has_labels {
                    labels::add(&mut spec, self.id, number, random);
                }
                self.specs.insert(name.clone(), spec.clone());
                Action::Put(Box::new(spec))
            }
        };
        ClientWrite { key: Key::Service(name), revision, action }
    }

    /// The writes that make every node active again, and fix the service that may be broken.
    pub(crate) fn final_writes(&mut self) -> Vec<ClientWrite> {
        let nodes = self.nodes.clone();
        let active = nodes
            .into_iter()
            .map(|node| (Key::Node(node), Action::Availability(Availability::Active)));
        let name = format!("s{}-{FLAKY}", self.id);
        let mut random = Random::new(0);
        let last = self.specs.get(&name).cloned();
        let mut spec = last.unwrap_or_else(|| new_spec(None, FLAKY, &mut random));
        spec.task = Some(task(0, false, &mut random).into());
        let repaired = [(Key::Service(name), Action::Put(Box::new(spec)))];
        let writes: Vec<_> = active.chain(repaired).collect();
        let write = |(key, mut action)| {
            self.revision += 1;
            let revision = self.revision;
            if let (Key::Service(name), Action::Put(spec)) = (&key, &mut action) {
                spec.annotations = Some(annotations(name, FLAKY, revision));
            }
            ClientWrite { key, revision, action }
        };
        writes.into_iter().map(write).collect()
    }

    /// An updated spec, with another scale or another image.
    fn spec(
        &self,
        before: Option<ServiceSpec>,
        name: &str,
        number: usize,
        revision: u64,
        random: &mut Random,
    ) -> ServiceSpec {
        // If a service with a host port had more replicas than there are nodes, the extra replicas would wait for ever,
        // and so would updates: an update continues only when its new tasks run, as in SwarmKit.
        let has_port = number == WITH_PORT;
        let is_limited_to_nodes = has_port || number == ANTI_AFFINITY;
        let replicas_max = if is_limited_to_nodes { self.workers } else { REPLICAS_MAX };
        let replicas = random.below(replicas_max + 1) as u64;
        // Each client uses its own port, so that two replicas never share one.
        let port = has_port.then(|| 8000 + self.id as u32);
        let mut spec = before.unwrap_or_else(|| new_spec(port, number, random));
        spec.annotations = Some(annotations(name, number, revision));
        if number == FLAKY {
            let labels = &mut spec.annotations.get_or_insert_default().labels;
            labels.insert("swarm.restart.backoff".to_owned(), "20s".to_owned());
        }
        match (random.below(2), number) {
            (0, JOB) => spec.mode = Some(job(random)),
            (0, number) if ![GLOBAL, GLOBAL_JOB].contains(&number) => {
                spec.mode = Some(Mode::Replicated(ReplicatedService { replicas }));
            }
            _ => {
                let mut task = task(revision, is_job(number), random);
                if number == FLAKY && random.chance(500) {
                    let broken = if random.chance(500) { "absent" } else { "broken" };
                    set_image(&mut task, format!("{broken}:{revision}"));
                }
                spec.task = Some(task.into());
            }
        }
        if let Some(constraint) = constraint(name, number)
            && let Some(task) = spec.task.take()
        {
            let placement = Placement { constraints: vec![constraint], ..Placement::default() };
            let task = TaskSpec { placement: Some(placement), ..TaskSpec::clone(&task) };
            spec.task = Some(task.into());
        }
        spec
    }
}

/// The constraint that places a service with or without others.
fn constraint(name: &str, number: usize) -> Option<String> {
    match number {
        ANTI_AFFINITY => Some(format!("service.name!={name}")),
        AFFINITY => Some(format!("service.name=={name}")),
        _ => None,
    }
}

fn annotations(name: &str, number: usize, revision: u64) -> Annotations {
    let revision = revision.to_string();
    let moved = [
        (REBALANCE_LABEL, "true"),
        ("swarm.rebalance.cooldown", "3s"),
        ("swarm.drain", "start-first"),
    ];
    let moved = moved.into_iter().filter(|_| REBALANCED.contains(&number));
    let labels = moved.chain([(REVISION_LABEL, revision.as_str())]);
    let labels = labels.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    Annotations { name: name.to_owned(), labels, ..Annotations::default() }
}

fn is_job(number: usize) -> bool {
    [JOB, GLOBAL_JOB].contains(&number)
}

fn set_image(task: &mut TaskSpec, image: String) {
    if let Some(task_spec::Runtime::Container(container)) = &mut task.runtime {
        container.image = image;
    }
}

fn job(random: &mut Random) -> Mode {
    let max_concurrent = 1 + random.below(3) as u64;
    let total_completions = 1 + random.below(REPLICAS_MAX) as u64;
    Mode::ReplicatedJob(ReplicatedJob { max_concurrent, total_completions })
}

fn new_spec(port: Option<u32>, number: usize, random: &mut Random) -> ServiceSpec {
    let endpoint = port.map(|port| EndpointSpec {
        http: None,
        mode: ResolutionMode::Dnsrr.into(),
        ports: vec![PortConfig {
            target_port: 80,
            published_port: port,
            publish_mode: PublishMode::Host.into(),
            ..PortConfig::default()
        }],
    });
    let mode = match number {
        GLOBAL => Mode::Global(GlobalService {}),
        JOB => job(random),
        GLOBAL_JOB => Mode::GlobalJob(GlobalJob {}),
        _ => Mode::Replicated(ReplicatedService { replicas: 2 }),
    };
    let actions = [FailureAction::Rollback, FailureAction::Pause, FailureAction::Continue];
    let failure_action = match number {
        FLAKY => actions[random.below(actions.len())],
        _ => FailureAction::Continue,
    };
    let update = UpdateConfig {
        parallelism: random.below(3) as u64,
        failure_action: failure_action.into(),
        monitor: Some(swarm_proto::timestamp::from_duration(Duration::from_secs(1))),
        order: random.below(2) as i32,
        ..UpdateConfig::default()
    };
    ServiceSpec {
        task: Some(task(0, is_job(number), random).into()),
        mode: Some(mode),
        update: Some(update),
        rollback: Some(update),
        endpoint,
        ..ServiceSpec::default()
    }
}

fn task(revision: u64, is_job: bool, random: &mut Random) -> TaskSpec {
    let container =
        ContainerSpec { image: format!("image:{revision}"), ..ContainerSpec::default() };
    let delay = swarm_proto::timestamp::from_duration(random.millis(100, 5000));
    let condition = if is_job { RestartCondition::OnFailure } else { RestartCondition::Any };
    TaskSpec {
        runtime: Some(task_spec::Runtime::Container(container)),
        restart: Some(RestartPolicy {
            condition: condition.into(),
            delay: Some(delay),
            ..RestartPolicy::default()
        }),
        ..TaskSpec::default()
    }
}

impl ClientWrite {
    pub(crate) fn is_removal(&self) -> bool {
        matches!(self.action, Action::Remove)
    }

    pub(crate) fn describe(&self) -> String {
        let action = match &self.action {
            Action::Put(spec) => {
                let mode = match &spec.mode {
                    Some(Mode::Replicated(replicated)) => replicated.replicas.to_string(),
                    Some(Mode::ReplicatedJob(job)) => format!("job of {}", job.total_completions),
                    Some(Mode::GlobalJob(_)) => "global job".to_owned(),
                    _ => "global".to_owned(),
                };
                format!("put {mode}")
            }
            Action::PutConfig(_) => "put".to_owned(),
            Action::Remove => "remove".to_owned(),
            Action::RollBack => "roll back".to_owned(),
            Action::Availability(availability) => availability.as_str_name().to_owned(),
        };
        format!("{:?}@{}: {action}", self.key, self.revision)
    }

    /// Executes the write like the Control service. `id` is for a new service or config.
    pub(crate) fn transact(
        self,
        transaction: &mut Transaction<'_>,
        id: String,
    ) -> Result<(), Error> {
        match (self.key, self.action) {
            (Key::Service(name), Action::Put(spec)) => put(transaction, &name, id, *spec),
            (Key::Config(_), Action::PutConfig(annotations)) => {
                configs::put(transaction, id, annotations)
            }
            (Key::Service(name), Action::RollBack) => roll_back(transaction, &name),
            (Key::Service(name), Action::Remove) => {
                let Some(service) = transaction.by_name::<Service>(&name).cloned() else {
                    return Ok(());
                };
                transaction.delete::<Service>(&service.id)?;
                service.spec.iter().try_for_each(|spec| networks::remove(transaction, spec))
            }
            (Key::Node(id), Action::Availability(availability)) => {
                let Some(node) = transaction.get::<Node>(&id) else { return Ok(()) };
                let mut node = Node::clone(node);
                let spec = node.spec.get_or_insert_with(NodeSpec::default);
                spec.availability = availability.into();
                spec.annotations = Some(annotations("", GLOBAL, self.revision));
                transaction.update(node)
            }
            _ => Ok(()),
        }
    }
}

fn put(
    transaction: &mut Transaction<'_>,
    name: &str,
    id: String,
    mut spec: ServiceSpec,
) -> Result<(), Error> {
    configs::refer(transaction, &mut spec);
    networks::create(transaction, &spec)?;
    let Some(service) = transaction.by_name::<Service>(name) else {
        let spec_version = Some(Version::default());
        let is_job = matches!(spec.mode, Some(Mode::ReplicatedJob(_) | Mode::GlobalJob(_)));
        let job_iteration = Some(Version::default());
        let cron = cron::of_new_job(&spec);
        let job_status = is_job.then(|| JobStatus { job_iteration, cron, ..JobStatus::default() });
        return transaction.create(Service {
            id,
            spec: Some(spec),
            spec_version,
            job_status,
            ..Service::default()
        });
    };
    let mut service = Service::clone(service);
    let runs_job = cron::runs_job(service.spec.as_ref(), &spec, false);
    revise::update(transaction, &mut service, spec, transaction.now());
    if let Some(status) = service.job_status.as_mut().filter(|_| runs_job) {
        cron::begin_run(status, transaction.now());
    }
    transaction.update(service)
}

/// Rolls back a service like the Control service. Does nothing if there is no previous spec.
fn roll_back(transaction: &mut Transaction<'_>, name: &str) -> Result<(), Error> {
    let Some(service) = transaction.by_name::<Service>(name) else { return Ok(()) };
    let mut service = Service::clone(service);
    if service.previous_spec.is_none() {
        return Ok(());
    }
    revise::roll_back(&mut service, transaction.now());
    transaction.update(service)
}
