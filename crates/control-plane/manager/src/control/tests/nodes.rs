//! Rules for updating, demoting and removing nodes.

use super::*;

#[tokio::test]
async fn enforces_the_rules_for_node_changes() {
    let (store, mut client) = cluster().await;
    let request = GetNodeRequest { node_id: "manager".into() };
    let manager = client.get_node(request).await.expect("found").into_inner().node.expect("a node");
    assert_eq!(manager.manager_status.as_ref().map(|status| status.raft_id), Some(7));
    let update = |node_id: &str, version: u64, spec: NodeSpec| UpdateNodeRequest {
        node_id: node_id.into(),
        node_version: Some(Version { index: version }),
        spec: Some(spec),
    };
    let drained = NodeSpec {
        availability: node_spec::Availability::Drain.into(),
        desired_role: NodeRole::Manager.into(),
        ..Default::default()
    };
    let version = manager.version();
    client.update_node(update("manager", version, drained.clone())).await.expect("drained");
    refused(
        client.update_node(update("manager", version, drained)).await,
        "Unknown desc = update out of sequence",
    );
    refused(
        client.update_node(update("manager", version, NodeSpec::default())).await,
        "FailedPrecondition desc = attempting to demote the last manager of the swarm",
    );
    let worker = store.view().get::<Node>("worker").expect("there").version();
    let promoted = NodeSpec { desired_role: NodeRole::Manager.into(), ..Default::default() };
    let promoted = client.update_node(update("worker", worker, promoted)).await.expect("promoted");
    let promoted = promoted.into_inner().node.expect("a node");
    assert_eq!(promoted.spec.as_ref().map(NodeSpec::desired_role), Some(NodeRole::Manager));
    assert_eq!(promoted.role(), NodeRole::Worker, "only the role manager changes it");
    // Together too large for one log entry.
    for id in ["t1", "t2", "t3"] {
        let service_id = "x".repeat(600 << 10);
        let task =
            Task { id: id.into(), node_id: "worker".into(), service_id, ..Default::default() };
        store.update(|tx| tx.create(task)).await.expect("written");
    }
    let remove = |id: &str, force| RemoveNodeRequest { node_id: id.into(), force };
    for (request, expect) in [
        (remove("", false), "InvalidArgument desc = invalid argument"),
        (remove("nobody", false), "NotFound desc = node nobody not found"),
        (
            remove("worker", false),
            "FailedPrecondition desc = node worker is not down and can't be removed",
        ),
        (
            remove("manager", true),
            "FailedPrecondition desc = node manager is a cluster manager and is a member of the raft cluster. \
             It must be demoted to worker before removal",
        ),
    ] {
        refused(client.remove_node(request).await, expect);
    }
    client.remove_node(remove("worker", true)).await.expect("removed");
    let tables = store.view();
    assert!(tables.get::<Node>("worker").is_none());
    assert!(tables.cluster().expect("there").blacklisted_certificates.contains_key("worker"));
    let states: Vec<_> = tables.iter::<Task>().map(|task| task.status.clone()).collect();
    let is_orphaned = |status: &Option<TaskStatus>| {
        status.as_ref().is_some_and(|s| s.state() == TaskState::Orphaned)
    };
    assert_eq!((states.len(), states.iter().all(is_orphaned)), (3, true));
}

#[tokio::test]
async fn a_list_without_certificates_keeps_the_status_of_a_refused_renewal() {
    use swarm_proto::v1::{Certificate, IssuanceStatus, ListNodesRequest, issuance_status::State};
    let (store, mut client) = cluster().await;
    for (state, is_kept) in [(State::Issued, false), (State::Renew, true), (State::Failed, true)] {
        let status = Some(IssuanceStatus { state: state.into(), err: "why".into() });
        let bare = Certificate { status, ..Certificate::default() };
        let mut worker = Node::clone(store.view().get::<Node>("worker").expect("there"));
        worker.certificate = Some(Certificate { csr: b"request".to_vec(), ..bare.clone() });
        store.update(|tx| tx.update(worker)).await.expect("written");
        let request = ListNodesRequest { filters: None, without_certificates: true };
        let nodes = client.list_nodes(request).await.expect("listed").into_inner().nodes;
        let worker = nodes.into_iter().find(|node| node.id == "worker").expect("listed");
        assert_eq!(worker.certificate, is_kept.then_some(bare));
    }
}
