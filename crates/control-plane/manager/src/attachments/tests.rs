//! Tests the service as nodes see it, with the control loops running.

use swarm_allocator::network::allocate;
use swarm_ca::Identity;
use swarm_proto::Channel;
use swarm_proto::v1::node_spec::Availability;
use swarm_proto::v1::resource_allocator_client::ResourceAllocatorClient;
use swarm_proto::v1::resource_allocator_server::ResourceAllocatorServer;
use swarm_proto::v1::{
    Annotations, DataPath, IpamConfig, IpamOptions, NetworkSpec, NodeDescription, NodeSpec,
    NodeStatus, node_status,
};
use swarm_store::{Error, ImmediateProposer};
use swarm_transport::local_as;
use tonic::Code;

use super::*;
use crate::{control_driver, term};

/// Has the drained nodes `a` and `b`, the node `bare` without VXLAN, the attachable network `open` with five addresses, and `closed`.
async fn cluster() -> Store {
    let store = ImmediateProposer::store();
    let written = store.update(|transaction| {
        for id in ["a", "b", "bare"] {
            let overlay_error = if id == "bare" { "no VXLAN".into() } else { String::new() };
            let data_path = Some(DataPath { overlay_error, ..Default::default() }.into());
            transaction.create(Node {
                id: id.into(),
                spec: Some(NodeSpec {
                    availability: Availability::Drain.into(),
                    ..Default::default()
                }),
                description: Some(NodeDescription { data_path, ..Default::default() }),
                ..Default::default()
            })?;
        }
        for (id, name, subnet) in
            [("id1x", "open", "10.1.0.0/29"), ("id2x", "closed", "10.2.0.0/29")]
        {
            let configs = vec![IpamConfig { subnet: subnet.into(), ..Default::default() }];
            let spec = NetworkSpec {
                annotations: Some(Annotations { name: name.into(), ..Default::default() }),
                attachable: name == "open",
                ipam: Some(IpamOptions { driver: None, configs }),
                ..Default::default()
            };
            let network = Network { id: id.into(), spec: Some(spec), ..Default::default() };
            transaction.create(allocate(transaction, &network).expect("allocated"))?;
        }
        Ok::<_, Error>(())
    });
    written.await.expect("written");
    // There is no dispatcher to report that no node has to be waited for.
    store.note_followed(u64::MAX);
    tokio::spawn(control_driver::run(
        store.clone(),
        term::control_loops(swarm_orchestrator::Reports::default()),
    ));
    store
}

fn client(store: &Store, node: &str) -> ResourceAllocatorClient<Channel> {
    let identity = Identity { node_id: node.into(), role: Role::Worker, organization: "c".into() };
    let server = ResourceAllocatorServer::new(Attachments::new(store.clone(), "c"));
    ResourceAllocatorClient::new(local_as(identity, server))
}

/// Attaches by a line with the node, the container, the network and any addresses.
async fn attach(store: &Store, line: &str) -> Result<String, Status> {
    let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
    let target = words[2].clone();
    let addresses = words[3..].to_vec();
    let config = Some(NetworkAttachmentConfig { target, addresses, ..Default::default() });
    let request = AttachNetworkRequest { config, container_id: words[1].clone() };
    Ok(client(store, &words[0]).attach_network(request).await?.into_inner().attachment_id)
}

async fn detach(store: &Store, node: &str, id: &str) -> Result<(), Code> {
    let request = DetachNetworkRequest { attachment_id: id.into() };
    client(store, node).detach_network(request).await.map(drop).map_err(|status| status.code())
}

async fn settle(store: &Store, change: impl FnOnce(&mut Transaction<'_>) -> Result<(), Error>) {
    store.update(change).await.expect("written");
    store.settled(store.view().version()).await;
}

#[tokio::test]
async fn a_container_is_attached_once_and_detached_by_its_node() {
    let store = cluster().await;
    let id = attach(&store, "a c1 open").await.expect("attached");
    let task = store.view().get::<Task>(&id).cloned().expect("stored");
    assert_eq!(task.status.as_ref().map(TaskStatus::state), Some(TaskState::Assigned));
    assert_eq!((&*task.node_id, &*task.networks[0].addresses[0]), ("a", "10.1.0.2/29"));
    for line in ["a c1 open", "a c1 id1x", "a c1 id1"] {
        assert_eq!(attach(&store, line).await.expect(line), id);
    }
    let moved = attach(&store, "a c1 open 10.1.0.6").await.expect("attached");
    assert_eq!(store.view().len::<Task>(), 1, "the attachment with the other address is gone");
    assert_eq!(detach(&store, "b", &moved).await, Err(Code::PermissionDenied));
    assert_eq!(detach(&store, "a", &moved).await, Ok(()));
    assert_eq!(detach(&store, "a", &moved).await, Err(Code::NotFound));
}

#[tokio::test]
async fn a_refusal_has_the_cause_and_leaves_nothing_behind() {
    let store = cluster().await;
    for number in 1..=5 {
        attach(&store, &format!("a c{number} open")).await.expect("attached");
    }
    for (line, expect) in [
        ("b c nope", "network nope not found"),
        ("b c id", "network id is ambiguous (2 matches found on ID prefix)"),
        ("b c closed", "network closed not manually attachable"),
        ("b c open", "network open has no free address in 10.1.0.0/29"),
        ("b c open 10.1.0.2", "address 10.1.0.2 is already in use in network open"),
        (
            "b c open 10.9.0.2",
            "address 10.9.0.2 is not in 10.1.0.0/29, the addresses of network open",
        ),
        (
            "bare c open",
            "cannot attach to network open: overlay networks not available on this node: no VXLAN",
        ),
    ] {
        assert_eq!(attach(&store, line).await.expect_err(line).message(), expect);
    }
    assert_eq!(store.view().len::<Task>(), 5);
}

#[tokio::test]
async fn an_attachment_outlives_a_lost_node_and_is_deleted_when_it_has_ended() {
    let store = cluster().await;
    let id = attach(&store, "a c1 open").await.expect("attached");
    let stored = || store.view().get::<Task>(&id).map(|task| Task::clone(task));
    let mut task = stored().expect("stored");
    let status = NodeStatus { state: node_status::State::Down.into(), ..Default::default() };
    let node = Node { status: Some(status), ..Node::clone(store.view().get("a").expect("exists")) };
    settle(&store, |transaction| transaction.update(node)).await;
    assert_eq!(stored().as_ref(), Some(&task));
    task.status.get_or_insert_default().set_state(TaskState::Complete);
    settle(&store, |transaction| transaction.update(task)).await;
    assert_eq!(stored(), None);
}
