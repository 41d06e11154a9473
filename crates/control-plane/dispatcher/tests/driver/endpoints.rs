//! The Endpoints service, together with the assignments that wait for it.

use swarm_dispatcher::{ACKNOWLEDGEMENT_WAIT_MAX, EndpointsService};
use swarm_proto::endpoints::endpoint_record::State as EndpointState;
use swarm_proto::endpoints::endpoints_client::EndpointsClient;
use swarm_proto::endpoints::{AcknowledgeRequest, FollowRequest};
use swarm_proto::v1::{Network, NetworkAttachment};

use super::*;

fn follower(fixture: &Fixture, node_id: &str) -> EndpointsClient<Channel> {
    let identity =
        Identity { node_id: node_id.into(), role: Role::Worker, organization: "org".into() };
    EndpointsClient::new(local_as(identity, EndpointsService::new(fixture.dispatcher.clone())))
}

/// Gives `n1` a number, and this many running tasks on one network.
async fn run_tasks(fixture: &Fixture, count: u32) {
    let written = fixture.store.update::<_, Error>(|tx| {
        let node = Node::clone(tx.get::<Node>("n1").expect("a node"));
        tx.update(Node { number: 1, ..node })?;
        (0..count).try_for_each(|number| {
            tx.create(Task {
                id: format!("t{number}"),
                node_id: "n1".into(),
                status: Some(TaskStatus { state: TaskState::Running.into(), ..Default::default() }),
                desired_state: TaskState::Running.into(),
                networks: vec![NetworkAttachment {
                    network: Some(Network { id: "net".into(), ..Network::default() }.into()),
                    addresses: vec![format!("10.0.0.{}/24", number + 2)],
                    ..NetworkAttachment::default()
                }],
                ..Task::default()
            })
        })
    });
    written.await.expect("written");
}

async fn stop(fixture: &Fixture, id: &str) {
    let written = fixture.store.update::<_, Error>(|tx| {
        let task = Task::clone(tx.get::<Task>(id).expect("a task"));
        tx.update(Task { desired_state: TaskState::Shutdown.into(), ..task })
    });
    written.await.expect("written");
}

#[tokio::test]
async fn a_stop_is_sent_after_the_acknowledgement_or_the_timeout() {
    let timing = Timing { suspect_grace: Duration::from_secs(60), ..Timing::default() };
    let fixture = Fixture::start(timing).await;
    let mut client = fixture.client("n1", "org");
    let mut session = open(&mut client, "", "host").await.expect("a session");
    let session_id = message(&mut session).await.session_id;
    let mut follower = follower(&fixture, "n1");
    let request = FollowRequest { session_id: session_id.clone() };
    let mut frames = follower.follow(request).await.expect("a stream").into_inner();
    let first = message(&mut frames).await;
    assert!(first.is_snapshot && first.networks.is_empty() && first.peers.is_empty());

    run_tasks(&fixture, 200).await;
    let frame = message(&mut frames).await;
    assert_eq!((frame.own_number, frame.networks[0].endpoints.len()), (1, 200));
    let request = AssignmentsRequest { session_id: session_id.clone() };
    let mut assignments = client.assignments(request).await.expect("a stream").into_inner();
    message(&mut assignments).await;

    for (id, acknowledges) in [("t0", true), ("t1", false)] {
        let start = tokio::time::Instant::now();
        stop(&fixture, id).await;
        let frame = message(&mut frames).await;
        assert!(frame.wants_acknowledgement);
        assert_eq!(frame.networks[0].endpoints[0].state(), EndpointState::Draining);
        let early = tokio::time::timeout(Duration::from_millis(50), assignments.message()).await;
        assert!(early.is_err(), "{early:?}");
        if acknowledges {
            let session_id = session_id.clone();
            let sequence = frame.sequence;
            follower.acknowledge(AcknowledgeRequest { session_id, sequence }).await.expect("taken");
        }
        assert!(show(&message(&mut assignments).await).ends_with(&format!("+{id}")));
        assert_eq!(start.elapsed() < ACKNOWLEDGEMENT_WAIT_MAX, acknowledges);
    }
}

#[tokio::test]
async fn following_needs_the_nodes_own_session() {
    let mut fixture = Fixture::start(Timing::default()).await;
    let mut session = open(&mut fixture.client("n1", "org"), "", "host").await.expect("a session");
    let session_id = message(&mut session).await.session_id;
    let follow = || FollowRequest { session_id: session_id.clone() };
    let acknowledge = |sequence| AcknowledgeRequest { session_id: session_id.clone(), sequence };
    let invalid = (Code::InvalidArgument, "session invalid".to_owned());
    assert_eq!(refused(follower(&fixture, "n2").follow(follow()).await), invalid);
    assert_eq!(refused(follower(&fixture, "n2").acknowledge(acknowledge(1)).await), invalid);

    let mut own = follower(&fixture, "n1");
    let unsent = (Code::InvalidArgument, "frame 999 has not been sent".to_owned());
    assert_eq!(refused(own.acknowledge(acknowledge(999)).await), unsent);
    let mut frames = own.follow(follow()).await.expect("a stream").into_inner();
    message(&mut frames).await;
    drop(fixture.stop.take());
    assert_eq!(
        refused(next(&mut frames).await),
        (Code::Aborted, "dispatcher is stopped".to_owned())
    );
}
