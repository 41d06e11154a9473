//! Checks of the networks, with a scripted node.

use swarm_dispatcher::EndpointsService;
use swarm_proto::endpoints::endpoints_client::EndpointsClient;
use swarm_proto::endpoints::{CheckRequest, FollowRequest, ReportRequest};
use swarm_proto::v1::NodeRole;

use super::*;

fn endpoints(fixture: &Fixture, node_id: &str, role: Role) -> EndpointsClient<Channel> {
    let identity = Identity { node_id: node_id.into(), role, organization: "org".into() };
    EndpointsClient::new(local_as(identity, EndpointsService::new(fixture.dispatcher.clone())))
}

/// A dispatcher where `n2` is a manager, and `n1` has a session.
async fn start() -> (Fixture, Streaming<SessionMessage>, String) {
    let timing = Timing { suspect_grace: Duration::from_secs(60), ..Timing::default() };
    let fixture = Fixture::start(timing).await;
    let promoted = fixture.store.update::<_, Error>(|tx| {
        let node = Node::clone(tx.get::<Node>("n2").expect("a node"));
        tx.update(Node { role: NodeRole::Manager.into(), ..node })
    });
    promoted.await.expect("written");
    let description = NodeDescription {
        hostname: "host".into(),
        data_path: Some(Box::default()),
        ..Default::default()
    };
    let request = SessionRequest { description: Some(description), session_id: String::new() };
    let session = fixture.client("n1", "org").session(request).await;
    let mut session = session.expect("a session").into_inner();
    let session_id = message(&mut session).await.session_id;
    (fixture, session, session_id)
}

#[tokio::test]
async fn only_managers_may_check() {
    let (fixture, ..) = start().await;
    // The second is a node that was demoted and still has a manager's certificate.
    for role in [Role::Worker, Role::Manager] {
        let answer = endpoints(&fixture, "n1", role).check(CheckRequest { repairs: true }).await;
        assert_eq!(refused(answer).0, Code::PermissionDenied, "{role:?}");
    }
}

#[tokio::test]
async fn a_check_waits_for_the_dispatcher_of_a_new_leader() {
    let (mut fixture, mut session, _) = start().await;
    drop(fixture.stop.take());
    while let Ok(Some(_)) = session.message().await {}
    let removed = fixture.store.update::<_, Error>(|tx| tx.delete::<Node>("n1"));
    removed.await.expect("written");

    let mut manager = endpoints(&fixture, "n2", Role::Manager);
    let mut check = std::pin::pin!(manager.check(CheckRequest { repairs: false }));
    assert!(tokio::time::timeout(Duration::from_millis(50), &mut check).await.is_err());
    let answered = async {
        assert_eq!(check.await.expect("an answer").into_inner().nodes.len(), 1);
    };
    fixture.dispatcher.run(answered).await;
}

#[tokio::test]
async fn only_lasting_differences_are_reported_and_repaired() {
    let (fixture, _session, session_id) = start().await;
    let mut node = endpoints(&fixture, "n1", Role::Worker);
    let request = FollowRequest { session_id: session_id.clone() };
    let mut frames = node.follow(request).await.expect("a stream").into_inner();
    assert_eq!(message(&mut frames).await.check_id, 0);
    let mut manager = endpoints(&fixture, "n2", Role::Manager);
    let check = tokio::spawn(async move { manager.check(CheckRequest { repairs: true }).await });
    for (repairs, differences) in [
        (false, &["passing", "lasting"][..]),
        (false, &["lasting", "passing"]),
        (false, &["lasting", "new"]),
        (true, &[]),
    ] {
        let frame = message(&mut frames).await;
        assert_eq!((frame.is_snapshot, frame.repairs), (true, repairs));
        for (check_id, differences) in
            [(frame.check_id - 1, &["late"][..]), (frame.check_id, differences)]
        {
            let differences = differences.iter().map(|text| (*text).to_owned()).collect();
            let report = ReportRequest {
                session_id: session_id.clone(),
                check_id,
                differences,
                ..Default::default()
            };
            node.report(report).await.expect("taken");
        }
    }
    let nodes = check.await.expect("no panic").expect("a result").into_inner().nodes;
    assert_eq!(nodes[0].error, "the node has not connected yet");
    assert_eq!(nodes[1].repaired, ["lasting"]);
    assert!(nodes[1].differences.is_empty() && nodes[1].error.is_empty(), "{nodes:?}");
}

#[tokio::test]
async fn a_silent_node_is_reported_and_the_end_of_the_term_ends_a_check() {
    let (mut fixture, _session, _) = start().await;
    let mut manager = endpoints(&fixture, "n2", Role::Manager);
    let answer = manager.check(CheckRequest::default()).await.expect("a result");
    assert_eq!(answer.get_ref().nodes[1].error, "the node did not answer within 10 s");

    let mut check = Box::pin(manager.check(CheckRequest::default()));
    assert!(tokio::time::timeout(Duration::from_millis(50), &mut check).await.is_err());
    drop(fixture.stop.take());
    assert_eq!(refused(check.await).1, "the leader changed during the check: try again");
}
