//! A cluster for the publisher's tests: tables, a clock, and followers that apply frames as nodes do.

mod draining;
mod frames;
mod random;
mod slots;

use prost::Message as _;
use swarm_proto::endpoints::{EndpointRecord, Frame, Peer, ServiceRecord};
use swarm_proto::v1::TaskState;
use swarm_proto::v1::endpoint::VirtualIp;
use swarm_proto::v1::node_status::State as NodeState;
use swarm_proto::v1::{
    Annotations, Endpoint, IpamConfig, IpamOptions, Network, NetworkAttachment,
    NetworkAttachmentConfig, NetworkSpec, Node, NodeStatus, PortConfig, Service, ServiceSpec,
    TaskSpec, TaskStatus,
};
use swarm_store::{Change, Stored};

use super::*;

struct World {
    tables: Tables,
    publisher: Publisher,
    now: Instant,
}

impl World {
    /// The nodes `n1` to `n3`, and the networks `a`, `b` and `ingress`.
    fn new() -> Self {
        let mut tables = Tables::default();
        for number in 1..=3 {
            tables.create(node(number, NodeState::Ready)).expect("new");
        }
        for id in ["a", "b", "ingress"] {
            tables.create(network(id)).expect("new");
        }
        let now = Instant::now();
        Self { publisher: Publisher::new(now, &tables), tables, now }
    }

    fn put<T: Stored>(&mut self, object: T) {
        let change = match self.tables.get::<T>(object.id()) {
            Some(_) => self.tables.update(object),
            None => self.tables.create(object),
        };
        self.commit(change.expect("valid"));
    }

    fn delete<T: Stored>(&mut self, id: &str) {
        if let Ok(change) = self.tables.delete::<T>(id) {
            self.commit(change);
        }
    }

    fn commit(&mut self, change: Change) {
        let tables = self.tables.clone();
        self.publisher.observe(&Commit { tables, changes: Arc::new([change]), resync: false });
    }

    fn publish(&mut self) -> Wakeups {
        self.publisher.publish(self.now)
    }

    fn follower(&mut self, node_id: &str) -> Follower {
        let mut follower = Follower::new(node_id);
        assert!(follower.pull(&mut self.publisher).is_some_and(|frame| frame.is_snapshot));
        follower
    }
}

type Records = (Network, BTreeMap<String, ServiceRecord>, BTreeMap<u32, EndpointRecord>);

/// What a node knows.
#[derive(Debug, Default, PartialEq)]
struct View {
    networks: BTreeMap<String, Records>,
    peers: BTreeMap<u32, Peer>,
}

struct Follower {
    cursor: Cursor,
    sequence: u64,
    view: View,
}

impl Follower {
    fn new(node_id: &str) -> Self {
        Self { cursor: Cursor::new(node_id.into()), sequence: 0, view: View::default() }
    }

    /// Applies the next frame, if there is one.
    fn pull(&mut self, publisher: &mut Publisher) -> Option<Frame> {
        let bytes = publisher.next_frame(&mut self.cursor)?.parts.concat();
        let frame = Frame::decode(bytes.as_slice()).expect("decodes");
        assert!(frame.sequence > std::mem::replace(&mut self.sequence, frame.sequence));
        if frame.is_snapshot {
            self.view = View::default();
        }
        let View { networks, peers } = &mut self.view;
        networks.retain(|id, _| !frame.removed_networks.contains(id));
        peers.retain(|number, _| !frame.removed_peers.contains(number));
        peers.extend(frame.peers.iter().map(|peer| (peer.number, peer.clone())));
        for update in frame.networks.iter().cloned() {
            if let Some(definition) = update.definition {
                networks.insert(update.id.clone(), (definition, BTreeMap::new(), BTreeMap::new()));
            }
            let (_, services, endpoints) = networks.get_mut(&update.id).expect("defined");
            services.retain(|id, _| !update.removed_services.contains(id));
            endpoints.retain(|address, _| !update.removed_endpoints.contains(address));
            services.extend(update.services.into_iter().map(|record| (record.id.clone(), record)));
            endpoints.extend(update.endpoints.into_iter().map(|record| (record.address, record)));
        }
        for (_, services, endpoints) in networks.values() {
            for record in endpoints.values() {
                assert!(peers.contains_key(&record.node), "{record:?}");
                assert!(record.service_id.is_empty() || services.contains_key(&record.service_id));
            }
        }
        Some(frame)
    }

    /// Catches up, and describes the view as in `a: web=200 .2@1:Serving`.
    fn show(&mut self, world: &mut World) -> String {
        world.publish();
        self.pull(&mut world.publisher);
        let mut words = Vec::new();
        for (id, (_, services, endpoints)) in &self.view.networks {
            words.push(format!("{id}:"));
            words.extend(services.values().map(|s| format!("{}={}", s.name, s.virtual_ip & 255)));
            let show =
                |e: &EndpointRecord| format!(".{}@{}:{:?}", e.address & 255, e.node, e.state());
            words.extend(endpoints.values().map(show));
        }
        words.join(" ")
    }
}

fn node(number: u32, state: NodeState) -> Node {
    let addr = format!("192.0.2.{number}");
    let status = Some(NodeStatus { state: state.into(), addr, ..NodeStatus::default() });
    Node { id: format!("n{number}"), number, status, ..Node::default() }
}

fn network(id: &str) -> Network {
    let configs = vec![IpamConfig { subnet: "10.0.0.0/24".into(), ..IpamConfig::default() }];
    Network {
        id: id.into(),
        spec: Some(NetworkSpec { ingress: id == "ingress", ..NetworkSpec::default() }),
        ipam: Some(IpamOptions { configs, ..IpamOptions::default() }),
        ..Network::default()
    }
}

/// Ports, if the networks include the ingress network.
fn ports(networks: &[&str]) -> Vec<PortConfig> {
    let port = PortConfig { target_port: 80, published_port: 8080, ..PortConfig::default() };
    networks.contains(&"ingress").then_some(port).into_iter().collect()
}

/// A service with the virtual IP 10.0.0.200 on each network.
fn service(id: &str, networks: &[&str]) -> Service {
    let own = networks.iter().filter(|id| **id != "ingress");
    let attachment = |id: &&str| NetworkAttachmentConfig {
        target: (*id).into(),
        aliases: vec![format!("on-{id}")],
        ..NetworkAttachmentConfig::default()
    };
    let ip = |id: &&str| VirtualIp { network_id: (*id).into(), addr: "10.0.0.200/24".into() };
    let task = TaskSpec { networks: own.map(attachment).collect(), ..TaskSpec::default() };
    let annotations = Some(Annotations { name: id.into(), ..Annotations::default() });
    let virtual_ips = networks.iter().map(ip).collect();
    Service {
        id: id.into(),
        spec: Some(ServiceSpec { annotations, task: Some(task.into()), ..ServiceSpec::default() }),
        endpoint: Some(Endpoint { ports: ports(networks), virtual_ips, ..Endpoint::default() }),
        ..Service::default()
    }
}

/// The running task `t{host}` of the service `web`, with the address 10.0.0.`host` on each network.
fn task(host: u32, node: u32, networks: &[&str]) -> Task {
    let attachment = |id: &&str| NetworkAttachment {
        network: Some(network(id).into()),
        addresses: vec![format!("10.0.0.{host}/24")],
        ..NetworkAttachment::default()
    };
    let task = Task {
        id: format!("t{host}"),
        service_id: "web".into(),
        node_id: format!("n{node}"),
        networks: networks.iter().map(attachment).collect(),
        endpoint: Some(Endpoint { ports: ports(networks), ..Endpoint::default() }),
        ..Task::default()
    };
    in_state(task, TaskState::Running, TaskState::Running)
}

fn in_state(task: Task, state: TaskState, desired: TaskState) -> Task {
    let dns_names = vec![task.id.clone()];
    let status = Some(TaskStatus { state: state.into(), dns_names, ..TaskStatus::default() });
    Task { status, desired_state: desired.into(), ..task }
}
