//! Tests members that communicate over an in-memory network: a late member gets a snapshot while the group keeps
//! working.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use swarm_raft::log::MemoryLog;
use swarm_raft::{
    Capture, Committed, Leadership, MachineError, ManualNode, MemberChange, Outgoing, Peer,
    RaftConfig, RaftNode, StateMachine, Transport,
};

/// Delivers messages immediately to members that exist.
#[derive(Clone, Default)]
struct Network {
    nodes: Arc<Mutex<BTreeMap<u64, RaftNode>>>,
}

impl Network {
    fn put(&self, id: u64, node: &RaftNode) {
        self.nodes.lock().insert(id, node.clone());
    }

    fn get(&self, id: u64) -> Option<RaftNode> {
        self.nodes.lock().get(&id).cloned()
    }

    /// The transport for this member.
    fn of(&self, id: u64) -> Arc<MemberTransport> {
        Arc::new(MemberTransport { from: id, network: self.clone() })
    }
}

struct MemberTransport {
    from: u64,
    network: Network,
}

impl Transport for MemberTransport {
    fn send(&self, messages: Vec<Outgoing>) {
        for message in messages {
            let arrived =
                self.network.get(message.to).is_some_and(|to| to.step(&message.body).is_ok());
            if let Some(from) = self.network.get(self.from).filter(|_| message.is_snapshot) {
                // The member may have stopped.
                let _ = from.report_snapshot(message.to, arrived);
            }
        }
    }
}

/// Records the applied data and counts restores.
#[derive(Clone, Default)]
struct Bytes {
    applied: Arc<Mutex<Vec<u8>>>,
    restores: Arc<Mutex<u32>>,
}

impl Bytes {
    fn applied(&self) -> Vec<u8> {
        self.applied.lock().clone()
    }
}

impl StateMachine for Bytes {
    fn apply(&mut self, entry: Committed<'_>) -> Result<(), MachineError> {
        self.applied.lock().extend_from_slice(entry.data);
        Ok(())
    }

    fn membership(&mut self, _index: u64, _change: MemberChange) {}

    fn leadership(&mut self, _leadership: Leadership) {}

    fn snapshot(&mut self) -> Capture {
        let applied = self.applied();
        Box::new(move || applied)
    }

    fn restore(&mut self, body: &[u8]) -> Result<(), MachineError> {
        *self.applied.lock() = body.to_vec();
        *self.restores.lock() += 1;
        Ok(())
    }
}

fn start(network: &Network, dir: &Path, id: u64) -> (RaftNode, Bytes) {
    let mut config = RaftConfig::new(id, dir.join(id.to_string()));
    if id == 1 {
        config = config.founding(Vec::new());
    }
    config.tick = Duration::from_millis(10);
    (config.snapshot_entries, config.keep_entries) = (50, 5);
    let machine = Bytes::default();
    let node = RaftNode::start(config, Box::new(machine.clone()), network.of(id)).expect("starts");
    network.put(id, &node);
    (node, machine)
}

async fn until(what: &str, state: impl Fn() -> bool) {
    let wait = async {
        while !state() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), wait).await.expect(what);
}

#[tokio::test]
async fn a_late_member_gets_a_snapshot_while_more_entries_are_committed() {
    let dir = tempfile::tempdir().expect("a directory");
    let network = Network::default();
    let (leader, first) = start(&network, dir.path(), 1);
    leader.watch().wait_for(|status| status.serving).await.expect("lives");
    for number in 0..200 {
        leader.propose(vec![number]).await.expect("answered").expect("committed");
    }
    leader.snapshot().await.expect("answered").expect("taken");
    let joins = MemberChange::Added { id: 2, context: Vec::new() };
    // Committed only after the second member responds, since a group of two needs both.
    let joined = leader.propose_change(joins);
    let (follower, second) = start(&network, dir.path(), 2);
    joined.await.expect("answered").expect("committed");
    for number in 0..100 {
        leader.propose(vec![number]).await.expect("answered").expect("committed");
    }
    until("both have all", || second.applied() == first.applied()).await;
    assert_eq!(first.applied().len(), 300);
    assert!(*second.restores.lock() >= 1);
    follower.shutdown();

    // Its own log contains what it received.
    let (follower, second) = start(&network, dir.path(), 2);
    until("the follower has restarted", || second.applied() == first.applied()).await;
    let mut voters = follower.status().voters;
    voters.sort_unstable();
    assert_eq!(voters, [1, 2]);
    follower.shutdown();
    leader.shutdown();
}

/// Two members that run only when they are told to. The first one leads.
fn manual_pair(network: &Network) -> [(RaftNode, ManualNode, Bytes); 2] {
    let mut pair = [1, 2].map(|id| {
        let mut config = RaftConfig::new(id, "");
        config.initial_members = [1, 2].map(|id| Peer { id, context: Vec::new() }).into();
        let machine = Bytes::default();
        let log = Box::new(MemoryLog::default());
        let (node, mut manual) =
            RaftNode::manual(config, log, Box::new(machine.clone()), network.of(id))
                .expect("starts");
        manual.begin().expect("runs");
        network.put(id, &node);
        (node, manual, machine)
    });
    pair[0].0.campaign().expect("runs");
    for _ in 0..10 {
        pair.iter_mut().for_each(|(_, manual, _)| manual.run_once(false).expect("runs"));
    }
    pair
}

#[test]
fn submissions_wait_for_the_previous_commit_and_then_share_a_round() {
    let [(node, mut leader, state), (_, mut follower, _)] = manual_pair(&Network::default());
    for number in 1..=4 {
        node.submit(vec![number], number.into()).expect("runs");
        leader.run_once(false).expect("runs");
    }
    for expect in [&[1][..], &[1, 2, 3, 4]] {
        follower.run_once(false).expect("runs");
        leader.run_once(false).expect("runs");
        assert_eq!(state.applied(), expect);
    }
}

#[test]
fn a_leader_commits_waiting_submissions_before_it_hands_over() {
    let [(node, mut leader, state), (next, mut follower, _)] = manual_pair(&Network::default());
    for number in 1..=2 {
        node.submit(vec![number], number.into()).expect("runs");
        leader.run_once(false).expect("runs");
    }
    node.transfer_leadership(2).expect("runs");
    for _ in 0..10 {
        leader.run_once(false).expect("runs");
        follower.run_once(false).expect("runs");
    }
    assert!(next.status().serving);
    assert_eq!(state.applied(), [1, 2]);
}
