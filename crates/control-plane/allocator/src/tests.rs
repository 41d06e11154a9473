//! A small cluster around the allocator. The submodules test one kind of object each.

mod fixed_addresses;
mod networks;
mod nodes;
mod properties;
mod services;
mod tasks;

use std::time::{Duration, SystemTime};

use swarm_proto::timestamp::from_system_time;
use swarm_proto::v1::port_config::PublishMode;
use swarm_proto::v1::*;
use swarm_store::{ControlLoop as _, DEFAULT_CLUSTER_NAME, Stored, Tables, Write};

use crate::Allocator;
use crate::network::allocate;

struct World {
    now: SystemTime,
    tables: Tables,
    allocator: Allocator,
}

impl World {
    /// A cluster whose leader took over long ago.
    fn new() -> Self {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(1_000_000);
        let mut world = Self { now, tables: Tables::default(), allocator: Allocator::default() };
        let spec = ClusterSpec { annotations: named(DEFAULT_CLUSTER_NAME), ..Default::default() };
        world.put(Cluster { id: "c".into(), spec: Some(spec), ..Default::default() });
        world.fail_over();
        world.wait(60);
        world
    }

    /// Creates or replaces an object.
    fn put<T: Stored>(&mut self, mut object: T) {
        let meta = object.meta_mut();
        let now = from_system_time(self.now);
        meta.created_at.get_or_insert(now);
        meta.updated_at = Some(now);
        meta.version = Some(Version { index: self.tables.version() + 1 });
        let change = match self.tables.get::<T>(object.id()) {
            Some(_) => self.tables.update(object),
            None => self.tables.create(object),
        };
        self.allocator.observe(self.now, &self.tables, &change.expect("the write applies"));
    }

    fn get<T: Stored>(&self, id: &str) -> T {
        T::clone(self.tables.get(id).expect("exists"))
    }

    fn change<T: Stored>(&mut self, id: &str, change: impl FnOnce(&mut T)) {
        let mut object = self.get(id);
        change(&mut object);
        self.put(object);
    }

    fn delete<T: Stored>(&mut self, id: &str) {
        if let Ok(change) = self.tables.delete::<T>(id) {
            self.allocator.observe(self.now, &self.tables, &change);
        }
    }

    fn apply(&mut self, write: Write) {
        match write {
            Write::UpdateService(service) => self.put(*service),
            Write::UpdateTask(task) => self.put(*task),
            Write::UpdateNode(node) => self.put(*node),
            Write::UpdateNetwork(network) => self.put(*network),
            other => panic!("the allocator never plans {other:?}"),
        }
    }

    /// Plans and applies until nothing is left, and returns the number of writes.
    fn settle(&mut self) -> usize {
        let mut count = 0;
        for _ in 0..1000 {
            let writes = self.allocator.plan(self.now, &self.tables);
            if writes.is_empty() && !self.allocator.is_behind() {
                return count;
            }
            count += writes.len();
            writes.into_iter().for_each(|write| self.apply(write));
        }
        panic!("the allocator does not settle");
    }

    /// Lets the followers apply everything.
    fn follow(&mut self) {
        self.allocator.observe_followers(self.tables.version());
    }

    /// Lets time pass, in which the followers apply everything.
    fn wait(&mut self, seconds: u64) {
        self.now += Duration::from_secs(seconds);
        self.follow();
        self.settle();
    }

    fn fail_over(&mut self) {
        self.allocator = Allocator::default();
        self.allocator.resync(self.now, &self.tables);
    }

    /// Creates a network as the control service does.
    fn create(&mut self, network: &Network) -> Result<Network, String> {
        let network = allocate(&self.tables, network).map_err(|error| error.to_string())?;
        self.put(network.clone());
        Ok(network)
    }

    fn network(&mut self, id: &str, flags: &str) -> Network {
        self.create(&network(id, flags)).expect("allocated")
    }

    /// Creates or updates a service.
    fn service(&mut self, id: &str, networks: &[&str], ports: Vec<PortConfig>) {
        let spec = ServiceSpec {
            annotations: named(id),
            task: Some(on(networks).into()),
            endpoint: Some(EndpointSpec { ports, ..Default::default() }),
            ..Default::default()
        };
        let before = self.tables.get::<Service>(id).map(|it| Service::clone(it));
        self.put(Service { id: id.into(), spec: Some(spec), ..before.unwrap_or_default() });
    }

    /// Creates a task as the orchestrator does.
    fn task(&mut self, id: &str, service: &str) {
        let spec = self.get::<Service>(service).spec.unwrap_or_default();
        self.put(Task {
            id: id.into(),
            service_id: service.into(),
            desired_state: TaskState::Running.into(),
            spec: spec.task,
            endpoint: Some(Endpoint { spec: spec.endpoint, ..Default::default() }),
            ..Default::default()
        });
    }

    fn report(&mut self, id: &str, node: &str, state: TaskState) {
        self.change(id, |task: &mut Task| {
            task.node_id = node.into();
            task.status.get_or_insert_default().set_state(state);
        });
    }

    /// The addresses of an allocated task, or the reason why it waits.
    fn outcome(&self, id: &str) -> String {
        let task: Task = self.get(id);
        let status = task.status.unwrap_or_default();
        if status.state() == TaskState::New { status.err } else { addresses(&task.networks) }
    }

    /// The virtual IPs and the published ports of a service.
    fn endpoint(&self, id: &str) -> String {
        let endpoint = self.get::<Service>(id).endpoint.unwrap_or_default();
        let ports =
            endpoint.ports.iter().map(|it| format!("{}:{}", it.published_port, it.target_port));
        endpoint
            .virtual_ips
            .into_iter()
            .map(|ip| ip.addr)
            .chain(ports)
            .collect::<Vec<_>>()
            .join(" ")
    }
}

fn addresses(attachments: &[NetworkAttachment]) -> String {
    attachments.iter().flat_map(|it| it.addresses.clone()).collect::<Vec<_>>().join(" ")
}

fn named(name: &str) -> Option<Annotations> {
    Some(Annotations { name: name.into(), ..Default::default() })
}

fn on(networks: &[&str]) -> TaskSpec {
    let config = |id: &&str| NetworkAttachmentConfig { target: (*id).into(), ..Default::default() };
    TaskSpec { networks: networks.iter().map(config).collect(), ..Default::default() }
}

/// A network from words such as `subnet=10.1.0.0/24 gateway=10.1.0.9 ipv6`.
fn network(id: &str, flags: &str) -> Network {
    let mut spec = NetworkSpec { annotations: named(id), ..Default::default() };
    let mut driver = Driver::default();
    let mut ipam = IpamOptions::default();
    for flag in flags.split_whitespace() {
        let (key, value) = flag.split_once('=').unwrap_or((flag, ""));
        let value = value.to_owned();
        match (key, ipam.configs.last_mut()) {
            ("subnet", _) => ipam.configs.push(IpamConfig { subnet: value, ..Default::default() }),
            ("gateway", Some(config)) => config.gateway = value,
            ("range", Some(config)) => config.range = value,
            ("aux", Some(config)) => drop(config.reserved.insert(value.clone(), value)),
            ("ipv6", _) => spec.ipv6_enabled = true,
            ("ingress", _) => spec.ingress = true,
            ("driver", _) => driver.name = value,
            ("ipam", _) => ipam.driver = Some(Driver { name: value, ..Default::default() }),
            ("vni", _) => {
                drop(driver.options.insert(swarm_proto::network::VNI_OPTION.into(), value))
            }
            ("mtu", _) => {
                drop(driver.options.insert(swarm_proto::network::MTU_OPTION.into(), value))
            }
            _ => panic!("unknown flag {flag}"),
        }
    }
    let spec = NetworkSpec { driver_config: Some(driver), ipam: Some(ipam), ..spec };
    Network { id: id.into(), spec: Some(spec), ..Default::default() }
}

fn port(published_port: u32, target_port: u32) -> PortConfig {
    PortConfig { published_port, target_port, ..Default::default() }
}

fn host_port(number: u32) -> PortConfig {
    PortConfig { publish_mode: PublishMode::Host.into(), ..port(number, 80) }
}

fn stock_node(id: &str) -> Node {
    let status = NodeStatus { state: node_status::State::Ready.into(), ..Default::default() };
    let description = Some(NodeDescription::default());
    Node { id: id.into(), description, status: Some(status), ..Default::default() }
}

fn own_node(id: &str) -> Node {
    let description = NodeDescription { data_path: Some(Box::default()), ..Default::default() };
    Node { description: Some(description), ..stock_node(id) }
}
