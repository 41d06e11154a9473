//! Tests the whole service in one process: generated clients, a store that commits at once, and identities as TLS
//! provides them.

mod check;
mod endpoints;

use std::time::Duration;

use swarm_ca::{Identity, PeerIdentity, Role};
use swarm_dispatcher::{Config, Dispatcher, Timing};
use swarm_proto::Channel;
use swarm_proto::channel::ChannelError;
use swarm_proto::v1::assignment::Item;
use swarm_proto::v1::assignments_message::Type;
use swarm_proto::v1::dispatcher_client::DispatcherClient;
use swarm_proto::v1::dispatcher_server::DispatcherServer;
use swarm_proto::v1::node_status::State;
use swarm_proto::v1::update_task_status_request::TaskStatusUpdate;
use swarm_proto::v1::{
    Annotations, AssignmentsMessage, AssignmentsRequest, BlacklistedCertificate, Cluster,
    ClusterSpec, EncryptionKey, HeartbeatRequest, Node, NodeDescription, Peer, RootCa,
    SessionMessage, SessionRequest, Task, TaskState, TaskStatus, TasksRequest,
    UpdateTaskStatusRequest, WeightedPeer,
};
use swarm_store::{Error, ImmediateProposer, Kind, Store};
use swarm_transport::local_as;
use tokio::sync::{oneshot, watch};
use tonic::{Code, Request, Status, Streaming};
use tower::ServiceExt as _;

/// A running dispatcher, with nodes `n1` and `n2` in its store.
struct Fixture {
    store: Store,
    dispatcher: Dispatcher,
    peers: watch::Sender<Vec<WeightedPeer>>,
    stop: Option<oneshot::Sender<()>>,
}

type Client = DispatcherClient<Channel>;

impl Fixture {
    async fn start(timing: Timing) -> Self {
        let store = ImmediateProposer::store();
        let name = Annotations { name: "default".into(), ..Annotations::default() };
        let cluster = Cluster {
            id: "org".into(),
            spec: Some(ClusterSpec { annotations: Some(name), ..ClusterSpec::default() }),
            root_ca: Some(RootCa { ca_cert: b"root".to_vec(), ..RootCa::default() }),
            network_bootstrap_keys: vec![EncryptionKey {
                lamport_time: 7,
                ..EncryptionKey::default()
            }],
            blacklisted_certificates: [("gone".to_owned(), BlacklistedCertificate::default())]
                .into(),
            ..Cluster::default()
        };
        let node = |id: &str| Node { id: id.into(), ..Node::default() };
        let fill = store.update::<_, Error>(|tx| {
            tx.create(cluster)?;
            tx.create(node("n1"))?;
            tx.create(node("n2"))
        });
        fill.await.expect("filled");
        let peers = watch::Sender::new(vec![peer("m1")]);
        let config = Config { node_id: "m1".into(), timing };
        let dispatcher = Dispatcher::new(store.clone(), config, peers.subscribe());
        let mut fixture = Self { store, dispatcher, peers, stop: None };
        fixture.lead().await;
        fixture
    }

    async fn lead(&mut self) {
        let (stop, stopped) = oneshot::channel::<()>();
        let dispatcher = self.dispatcher.clone();
        tokio::spawn(async move {
            dispatcher
                .run(async {
                    let _ = stopped.await;
                })
                .await;
        });
        self.stop = Some(stop);
        self.until_state("n1", State::Unknown).await;
    }

    fn client(&self, node_id: &str, organization: &str) -> Client {
        let identity = Identity {
            node_id: node_id.into(),
            role: Role::Worker,
            organization: organization.into(),
        };
        Client::new(local_as(identity, DispatcherServer::new(self.dispatcher.clone())))
    }

    /// Waits until the store satisfies the condition.
    async fn until(&self, what: &str, condition: impl Fn(&swarm_store::Tables) -> bool) {
        let (tables, mut watch) = self.store.view_and_watch(Kind::ALL);
        let wait = async {
            let mut tables = tables;
            while !condition(&tables) {
                tables = watch.next().await.tables;
            }
        };
        tokio::time::timeout(Duration::from_secs(10), wait)
            .await
            .unwrap_or_else(|_| panic!("never: {what}"));
    }

    async fn until_state(&self, node_id: &str, state: State) {
        self.until(&format!("{node_id} {state:?}"), |tables| {
            let status = tables.get::<Node>(node_id).and_then(|node| node.status.clone());
            // A node without a status is in state 0, which is UNKNOWN. Only a status shows that the dispatcher set it.
            status.is_some_and(|status| status.state == state as i32)
        })
        .await;
    }

    async fn put_task(&self, id: &str, node_id: &str, state: TaskState) {
        let status = Some(TaskStatus { state: state as i32, ..TaskStatus::default() });
        let task = Task { id: id.into(), node_id: node_id.into(), status, ..Task::default() };
        self.store.update::<_, Error>(|tx| tx.create(task)).await.expect("created");
    }
}

fn peer(node_id: &str) -> WeightedPeer {
    WeightedPeer {
        peer: Some(Peer { node_id: node_id.into(), addr: "10.0.0.1:2377".into() }),
        weight: 10,
    }
}

async fn open(
    client: &mut Client,
    session_id: &str,
    hostname: &str,
) -> Result<Streaming<SessionMessage>, Status> {
    let description =
        Some(NodeDescription { hostname: hostname.into(), ..NodeDescription::default() });
    let request = SessionRequest { description, session_id: session_id.into() };
    client.session(request).await.map(tonic::Response::into_inner)
}

async fn next<T>(stream: &mut Streaming<T>) -> Result<Option<T>, Status> {
    tokio::time::timeout(Duration::from_secs(10), stream.message())
        .await
        .expect("a message in time")
}

async fn message<T>(stream: &mut Streaming<T>) -> T {
    next(stream).await.expect("no error").expect("a message")
}

fn refused<T>(result: Result<T, Status>) -> (Code, String) {
    let status = result.err().expect("refused");
    (status.code(), status.message().to_owned())
}

/// `COMPLETE ""->1 +t1 -t2`.
fn show(message: &AssignmentsMessage) -> String {
    let kind = if message.r#type == Type::Complete as i32 { "COMPLETE" } else { "INCREMENTAL" };
    let mut text = format!("{kind} {:?}->{}", message.applies_to, message.results_in);
    for change in &message.changes {
        if let Some(Item::Task(task)) = change.assignment.as_ref().and_then(|a| a.item.as_ref()) {
            text += &format!(" {}{}", if change.action == 0 { '+' } else { '-' }, task.id);
        }
    }
    text
}

#[tokio::test]
async fn a_session_makes_the_node_ready_and_sends_changes() {
    let fixture = Fixture::start(Timing::default()).await;
    let mut client = fixture.client("n1", "org");
    let mut session = open(&mut client, "", "host").await.expect("a session");
    let first = message(&mut session).await;
    assert_eq!(first.session_id.len(), 25);
    assert_eq!((first.managers, first.root_ca.as_slice()), (vec![peer("m1")], b"root".as_slice()));
    assert_eq!(first.network_bootstrap_keys[0].lamport_time, 7);
    let node = first.node.expect("a node");
    assert_eq!(node.description.expect("a description").hostname, "host");
    assert_eq!(node.status.expect("a status").state, State::Ready as i32);

    fixture.peers.send_replace(vec![peer("m1"), peer("m2")]);
    assert_eq!(message(&mut session).await.managers.len(), 2);
    let mut cluster = Cluster::clone(fixture.store.view().cluster().expect("a cluster"));
    cluster.root_ca = Some(RootCa { ca_cert: b"new".to_vec(), ..RootCa::default() });
    fixture.store.update::<_, Error>(|tx| tx.update(cluster)).await.expect("updated");
    assert_eq!(message(&mut session).await.root_ca, b"new");

    // A second session ends the first.
    let mut other = open(&mut client, "", "host").await.expect("a session");
    assert_ne!(message(&mut other).await.session_id, first.session_id);
    let ended = loop {
        if let Err(status) = next(&mut session).await {
            break status;
        }
    };
    assert_eq!((ended.code(), ended.message()), (Code::InvalidArgument, "session invalid"));
}

#[tokio::test]
async fn assignments_are_sent_completely_and_then_as_changes() {
    let fixture = Fixture::start(Timing::default()).await;
    fixture.put_task("t1", "n1", TaskState::Assigned).await;
    fixture.put_task("other", "n2", TaskState::Assigned).await;
    let mut client = fixture.client("n1", "org");
    let mut session = open(&mut client, "", "host").await.expect("a session");
    let session_id = message(&mut session).await.session_id;
    let request = AssignmentsRequest { session_id: session_id.clone() };
    let mut assignments = client.assignments(request).await.expect("a stream").into_inner();
    let mut tasks = client
        .tasks(TasksRequest { session_id: session_id.clone() })
        .await
        .expect("a stream")
        .into_inner();
    assert_eq!(show(&message(&mut assignments).await), "COMPLETE \"\"->1 +t1");
    assert_eq!(message(&mut tasks).await.tasks.len(), 1);

    fixture.put_task("t2", "n1", TaskState::Assigned).await;
    assert_eq!(show(&message(&mut assignments).await), "INCREMENTAL \"1\"->2 +t2");
    assert_eq!(message(&mut tasks).await.tasks.len(), 2);

    // The agent's own report is not sent back to it, and is in the store once it is acknowledged.
    let status = Some(TaskStatus { state: TaskState::Running.into(), ..TaskStatus::default() });
    let report = |task_id: &str| UpdateTaskStatusRequest {
        session_id: session_id.clone(),
        updates: vec![TaskStatusUpdate { task_id: task_id.into(), status: status.clone() }],
    };
    client.update_task_status(report("t1")).await.expect("accepted");
    let stored = fixture
        .store
        .view()
        .get::<Task>("t1")
        .and_then(|task| task.status.clone())
        .expect("a status");
    assert_eq!((stored.state(), stored.applied_by.as_str()), (TaskState::Running, "m1"));
    client.update_task_status(report("unknown")).await.expect("accepted");
    let denied = refused(client.update_task_status(report("other")).await);
    assert_eq!(
        denied,
        (Code::PermissionDenied, "cannot update a task not assigned this node".to_owned())
    );

    fixture.store.update::<_, Error>(|tx| tx.delete::<Task>("t1")).await.expect("deleted");
    assert_eq!(show(&message(&mut assignments).await), "INCREMENTAL \"2\"->3 -t1");
}

#[tokio::test]
async fn a_broken_session_makes_the_node_down() {
    let timing = Timing { suspect_grace: Duration::from_millis(50), ..Timing::default() };
    let fixture = Fixture::start(timing).await;
    let mut client = fixture.client("n1", "org");
    let mut session = open(&mut client, "", "host").await.expect("a session");
    let session_id = message(&mut session).await.session_id;
    drop(session);
    fixture.until_state("n1", State::Down).await;
    let gone = refused(client.heartbeat(HeartbeatRequest { session_id: session_id.clone() }).await);
    assert_eq!(gone, (Code::NotFound, "node not registered".to_owned()));
    let mut session = open(&mut client, &session_id, "host").await.expect("a session");
    assert_eq!(
        message(&mut session).await.node.and_then(|n| n.status).map(|s| s.state),
        Some(State::Ready as i32)
    );
}

#[tokio::test]
async fn a_lost_connection_makes_the_node_down() {
    let timing = Timing { suspect_grace: Duration::from_millis(50), ..Timing::default() };
    let fixture = Fixture::start(timing).await;
    let (mut client, wire) = connect(&fixture).await;
    let mut session = open(&mut client, "", "host").await.expect("a session");
    message(&mut session).await;
    fixture.until_state("n1", State::Ready).await;
    // A peer sees this when a daemon is killed: the kernel closes its connections.
    wire.abort();
    fixture.until_state("n1", State::Down).await;
}

/// A client with its own connection, which breaks when the task is aborted.
async fn connect(fixture: &Fixture) -> (Client, tokio::task::JoinHandle<()>) {
    let identity =
        Identity { node_id: "n1".into(), role: Role::Worker, organization: "org".into() };
    let identify = move |mut request: Request<()>| {
        request
            .extensions_mut()
            .insert(PeerIdentity { identity: Some(identity.clone()), ..PeerIdentity::default() });
        Ok(request)
    };
    let service = DispatcherServer::with_interceptor(fixture.dispatcher.clone(), identify);
    let (near, mut near_end) = tokio::io::duplex(1 << 16);
    let (far, mut far_end) = tokio::io::duplex(1 << 16);
    let incoming = tokio_stream::iter([Ok::<_, std::io::Error>(far)]);
    tokio::spawn(
        tonic::transport::Server::builder().add_service(service).serve_with_incoming(incoming),
    );
    let wire = tokio::spawn(async move {
        // The task ends when either side closes.
        let _ = tokio::io::copy_bidirectional(&mut near_end, &mut far_end).await;
    });
    let mut near = Some(near);
    let connector = tower::service_fn(move |_| {
        let near = near.take().ok_or_else(|| std::io::Error::other("connected once already"));
        async move { near.map(hyper_util::rt::TokioIo::new) }
    });
    let endpoint = tonic::transport::Endpoint::from_static("http://manager");
    let channel = endpoint.connect_with_connector(connector).await.expect("connected");
    (Client::new(Channel::new(channel.map_err(ChannelError::new))), wire)
}

#[tokio::test]
async fn silence_makes_the_node_down_and_ends_its_streams() {
    let timing = Timing {
        heartbeat_period: Duration::from_millis(20),
        heartbeat_epsilon: Duration::ZERO,
        ..Timing::default()
    };
    let fixture = Fixture::start(timing).await;
    let mut client = fixture.client("n1", "org");
    let mut session = open(&mut client, "", "host").await.expect("a session");
    message(&mut session).await;
    fixture.until_state("n1", State::Down).await;
    let ended = loop {
        if let Err(status) = next(&mut session).await {
            break status;
        }
    };
    assert_eq!((ended.code(), ended.message()), (Code::NotFound, "node not registered"));
}

#[tokio::test]
async fn a_forwarded_session_has_the_time_of_both_links_until_its_node_measures_the_direct_one() {
    let fixture = Fixture::start(Timing::default()).await;
    let peer = |node_id: &str, role, micros| PeerIdentity {
        identity: Some(Identity { node_id: node_id.into(), role, organization: "org".into() }),
        round_trip: Duration::from_micros(micros),
        ..PeerIdentity::default()
    };
    let manager = Node {
        id: "m2".into(),
        role: swarm_proto::v1::NodeRole::Manager.into(),
        ..Node::default()
    };
    fixture.store.update::<_, Error>(|tx| tx.create(manager)).await.expect("created");
    let mut request = Request::new(SessionRequest::default());
    request.extensions_mut().insert(peer("m2", Role::Manager, 200_400));
    request.metadata_mut().insert(swarm_base::header::AGENT, "1".parse().expect("a value"));
    swarm_transport::ForwardedCaller::for_peer(&peer("n1", Role::Worker, 100_000))
        .write(request.metadata_mut());
    let session =
        swarm_proto::v1::dispatcher_server::Dispatcher::session(&fixture.dispatcher, request).await;
    let mut session = session.expect("a session").into_inner();
    let distance = |round_trip, silence_max| swarm_dispatcher::NodeDistance {
        node_id: "n1".into(),
        round_trip: Duration::from_millis(round_trip),
        silence_max: Duration::from_millis(silence_max),
    };
    assert_eq!(fixture.dispatcher.distances(), [distance(200, 6000)]);
    let stored = fixture.store.view().get::<Node>("n1").expect("a node").round_trip();
    assert_eq!(stored, Duration::from_millis(300));

    let first = futures::StreamExt::next(&mut session).await.expect("a message").expect("no error");
    let direct = Duration::from_millis(80);
    swarm_heartbeat::HeartbeatHandler::measured(
        &fixture.dispatcher,
        "n1",
        &first.session_id,
        direct,
    );
    assert_eq!(fixture.dispatcher.distances(), [distance(80, 3800)]);
}

#[tokio::test]
async fn our_own_agents_get_a_short_period() {
    let timing = Timing { heartbeat_epsilon: Duration::ZERO, ..Timing::default() };
    let fixture = Fixture::start(timing).await;
    for (node_id, is_swift, millis) in [("n1", false, 5000), ("n2", true, 500)] {
        let mut client = fixture.client(node_id, "org");
        let mut request = Request::new(SessionRequest::default());
        if is_swift {
            request.metadata_mut().insert(
                swarm_base::header::AGENT,
                tonic::metadata::MetadataValue::from_static("1"),
            );
        }
        let mut session = client.session(request).await.expect("a session").into_inner();
        let session_id = message(&mut session).await.session_id;
        let heartbeat =
            client.heartbeat(HeartbeatRequest { session_id }).await.expect("accepted").into_inner();
        let period = heartbeat.period.as_ref().map(swarm_proto::timestamp::to_duration);
        assert_eq!(period, Some(Duration::from_millis(millis)));
        let invalid = refused(client.heartbeat(HeartbeatRequest { session_id: "x".into() }).await);
        assert_eq!(invalid, (Code::InvalidArgument, "session invalid".to_owned()));
    }
}

#[tokio::test]
async fn a_retired_node_gets_no_session_until_it_is_upgraded() {
    let fixture = Fixture::start(Timing::default()).await;
    let mut client = fixture.client("n1", "org");
    let request = |description| {
        let mut request = Request::new(SessionRequest { description, ..Default::default() });
        request.metadata_mut().insert(swarm_base::header::AGENT, "1".parse().expect("a value"));
        request
    };
    let node = || Node::clone(fixture.store.view().get::<Node>("n1").expect("a node"));
    let mut description = swarm_proto::v1::NodeDescription {
        task_policy: Some(Box::default()),
        ..Default::default()
    };
    let (_, mut watch) = fixture.store.view_and_watch(&[swarm_store::Kind::Node]);
    let (code, text) = refused(client.session(request(Some(description.clone()))).await);
    assert!(code == Code::AlreadyExists && text.contains("upgrade it to 0.4.0"), "{text}");
    while !node().level().is_retired() {
        watch.next().await;
    }
    let status = node().status.expect("a status");
    assert_eq!(status.state(), swarm_proto::v1::node_status::State::Unknown);
    assert!(status.message.contains("upgrade it to 0.4.0"), "{}", status.message);

    // This is how 0.4.0 describes itself.
    description.state_level();
    description.level = 0;
    let _session = client.session(request(Some(description))).await.expect("a session");
    assert_eq!(node().level(), swarm_proto::NodeLevel::V0_4);
}

#[tokio::test]
async fn only_nodes_of_the_cluster_get_a_session() {
    let fixture = Fixture::start(Timing::default()).await;
    for (node_id, organization, code, text) in [
        ("n1", "foreign", Code::PermissionDenied, "not part of organization"),
        ("gone", "org", Code::PermissionDenied, "node gone was removed from swarm"),
        ("stranger", "org", Code::NotFound, "node not found"),
    ] {
        let mut client = fixture.client(node_id, organization);
        let (got, message) = refused(open(&mut client, "", "host").await);
        assert_eq!(got, code, "{message}");
        assert!(message.contains(text), "{message}");
    }
}

#[tokio::test]
async fn a_removed_node_loses_its_session() {
    let fixture = Fixture::start(Timing::default()).await;
    let mut client = fixture.client("n1", "org");
    let mut session = open(&mut client, "", "host").await.expect("a session");
    message(&mut session).await;
    fixture.store.update::<_, Error>(|tx| tx.delete::<Node>("n1")).await.expect("deleted");
    let ended = loop {
        if let Err(status) = next(&mut session).await {
            break status;
        }
    };
    assert_eq!((ended.code(), ended.message()), (Code::NotFound, "node not found"));
}

#[tokio::test]
async fn sessions_end_with_the_term_and_only_the_leader_serves_calls() {
    let mut fixture = Fixture::start(Timing::default()).await;
    let mut client = fixture.client("n1", "org");
    let mut session = open(&mut client, "", "host").await.expect("a session");
    let session_id = message(&mut session).await.session_id;
    drop(fixture.stop.take());
    let ended = loop {
        if let Err(status) = next(&mut session).await {
            break status;
        }
    };
    let stopped = (Code::Aborted, "dispatcher is stopped".to_owned());
    assert_eq!((ended.code(), ended.message().to_owned()), stopped);
    assert_eq!(refused(open(&mut client, &session_id, "host").await), stopped);
    fixture.lead().await;
    let mut session = open(&mut client, &session_id, "host").await.expect("a session");
    assert_ne!(message(&mut session).await.session_id, session_id);
}
