//! Tests members that communicate over an in-memory network: a late member gets a snapshot while the group keeps
//! working.

mod slow;

use std::collections::BTreeMap;
use std::path::Path;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Wake, Waker};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use swarm_raft::log::MemoryLog;
use swarm_raft::{
    Capture, Committed, Leadership, MachineError, ManualNode, MemberChange, Outgoing, Peer,
    RaftConfig, RaftError, RaftNode, StateMachine, Transport,
};

/// Delivers messages immediately to members that exist.
#[derive(Clone, Default)]
struct Network {
    nodes: Arc<Mutex<BTreeMap<u64, RaftNode>>>,
    /// The number of messages that each member has sent.
    sent: Arc<Mutex<BTreeMap<u64, usize>>>,
    /// What the transports claim to have measured.
    round_trip: Duration,
}

impl Network {
    fn put(&self, id: u64, node: &RaftNode) {
        self.nodes.lock().insert(id, node.clone());
    }

    fn get(&self, id: u64) -> Option<RaftNode> {
        self.nodes.lock().get(&id).cloned()
    }

    fn sent_by(&self, id: u64) -> usize {
        self.sent.lock().get(&id).copied().unwrap_or_default()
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
    fn round_trip(&self) -> Duration {
        self.network.round_trip
    }

    fn send(&self, messages: Vec<Outgoing>) {
        for message in messages {
            let arrived =
                self.network.get(message.to).is_some_and(|to| to.step(&message.body).is_ok());
            if let Some(from) = self.network.get(self.from).filter(|_| message.is_snapshot) {
                // The member may have stopped.
                let _ = from.report_snapshot(message.to, arrived);
            }
            *self.network.sent.lock().entry(self.from).or_default() += 1;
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

type Manual = (RaftNode, ManualNode, Bytes);

/// Members that run only when they are told to. The first one leads.
fn manual_group<const N: usize>(network: &Network, ids: [u64; N]) -> [Manual; N] {
    let mut group = ids.map(|id| {
        let mut config = RaftConfig::new(id, "");
        config.initial_members = ids.map(|id| Peer { id, context: Vec::new() }).into();
        (config.snapshot_entries, config.keep_entries) = (50, 5);
        start_manual(network, config, &MemoryLog::default()).expect("starts")
    });
    group[0].0.campaign().expect("runs");
    run(&mut group);
    group
}

fn start_manual(
    network: &Network,
    config: RaftConfig,
    log: &MemoryLog,
) -> Result<Manual, RaftError> {
    let id = config.member.id;
    let machine = Bytes::default();
    let (node, mut manual) =
        RaftNode::manual(config, Box::new(log.clone()), Box::new(machine.clone()), network.of(id))?;
    manual.begin()?;
    network.put(id, &node);
    Ok((node, manual, machine))
}

/// Runs these members for ten ticks of the first one.
fn run(group: &mut [Manual]) {
    for _ in 0..10 {
        for (number, (_, manual, _)) in group.iter_mut().enumerate() {
            manual.run_once(number == 0).expect("runs");
        }
    }
}

fn write(group: &mut [Manual], entries: u8) {
    for number in 0..entries {
        group[0].0.submit(vec![number], number.into()).expect("runs");
        run(group);
    }
}

#[test]
fn a_follower_needs_a_snapshot_only_after_a_long_absence() {
    for (missed, restores) in [(45, 0), (120, 1)] {
        let network = Network::default();
        let mut group = manual_group(&network, [1, 2, 3]);
        write(&mut group, 20);
        network.nodes.lock().remove(&3);
        write(&mut group[..2], missed);
        assert!(group[0].0.status().first > 1, "the leader has compacted its log");
        network.put(3, &group[2].0);
        write(&mut group, 2);
        assert_eq!(group[2].2.applied(), group[0].2.applied());
        assert_eq!(*group[2].2.restores.lock(), restores, "after {missed} entries");
    }
}

#[test]
fn a_member_that_has_lost_entries_stays_out_until_it_forms_a_new_group() {
    let network = Network::default();
    let ids = [1, 2, 3];
    let mut group = manual_group(&network, ids);
    write(&mut group, 3);
    // This log has only the first entries of the group.
    let log = MemoryLog::default();
    let mut config = RaftConfig::new(3, "");
    config.initial_members = ids.map(|id| Peer { id, context: Vec::new() }).into();
    let (_node, mut old, _) = start_manual(&network, config, &log).expect("starts");
    let noticed = (0..100).find_map(|_| {
        run(&mut group[..2]);
        old.run_once(false).err()
    });
    std::assert_matches!(noticed, Some(RaftError::MissingEntries { .. }));

    let restarted = start_manual(&network, RaftConfig::new(3, ""), &log).err();
    assert_eq!(restarted.map(|error| error.to_string()), noticed.map(|error| error.to_string()));

    let alone = Network::default();
    let reforming = RaftConfig::new(3, "").reforming(Vec::new());
    for config in [reforming, RaftConfig::new(3, "")] {
        let (node, ..) = start_manual(&alone, config, &log).expect("starts");
        assert_eq!(node.status().leader, Some(3));
    }
}

#[test]
fn a_leader_stays_while_its_only_follower_installs_a_snapshot() {
    let dir = tempfile::tempdir().expect("a directory");
    let network = Network::default();
    let mut group = manual_group(&network, [1]);
    write(&mut group, 60);
    let [(node, mut leader, state)] = group;
    let term = node.status().term;
    let (follower, restored) = start(&network, dir.path(), 2);
    // The follower's restore waits for this lock.
    let blocked = restored.restores.lock();
    drop(node.propose_change(MemberChange::Added { id: 2, context: Vec::new() }));
    // The leader's clock advances only when the follower has sent something, so the machine's speed does not matter.
    let mut tick = || {
        let (sent, deadline) = (network.sent_by(2), Instant::now() + Duration::from_secs(20));
        leader.run_once(true).expect("runs");
        while network.sent_by(2) == sent {
            assert!(Instant::now() < deadline, "the follower is silent");
            std::thread::yield_now();
        }
    };
    while restored.applied().is_empty() {
        tick();
    }
    let (mut written, mut read) = (node.propose(vec![60]), node.read_index());
    (0..25).for_each(|_| tick());
    assert_eq!((node.status().serving, node.status().term), (true, term));
    assert!(written.try_recv().is_err() && read.try_recv().is_err(), "nothing is confirmed yet");

    drop(blocked);
    while state.applied().len() == 60 && node.status().serving {
        tick();
    }
    written.try_recv().expect("answered").expect("committed");
    follower.shutdown();
}

#[test]
fn submissions_wait_for_the_previous_commit_and_then_share_a_round() {
    let [(node, mut leader, state), (_, mut follower, _)] =
        manual_group(&Network::default(), [1, 2]);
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
fn a_leader_commits_waiting_submissions_before_it_transfers_leadership() {
    let [(node, mut leader, state), (next, mut follower, _)] =
        manual_group(&Network::default(), [1, 2]);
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

/// Records a member's status at the moment when it is woken, as a waiter on another core may see it.
struct StatusProbe {
    node: RaftNode,
    applied: OnceLock<u64>,
}

impl Wake for StatusProbe {
    fn wake(self: Arc<Self>) {
        self.applied.get_or_init(|| self.node.status().applied);
    }
}

#[test]
fn the_status_is_current_when_a_read_is_answered() {
    let mut group = manual_group(&Network::default(), [1, 2, 3]);
    let reader = group[2].0.clone();
    let mut read = reader.read_index();
    let probe = Arc::new(StatusProbe { node: reader, applied: OnceLock::new() });
    let waker = Waker::from(probe.clone());
    assert!(Pin::new(&mut read).poll(&mut Context::from_waker(&waker)).is_pending());

    // The reader gets an entry's commit and its answer together.
    write(&mut group[..2], 1);
    group[2].1.run_once(false).expect("runs");
    run(&mut group[..2]);
    run(&mut group);
    let index = read.try_recv().expect("answered").expect("confirmed");
    assert_eq!(probe.applied.get(), Some(&index));
}
