//! Several managers in one process as one group, with real mutual TLS on loopback. Tests joining through the log and
//! through a snapshot, refused nodes, and checks of the data's owner.

mod truncated;

use std::path::Path;
use std::time::{Duration, SystemTime};

use swarm_ca::{
    CaError, CertificateFiles, Identity, RaftKeys, Role, RootCa, SigningRequest, TlsMaterials,
    Validity,
};
use swarm_manager::{Bootstrap, Manager, ManagerConfig};
use swarm_proto::raftpb::Message;
use swarm_proto::v1::control_client::ControlClient;
use swarm_proto::v1::node_spec::{Availability, Membership};
use swarm_proto::v1::raft_client::RaftClient;
use swarm_proto::v1::raft_membership_client::RaftMembershipClient;
use swarm_proto::v1::raft_server::{Raft, RaftServer};
use swarm_proto::v1::{
    Annotations, CarryRaftMessagesRequest, CarryRaftMessagesResponse, Certificate, ClusterSpec,
    Config, ConfigSpec, JoinRequest, LeaveRequest, ListNodesRequest, Node, NodeRole, NodeSpec,
    ProcessRaftMessageRequest, ProcessRaftMessageResponse, RaftMember, ResolveAddressRequest,
    ResolveAddressResponse, StreamRaftMessageRequest, StreamRaftMessageResponse, UpdateNodeRequest,
};
use swarm_store::{Error, Kind, Store};
use swarm_transport::{
    CertificateRequest, Credentials, Renewer, connect, request_certificate, serve,
};
use tempfile::TempDir;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tonic::service::Routes;
use tonic::{Code, Request, Response, Streaming};

const CLUSTER: &str = "cluster1";
const TIMEOUT: Duration = Duration::from_secs(60);

/// A cluster's root and its managers' log directories.
struct World {
    root: RootCa,
    directory: TempDir,
}

impl World {
    fn new() -> Self {
        Self {
            root: RootCa::create().expect("a root"),
            directory: tempfile::tempdir().expect("a directory"),
        }
    }

    fn materials(&self, node_id: &str, role: Role) -> TlsMaterials {
        let identity = Identity { node_id: node_id.into(), role, organization: CLUSTER.into() };
        TlsMaterials::issue(self.root.clone(), &identity).expect("issued")
    }

    /// The node's certificate and its log's keys. Reuses existing ones.
    fn certificate(&self, node_id: &str, directory: &Path) -> (CertificateFiles, TlsMaterials) {
        let files =
            CertificateFiles::in_state(&directory.with_extension(format!("{node_id}.state")));
        if let Ok(materials) = files.load() {
            return (files, materials);
        }
        let identity =
            Identity { node_id: node_id.into(), role: Role::Manager, organization: CLUSTER.into() };
        let (key, chain) = self.root.issue(&identity).expect("issued");
        files.save_root(&self.root).expect("saved");
        files.save_node(&chain, &key).expect("saved");
        let materials = files.load().expect("loaded");
        (files, materials)
    }

    /// Gives the node a certificate that expired a minute ago.
    fn expire(&self, node_id: &str, files: &CertificateFiles) {
        let request = SigningRequest::generate().expect("a request");
        let end = SystemTime::now() - Duration::from_secs(60);
        let validity = Validity { not_before: end - Duration::from_secs(7200), not_after: end };
        let identity =
            Identity { node_id: node_id.into(), role: Role::Manager, organization: CLUSTER.into() };
        let chain = self.root.sign_for(request.csr_pem(), &identity, validity).expect("signed");
        files.save_node(&chain, request.key_pem()).expect("saved");
    }

    fn bootstrap(&self) -> Bootstrap {
        Bootstrap {
            cluster_id: CLUSTER.into(),
            root_ca: self.root.clone(),
            unlock_key: None,
            spec: ClusterSpec::default(),
            availability: Availability::Active,
            default_address_pool: Vec::new(),
            subnet_size: 0,
            data_path_port: 0,
            routes: Vec::new(),
        }
    }

    async fn config(&self, node_id: &str, directory: &Path, remotes: &[&str]) -> ManagerConfig {
        let addr = swarm_testkit::reserve_port().to_string();
        let listener = TcpListener::bind(&addr).await.expect("a port");
        let (files, materials) = self.certificate(node_id, directory);
        ManagerConfig {
            raft_dir: directory.to_owned(),
            raft_id: 0,
            listener,
            peers: None,
            reception: swarm_access::Reception::new(directory).0,
            advertise_addr: addr,
            is_addr_detected: false,
            dialled: mpsc::channel(1).0,
            renewer: Renewer::new(materials.clone(), files.clone()),
            files,
            materials,
            bootstrap: None,
            force_new_cluster: false,
            seed: None,
            remotes: remotes.iter().map(ToString::to_string).collect(),
            listener_of_changes: mpsc::channel(1).0,
            csi_plugins: Default::default(),
        }
    }

    async fn create_cluster(&self, node_id: &str) -> (Manager, String) {
        let mut config = self.config(node_id, &self.directory.path().join(node_id), &[]).await;
        config.raft_id = 7;
        config.bootstrap = Some(self.bootstrap());
        let addr = config.advertise_addr.clone();
        let manager = Manager::start(config).await.expect("started");
        within(manager.ready()).await;
        (manager, addr)
    }

    /// Starts a manager again from its directory and at its known address.
    async fn restart(&self, node_id: &str, addr: &str, remotes: &[&str]) -> Manager {
        let mut config = self.config(node_id, &self.directory.path().join(node_id), remotes).await;
        config.listener = TcpListener::bind(addr).await.expect("the same port");
        config.advertise_addr = addr.to_owned();
        Manager::start(config).await.expect("started")
    }

    async fn join(&self, node_id: &str, remote: &str) -> Result<Manager, String> {
        let config = self.config(node_id, &self.directory.path().join(node_id), &[remote]).await;
        let manager = Manager::start(config).await.map_err(|error| causes(&error))?;
        within(manager.ready()).await;
        Ok(manager)
    }
}

/// The error with its causes, as users see it.
fn causes(error: &dyn std::error::Error) -> String {
    let mut all = vec![error.to_string()];
    let mut cause = error.source();
    while let Some(error) = cause {
        all.push(error.to_string());
        cause = error.source();
    }
    all.join(": ")
}

async fn within<T>(work: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, work).await.expect("in time")
}

fn node(id: &str, role: NodeRole) -> Node {
    Node {
        id: id.into(),
        role: role.into(),
        spec: Some(NodeSpec {
            desired_role: role.into(),
            membership: Membership::Accepted.into(),
            ..NodeSpec::default()
        }),
        certificate: Some(Certificate::default()),
        ..Node::default()
    }
}

async fn create_node(store: &Store, id: &str, role: NodeRole) {
    store.update(|tx| tx.create(node(id, role))).await.expect("written");
}

fn config(name: &str, bytes: usize) -> Config {
    Config {
        id: name.into(),
        spec: Some(ConfigSpec {
            annotations: Some(Annotations { name: name.into(), ..Annotations::default() }),
            data: vec![7; bytes],
            ..ConfigSpec::default()
        }),
        ..Config::default()
    }
}

async fn create_config(store: &Store, name: &str, bytes: usize) {
    store.update(|tx| tx.create(config(name, bytes))).await.expect("written");
}

async fn await_state(store: &Store, condition: impl Fn(&swarm_store::Tables) -> bool) {
    let (mut tables, mut watch) = store.view_and_watch(Kind::ALL);
    within(async {
        while !condition(&tables) {
            tables = watch.next().await.tables;
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_manager_that_is_far_behind_catches_up_through_a_chunked_snapshot() {
    let world = World::new();
    let (first, addr) = world.create_cluster("n1").await;
    for id in ["n2", "n3"] {
        create_node(first.store(), id, NodeRole::Manager).await;
    }
    // Two compactions. The second one removes the first entries.
    for round in 0..2 {
        for number in 0..20 {
            create_config(first.store(), &format!("large{round}-{number}"), 900 << 10).await;
        }
        for number in 0..(300 * (1 - round)) + 300 {
            create_config(first.store(), &format!("small{round}-{number}"), 10).await;
        }
    }
    let count = 20 + 600 + 20 + 300;
    let second = world.join("n2", &addr).await.expect("joined");
    await_state(second.store(), |tables| tables.len::<Config>() == count).await;
    // Two managers have no leader while a busy machine keeps one of them at its snapshot.
    let third = within(async {
        loop {
            match world.join("n3", &addr).await {
                Err(error) if error.contains("does not have a leader") => {}
                joined => break joined.expect("joined"),
            }
        }
    })
    .await;
    await_state(third.store(), |tables| tables.len::<Config>() == count).await;
    // Later changes arrive through the log, including an entry that is larger than a message. The leader may change
    // while snapshots of this size are written and read.
    let all = [&first, &second, &third];
    write(&all, |tx| {
        for number in 0..3 {
            tx.create(config(&format!("big{number}"), 900 << 10))?;
        }
        Ok(())
    })
    .await;
    for manager in all {
        await_state(manager.store(), |tables| tables.len::<Config>() == count + 3).await;
    }
    // The first manager stops, and the others keep working.
    first.stop().await;
    write(&[&second, &third], |tx| tx.create(config("after", 1))).await;
    second.stop().await;
    third.stop().await;
}

/// Writes through the current leader.
async fn write(
    managers: &[&Manager],
    transact: impl Fn(&mut swarm_store::Transaction<'_>) -> Result<(), Error>,
) {
    within(async {
        loop {
            for manager in managers.iter().filter(|manager| manager.is_leading()) {
                match manager.store().update(&transact).await {
                    Ok(()) => return,
                    // The write may have been committed although the leader lost leadership.
                    Err(Error::NameConflict { .. } | Error::Exists { .. }) => return,
                    Err(_) => {}
                }
            }
            tokio::task::yield_now().await;
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_managers_can_join() {
    let world = World::new();
    let (first, addr) = world.create_cluster("n1").await;
    let refused = |result: Result<Manager, String>| result.err().expect("refused");
    // A manager's certificate without a node object: the node was removed.
    let said = refused(world.join("gone", &addr).await);
    assert!(said.contains("node gone is not a manager of this swarm"), "{said}");
    create_node(first.store(), "demoted", NodeRole::Worker).await;
    let said = refused(world.join("demoted", &addr).await);
    assert!(said.contains("node demoted is not a manager of this swarm"), "{said}");
    // A worker's certificate permits no call for managers.
    let worker = Credentials::Member(world.materials("w", Role::Worker));
    let channel = connect(&addr, worker).expect("a channel");
    let message = Some(Message { to: Some(7), from: Some(9), ..Message::default() });
    let mut raft = RaftClient::new(channel.clone());
    let mut membership = RaftMembershipClient::new(channel.clone());
    let request = ProcessRaftMessageRequest { message: message.clone() };
    let stream = tokio_stream::iter([StreamRaftMessageRequest { message }]);
    let answers = [
        raft.process_raft_message(request).await.err(),
        raft.stream_raft_message(stream).await.err(),
        raft.resolve_address(ResolveAddressRequest { raft_id: 7 }).await.err(),
        membership.join(JoinRequest { addr: "127.0.0.1:1".into() }).await.err(),
        membership.leave(LeaveRequest { node: Some(RaftMember::default()) }).await.err(),
        ControlClient::new(channel).list_nodes(ListNodesRequest::default()).await.err(),
    ];
    for answer in answers {
        assert_eq!(answer.map(|status| status.code()), Some(Code::PermissionDenied));
    }
    // A manager cannot send messages as another one.
    let other = Credentials::Member(world.materials("demoted", Role::Manager));
    let mut raft = RaftClient::new(connect(&addr, other).expect("a channel"));
    let message = Some(Message { to: Some(7), from: Some(7), ..Message::default() });
    let request = ProcessRaftMessageRequest { message };
    let status = raft.process_raft_message(request).await.expect_err("refused");
    assert_eq!(status.code(), Code::PermissionDenied, "{status}");
    assert!(first.is_leading());
    first.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn refuses_another_nodes_data_and_accepts_a_new_address() {
    let world = World::new();
    let (first, addr) = world.create_cluster("n1").await;
    for id in ["n2", "n3"] {
        create_node(first.store(), id, NodeRole::Manager).await;
    }
    let second = world.join("n2", &addr).await.expect("joined");
    let third = world.join("n3", &addr).await.expect("joined");
    second.stop().await;
    let data = world.directory.path().join("n2");
    let foreign = world.config("n4", &data, &[&addr]).await;
    let said = Manager::start(foreign).await.err().expect("refused").to_string();
    assert!(said.contains("belongs to manager n2, and this node is n4"), "{said}");
    // The same node on another port, since this host has only one address.
    let moved = world.config("n2", &data, &[]).await;
    let second = Manager::start(moved).await.expect("started");
    create_config(first.store(), "after", 1).await;
    await_state(second.store(), |tables| tables.get::<Config>("after").is_some()).await;
    // A manager that lost its log also lost the record of its votes. It must not vote again, whichever part of its data
    // is missing.
    second.stop().await;
    let kept = data.with_extension("kept");
    std::fs::rename(&data, &kept).expect("the directory is lost");
    let said = world.join("n2", &addr).await.err().expect("refused");
    assert!(said.contains("is missing, and this manager had one"), "{said}");
    assert!(!data.exists(), "nothing was changed");
    std::fs::rename(&kept, &data).expect("put back");
    for (lost, expect) in
        [("member.json", "member.json"), ("wal", "is missing, and this manager had one")]
    {
        let files =
            std::fs::read_dir(&data).expect("lists").map(|entry| entry.expect("lists").path());
        let lost_files: Vec<_> =
            files.filter(|path| path.to_string_lossy().ends_with(lost)).collect();
        assert!(!lost_files.is_empty(), "{lost}");
        for path in &lost_files {
            std::fs::rename(path, path.with_extension("lost")).expect("a file is lost");
        }
        let said = world.join("n2", &addr).await.err().expect("refused");
        assert!(said.contains(expect), "{said}");
        for path in &lost_files {
            std::fs::rename(path.with_extension("lost"), path).expect("put back");
        }
    }
    // Without its old keys it is a new member, as after a removal.
    std::fs::remove_dir_all(&data).expect("the log is removed");
    let (files, _) = world.certificate("n2", &data);
    files.set_raft_keys(RaftKeys::default()).expect("its keys are removed");
    let second = world.join("n2", &addr).await.expect("joined");
    write(&[&first, &second, &third], |tx| tx.create(config("more", 1))).await;
    await_state(second.store(), |tables| tables.get::<Config>("more").is_some()).await;
    first.stop().await;
    second.stop().await;
    third.stop().await;
}

/// Before a member's log has its first entry, it does not know the others, so it cannot learn of its removal through
/// messages.
#[tokio::test(flavor = "multi_thread")]
async fn a_manager_that_was_removed_before_its_first_entry_learns_of_it() {
    let world = World::new();
    let (first, addr) = world.create_cluster("n1").await;
    for id in ["n2", "n3"] {
        create_node(first.store(), id, NodeRole::Manager).await;
    }
    let second = world.join("n2", &addr).await.expect("joined");
    world.join("n3", &addr).await.expect("joined").stop().await;
    let data = world.directory.path().join("n3");
    for entry in std::fs::read_dir(&data).expect("reads") {
        let entry = entry.expect("reads");
        if entry.file_name() != "member.json" {
            std::fs::remove_file(entry.path()).expect("is a file");
        }
    }
    // The state right after joining: no log, and no record of one.
    let member = data.join("member.json");
    let text = std::fs::read_to_string(&member).expect("reads");
    let mut noted: serde_json::Value = serde_json::from_str(&text).expect("is JSON");
    noted["has_log"] = false.into();
    std::fs::write(&member, noted.to_string()).expect("is written");
    // The node is demoted and promoted again while it is away.
    for role in [NodeRole::Worker, NodeRole::Manager] {
        write(&[&first, &second], |tx| {
            let mut node = tx.get::<Node>("n3").map(|node| Node::clone(node)).expect("is there");
            node.spec.get_or_insert_default().desired_role = role.into();
            tx.update(node)
        })
        .await;
        await_state(first.store(), |tables| {
            tables.get::<Node>("n3").is_some_and(|node| node.role() == role)
        })
        .await;
    }
    let third = world.config("n3", &data, &[&addr]).await;
    let third = Manager::start(third).await.expect("started");
    within(third.removed()).await;
    for manager in [third, second, first] {
        manager.stop().await;
    }
}

/// Forwards connections to `to` and sets `met` on each. Once `cut` is true, no more data gets through.
async fn relay(to: String, met: watch::Sender<bool>, cut: watch::Receiver<bool>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let addr = listener.local_addr().expect("an address").to_string();
    tokio::spawn(async move {
        while let Ok((mut near, _)) = listener.accept().await {
            met.send_replace(true);
            let to = to.clone();
            let mut cut = cut.clone();
            tokio::spawn(async move {
                let Ok(mut far) = TcpStream::connect(to).await else { return };
                let blocked = async { drop(cut.wait_for(|cut| *cut).await) };
                tokio::select! {
                    _ = tokio::io::copy_bidirectional(&mut near, &mut far) => {}
                    () = blocked => std::future::pending().await,
                }
            });
        }
    });
    addr
}

/// The only manager admits a second one and then needs its vote, but the answer is lost.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_manager_votes_even_if_the_answer_to_its_join_was_lost() {
    let world = World::new();
    let (first, addr) = world.create_cluster("n1").await;
    create_node(first.store(), "n2", NodeRole::Manager).await;
    let data = world.directory.path().join("n2");
    // From the leader's health check, right before the admission, the new manager receives nothing more from the
    // leader.
    let flag = || watch::Sender::new(false);
    let looked = flag();
    let ignored = flag();
    let never = flag();
    let line = relay(addr.clone(), ignored, looked.subscribe()).await;
    let mut joining = world.config("n2", &data, &[&line]).await;
    joining.advertise_addr = relay(joining.advertise_addr, looked, never.subscribe()).await;
    let admitted = async {
        while first.reachability().is_none_or(|(reachable, lost)| reachable + lost < 2) {
            tokio::task::yield_now().await;
        }
    };
    tokio::select! {
        _ = Manager::start(joining) => panic!("the answer was not lost"),
        () = within(admitted) => {}
    }
    first.stop().await;
    let mut again = world.config("n1", &world.directory.path().join("n1"), &[]).await;
    again.listener = TcpListener::bind(&addr).await.expect("the same port");
    again.advertise_addr = addr.clone();
    let first = Manager::start(again).await.expect("started");
    let second = world.join("n2", &addr).await.expect("joined");
    write(&[&first, &second], |tx| tx.create(config("after", 1))).await;
    first.stop().await;
    second.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_manager_is_admitted_once_with_the_raft_id_that_it_chose() {
    let world = World::new();
    let (first, addr) = world.create_cluster("n1").await;
    for id in ["n2", "n3", "n4"] {
        create_node(first.store(), id, NodeRole::Manager).await;
    }
    let second = world.join("n2", &addr).await.expect("joined");
    let third = world.join("n3", &addr).await.expect("joined");
    let new_manager = Credentials::Member(world.materials("n4", Role::Manager));
    let mut membership = RaftMembershipClient::new(connect(&addr, new_manager).expect("a channel"));
    // The chosen ID and the expected one: `None` for any other ID, an error for a former member.
    for (chosen, expect) in [
        (Some(100), Ok(Some(100))),
        (Some(100), Ok(Some(100))),
        // The first manager's ID. The former member counts as one that has lost its log.
        (Some(7), Ok(None)),
        (Some(100), Err(Code::NotFound)),
        (Some(200), Ok(Some(200))),
        (Some(0), Ok(None)),
        (Some(300), Ok(Some(300))),
        // A stock manager's request.
        (None, Ok(None)),
    ] {
        // Any manager's address passes the health check.
        let mut request = Request::new(JoinRequest { addr: addr.clone() });
        if let Some(chosen) = chosen {
            request.metadata_mut().insert("swarm-chosen-raft-id", u64::into(chosen));
        }
        let answer = membership.join(request).await.map(tonic::Response::into_inner);
        let create_cluster =
            answer.as_ref().map(|answer| answer.raft_id).map_err(tonic::Status::code);
        match expect {
            Ok(None) => {
                assert!(create_cluster.is_ok_and(|id| ![0, 7, 100, 200, 300].contains(&id)))
            }
            Ok(Some(id)) => assert_eq!(create_cluster, Ok(id), "{chosen:?}"),
            Err(code) => assert_eq!(create_cluster, Err(code), "{chosen:?}"),
        }
        if let Ok(answer) = answer {
            assert_eq!(answer.members.len(), 4, "{chosen:?}");
        }
    }
    for manager in [first, second, third] {
        manager.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn managers_with_expired_certificates_reconnect_and_renew_them() {
    let world = World::new();
    let (first, addr) = world.create_cluster("n1").await;
    create_node(first.store(), "n2", NodeRole::Manager).await;
    let joining = world.config("n2", &world.directory.path().join("n2"), &[&addr]).await;
    let second_addr = joining.advertise_addr.clone();
    let second = Manager::start(joining).await.expect("joined");
    within(second.ready()).await;
    let addrs = [addr, second_addr];
    await_state(second.store(), |tables| tables.get::<Node>("n2").is_some()).await;
    second.stop().await;
    first.stop().await;
    let mut managers = Vec::new();
    for (node_id, addr) in ["n1", "n2"].into_iter().zip(&addrs) {
        let directory = world.directory.path().join(node_id);
        let mut config = world.config(node_id, &directory, &[]).await;
        world.expire(node_id, &config.files);
        config.materials = config.files.load().expect("loaded");
        config.renewer = Renewer::new(config.materials.clone(), config.files.clone());
        config.listener = TcpListener::bind(addr).await.expect("the same port");
        config.advertise_addr = addr.clone();
        let materials = config.materials.clone();
        let renewer = config.renewer.clone();
        assert!(materials.certificate().validity().not_after < SystemTime::now());
        managers.push((Manager::start(config).await.expect("started"), materials, renewer));
    }
    let all: Vec<&Manager> = managers.iter().map(|(manager, ..)| manager).collect();
    write(&all, |tx| tx.create(config("after", 1))).await;
    for (manager, materials, renewer) in &managers {
        within(async {
            while renewer.renew(&mut |_: &TlsMaterials| Some(manager.channel())).await.is_err() {
                tokio::task::yield_now().await;
            }
        })
        .await;
        assert!(materials.certificate().validity().not_after > SystemTime::now());
    }
    // From now on the follower uses its new certificate with the leader.
    for (manager, ..) in &managers {
        let mut control = ControlClient::new(manager.channel());
        control.list_nodes(ListNodesRequest::default()).await.expect("listed");
    }
    for (manager, ..) in managers {
        manager.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_manager_renews_its_expired_certificate_while_the_others_keep_working() {
    let world = World::new();
    let (first, addr) = world.create_cluster("n1").await;
    create_node(first.store(), "n2", NodeRole::Manager).await;
    let joining = world.config("n2", &world.directory.path().join("n2"), &[&addr]).await;
    let second_addr = joining.advertise_addr.clone();
    let second = Manager::start(joining).await.expect("joined");
    within(second.ready()).await;
    await_state(second.store(), |tables| tables.get::<Node>("n2").is_some()).await;
    second.stop().await;
    let mut again = world.config("n2", &world.directory.path().join("n2"), &[]).await;
    world.expire("n2", &again.files);
    again.materials = again.files.load().expect("loaded");
    again.renewer = Renewer::new(again.materials.clone(), again.files.clone());
    again.listener = TcpListener::bind(&second_addr).await.expect("the same port");
    again.advertise_addr = second_addr;
    let materials = again.materials.clone();
    let renewer = again.renewer.clone();
    let second = Manager::start(again).await.expect("started");
    // The leader's certificate is valid, but it needs the other member's answers to write anything.
    within(async {
        while renewer.renew(&mut |_: &TlsMaterials| Some(second.channel())).await.is_err() {
            tokio::task::yield_now().await;
        }
    })
    .await;
    assert!(materials.certificate().validity().not_after > SystemTime::now());
    write(&[&first, &second], |tx| tx.create(config("after", 1))).await;
    first.stop().await;
    second.stop().await;
}

/// Messages to a lost member must not count as received by another node at its address.
#[tokio::test(flavor = "multi_thread")]
async fn another_node_at_a_members_address_does_not_count_as_that_member() {
    let world = World::new();
    let (first, addr) = world.create_cluster("n1").await;
    for id in ["n2", "n3", "n4"] {
        create_node(first.store(), id, NodeRole::Manager).await;
    }
    let joining = world.config("n2", &world.directory.path().join("n2"), &[&addr]).await;
    let reused = joining.advertise_addr.clone();
    let second = Manager::start(joining).await.expect("joined");
    let third = world.join("n3", &addr).await.expect("joined");
    second.stop().await;
    let mut again = world.config("n4", &world.directory.path().join("n4"), &[&addr]).await;
    again.listener = TcpListener::bind(&reused).await.expect("the same port");
    again.advertise_addr = reused;
    let fourth = Manager::start(again).await.expect("joined");
    within(fourth.ready()).await;
    let all = [&first, &third, &fourth];
    within(async {
        // One of four members is gone.
        while !all
            .iter()
            .any(|manager| manager.is_leading() && manager.reachability() == Some((3, 1)))
        {
            tokio::task::yield_now().await;
        }
    })
    .await;
    write(&all, |tx| tx.create(config("after", 1))).await;
    for manager in [first, third, fourth] {
        manager.stop().await;
    }
}

/// Accepts all messages, even those for other members, like a stock manager. Counts them.
struct AcceptsAll(watch::Sender<u32>);

#[swarm_base::boxed]
impl Raft for AcceptsAll {
    type CarryRaftMessagesStream =
        tokio_stream::Pending<Result<CarryRaftMessagesResponse, tonic::Status>>;

    async fn process_raft_message(
        &self,
        _: Request<ProcessRaftMessageRequest>,
    ) -> Result<Response<ProcessRaftMessageResponse>, tonic::Status> {
        self.0.send_modify(|count| *count += 1);
        Ok(Response::new(ProcessRaftMessageResponse {}))
    }

    async fn carry_raft_messages(
        &self,
        _: Request<Streaming<CarryRaftMessagesRequest>>,
    ) -> Result<Response<Self::CarryRaftMessagesStream>, tonic::Status> {
        Err(tonic::Status::unimplemented("as stock managers say"))
    }

    async fn stream_raft_message(
        &self,
        _: Request<Streaming<StreamRaftMessageRequest>>,
    ) -> Result<Response<StreamRaftMessageResponse>, tonic::Status> {
        Ok(Response::new(StreamRaftMessageResponse {}))
    }

    async fn resolve_address(
        &self,
        _: Request<ResolveAddressRequest>,
    ) -> Result<Response<ResolveAddressResponse>, tonic::Status> {
        Err(tonic::Status::not_found("nobody"))
    }
}

/// Another node at a dead member's address does not count as that member, so a demotion that would cost the majority is
/// refused.
#[tokio::test(flavor = "multi_thread")]
async fn a_stock_manager_at_a_dead_members_address_does_not_count_as_that_member() {
    let world = World::new();
    let (first, addr) = world.create_cluster("n1").await;
    for id in ["n2", "n3"] {
        create_node(first.store(), id, NodeRole::Manager).await;
    }
    let joining = world.config("n2", &world.directory.path().join("n2"), &[&addr]).await;
    let reused = joining.advertise_addr.clone();
    let second = Manager::start(joining).await.expect("joined");
    let third = world.join("n3", &addr).await.expect("joined");
    let all = [&first, &third];
    let counts = async |expect| {
        let leads =
            |manager: &&&Manager| manager.is_leading() && manager.reachability() == Some(expect);
        within(async {
            while !all.iter().any(|manager| leads(&manager)) {
                tokio::task::yield_now().await;
            }
        })
        .await;
    };
    counts((3, 0)).await;
    second.stop().await;
    counts((2, 1)).await;
    let (counter, mut count_changes) = watch::channel(0);
    let routes = Routes::default().add_service(RaftServer::new(AcceptsAll(counter)));
    let listener = TcpListener::bind(&reused).await.expect("the same port");
    let materials = world.materials("n4", Role::Manager);
    let serving = tokio::spawn(serve(
        listener,
        materials,
        routes,
        swarm_transport::Lanes::default(),
        std::future::pending(),
    ));
    within(count_changes.wait_for(|count| *count >= 20)).await.expect("it receives messages");
    counts((2, 1)).await;
    let leader = all.iter().find(|manager| manager.is_leading()).expect("one leads");
    let node = leader.store().view().get::<Node>("n3").map(|node| Node::clone(node));
    let node = node.expect("is there");
    let spec = NodeSpec { desired_role: NodeRole::Worker.into(), ..node.spec.unwrap_or_default() };
    let request = UpdateNodeRequest {
        node_id: "n3".into(),
        node_version: node.meta.and_then(|meta| meta.version),
        spec: Some(spec),
    };
    let refused = ControlClient::new(leader.channel()).update_node(request).await;
    let refused = refused.expect_err("one of two would be left");
    assert!(refused.message().contains("loss of quorum"), "{refused}");
    serving.abort();
    first.stop().await;
    third.stop().await;
}

/// The machines are restored from copies of their disks. The third one's copy is newer: it has entries that the others
/// never had, and lacks those that they have written since.
#[tokio::test(flavor = "multi_thread")]
async fn managers_restored_from_different_backups_keep_working_together() {
    let world = World::new();
    let (first, addr) = world.create_cluster("n1").await;
    let mut addrs = vec![addr.clone()];
    let mut managers = vec![first];
    for id in ["n2", "n3"] {
        create_node(managers[0].store(), id, NodeRole::Manager).await;
        let config = world.config(id, &world.directory.path().join(id), &[&addr]).await;
        addrs.push(config.advertise_addr.clone());
        managers.push(Manager::start(config).await.expect("joined"));
    }
    let write_to_all = async |managers: &[Manager], name: &str| {
        let all: Vec<&Manager> = managers.iter().collect();
        write(&all, |tx| tx.create(config(name, 1))).await;
        for manager in managers {
            await_state(manager.store(), |tables| tables.get::<Config>(name).is_some()).await;
        }
    };
    write_to_all(&managers, "early").await;
    for manager in managers.drain(..).rev() {
        manager.stop().await;
    }
    let directory = |id: &str| world.directory.path().join(id);
    let copied = |from: &Path, to: &Path| {
        drop(std::fs::remove_dir_all(to));
        std::fs::create_dir(to).expect("is made");
        for file in std::fs::read_dir(from).expect("reads") {
            let file = file.expect("reads");
            std::fs::copy(file.path(), to.join(file.file_name())).expect("copied");
        }
    };
    let ids = ["n1", "n2", "n3"];
    ids[..2].iter().for_each(|id| copied(&directory(id), &directory(&format!("copy-{id}"))));
    for (id, addr) in ids.iter().zip(&addrs) {
        managers.push(world.restart(id, addr, &[]).await);
    }
    write_to_all(&managers, "late").await;
    for manager in managers.drain(..).rev() {
        manager.stop().await;
    }
    ids[..2].iter().for_each(|id| copied(&directory(&format!("copy-{id}")), &directory(id)));

    for (id, addr) in ids[..2].iter().zip(&addrs) {
        managers.push(world.restart(id, addr, &[]).await);
    }
    write_to_all(&managers, "other").await;
    let third = world.restart("n3", &addrs[2], &[&addr]).await;
    let failure = within(third.failed()).await;
    assert!(failure.contains("n3.aside-1"), "{failure}");
    third.stop().await;
    assert!(directory("n3.aside-1").join("member.json").exists());
    managers.push(world.restart("n3", &addrs[2], &[&addr]).await);
    await_state(managers[2].store(), |tables| tables.get::<Config>("other").is_some()).await;
    assert!(managers[2].store().view().get::<Config>("late").is_none());
    // Any two of them can continue.
    let leader = managers.iter().position(Manager::is_leading).expect("one leads");
    managers.remove(leader).stop().await;
    write_to_all(&managers, "after").await;
    for manager in managers {
        manager.stop().await;
    }
}

/// The leader is gone when its followers forward a worker's calls to it, and one of them becomes the next leader.
#[tokio::test(flavor = "multi_thread")]
async fn a_forwarded_call_is_served_by_the_new_leader() {
    let world = World::new();
    let (first, addr) = world.create_cluster("n1").await;
    for id in ["n2", "n3"] {
        create_node(first.store(), id, NodeRole::Manager).await;
    }
    for id in ["w2", "w3"] {
        create_node(first.store(), id, NodeRole::Worker).await;
    }
    let mut followers = Vec::new();
    for id in ["n2", "n3"] {
        let config = world.config(id, &world.directory.path().join(id), &[&addr]).await;
        let addr = config.advertise_addr.clone();
        let manager = Manager::start(config).await.expect("joined");
        await_state(manager.store(), |tables| tables.get::<Node>("w3").is_some()).await;
        followers.push((manager, addr));
    }
    // Its connections and messages end at once, without notice.
    drop(first);
    let renewals = followers.iter().zip(["w2", "w3"]).map(|((_, addr), worker)| {
        let worker = Credentials::Member(world.materials(worker, Role::Worker));
        let channel = connect(addr, worker).expect("a channel");
        let root = world.root.clone();
        async move {
            loop {
                let request = CertificateRequest::default();
                match request_certificate(channel.clone(), &root, &request).await {
                    Ok(issued) => return issued.certificate.identity().node_id.clone(),
                    // There is no leader yet, or no longer one.
                    Err(CaError::Remote(status))
                        if !matches!(
                            status.code(),
                            Code::InvalidArgument | Code::PermissionDenied
                        ) => {}
                    Err(error) => panic!("a renewal is refused: {error}"),
                }
            }
        }
    });
    let renewed = within(futures::future::join_all(renewals)).await;
    assert_eq!(renewed, ["w2", "w3"]);
    for (manager, _) in followers {
        manager.stop().await;
    }
}
