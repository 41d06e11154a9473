//! Tests a group of one with a real disk: it leads at once, keeps acknowledged entries, and continues after a restart.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use swarm_raft::{
    Capture, Committed, Leadership, LogError, MachineError, MemberChange, Outgoing, RaftConfig,
    RaftError, RaftNode, StateMachine, Status, Transport,
};

/// A transport without peers.
struct NoTransport;

impl Transport for NoTransport {
    fn send(&self, messages: Vec<Outgoing>) {
        assert!(messages.is_empty(), "a single member sends nothing");
    }
}

/// Blocks callers of `pass` while it is closed.
#[derive(Default)]
struct Gate {
    is_closed: Mutex<bool>,
    changed: Condvar,
}

impl Gate {
    fn set(&self, is_closed: bool) {
        *self.is_closed.lock() = is_closed;
        self.changed.notify_all();
    }

    fn pass(&self) {
        let mut is_closed = self.is_closed.lock();
        self.changed.wait_while(&mut is_closed, |is_closed| *is_closed);
    }
}

/// Records the applied numbers, in order.
#[derive(Clone, Default)]
struct Numbers {
    applied: Arc<Mutex<Vec<u64>>>,
    events: Arc<Mutex<Vec<String>>>,
    gate: Arc<Gate>,
}

impl Numbers {
    fn applied(&self) -> Vec<u64> {
        self.applied.lock().clone()
    }

    fn note(&self, event: impl ToString) {
        self.events.lock().push(event.to_string());
    }
}

impl StateMachine for Numbers {
    fn apply(&mut self, entry: Committed<'_>) -> Result<(), MachineError> {
        let number = u64::from_be_bytes(entry.data.try_into()?);
        self.applied.lock().push(number);
        if let Some(ticket) = entry.ticket {
            assert_eq!(ticket, number);
            self.note(format!("own {ticket}"));
        }
        Ok(())
    }

    fn membership(&mut self, index: u64, change: MemberChange) {
        self.note(format!("{index}: {change:?}"));
    }

    fn leadership(&mut self, leadership: Leadership) {
        self.note(format!("{leadership:?}"));
    }

    fn snapshot(&mut self) -> Capture {
        let applied = self.applied();
        let gate = self.gate.clone();
        Box::new(move || {
            // Encoding blocks while the gate is closed.
            gate.pass();
            applied.iter().flat_map(|number| number.to_be_bytes()).collect()
        })
    }

    fn restore(&mut self, body: &[u8]) -> Result<(), MachineError> {
        let numbers = body.as_chunks::<8>().0.iter().map(|chunk| u64::from_be_bytes(*chunk));
        *self.applied.lock() = numbers.collect();
        Ok(())
    }
}

fn start(dir: &Path, change: impl FnOnce(&mut RaftConfig)) -> (RaftNode, Numbers) {
    let machine = Numbers::default();
    let mut config = RaftConfig::new(7, dir).founding(b"me".to_vec());
    change(&mut config);
    let node =
        RaftNode::start(config, Box::new(machine.clone()), Arc::new(NoTransport)).expect("starts");
    (node, machine)
}

async fn until(node: &RaftNode, state: impl FnMut(&Status) -> bool) -> Status {
    node.watch().wait_for(state).await.expect("lives").clone()
}

async fn propose(node: &RaftNode, number: u64) -> Result<u64, RaftError> {
    node.propose(number.to_be_bytes().to_vec()).await.expect("answered")
}

#[tokio::test]
async fn leads_at_once_and_survives_restarts() {
    let dir = tempfile::tempdir().expect("a directory");
    for round in 0..3 {
        // No election timeout can pass during the test.
        let (node, machine) = start(dir.path(), |config| config.tick = Duration::from_secs(3600));
        let serving = until(&node, |status| status.serving);
        let waited = tokio::time::timeout(Duration::from_secs(30), serving).await;
        waited.expect("does not wait for an election timeout");
        assert_eq!(
            machine.applied(),
            (0..u64::try_from(round).expect("small") * 10).collect::<Vec<_>>()
        );
        for number in
            machine.applied().len() as u64..(u64::try_from(round).expect("small") + 1) * 10
        {
            propose(&node, number).await.expect("committed");
        }
        let index = node.read_index().await.expect("answered").expect("confirmed");
        assert!(index <= node.status().applied);
        node.shutdown();
        assert!(node.status().stopped);
        std::assert_matches!(node.propose(vec![]).await, Err(_) | Ok(Err(RaftError::Stopped)));
    }
}

#[tokio::test]
async fn submitted_entries_are_applied_in_order_with_their_tickets() {
    let dir = tempfile::tempdir().expect("a directory");
    let (node, machine) = start(dir.path(), |_| {});
    until(&node, |status| status.serving).await;
    for ticket in 0..500u64 {
        node.submit(ticket.to_be_bytes().to_vec(), ticket).expect("queued");
    }
    propose(&node, 500).await.expect("committed");
    assert_eq!(machine.applied(), (0..=500).collect::<Vec<_>>());
    node.shutdown();
    let events = machine.events.lock().clone();
    assert_eq!(events[0], "1: Added { id: 7, context: [109, 101] }");
    assert_eq!(events[1], "Gained { index: 2 }");
    assert_eq!(events[2..502], (0..500).map(|ticket| format!("own {ticket}")).collect::<Vec<_>>());
    assert_eq!(events[502..], ["Lost"]);
}

#[tokio::test]
async fn compaction_keeps_the_state_and_bounds_the_log() {
    let dir = tempfile::tempdir().expect("a directory");
    let compacting =
        |config: &mut RaftConfig| (config.snapshot_entries, config.keep_entries) = (50, 10);
    let (node, _) = start(dir.path(), compacting);
    until(&node, |status| status.serving).await;
    for number in 0..333 {
        propose(&node, number).await.expect("committed");
    }
    let index = node.snapshot().await.expect("answered").expect("taken");
    // Progress alone does not notify watchers.
    let compacted = async {
        while node.status().last >= node.status().first + 20 {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(std::time::Duration::from_secs(10), compacted).await.expect("compacted");
    assert_eq!(index, node.status().applied);
    node.shutdown();

    let (node, machine) = start(dir.path(), compacting);
    until(&node, |status| status.serving).await;
    assert_eq!(machine.applied(), (0..333).collect::<Vec<_>>());
    assert_eq!(node.status().voters, [7]);
    let index = node.snapshot().await.expect("answered").expect("taken");
    assert_eq!(index, node.status().applied);
    node.shutdown();
}

#[tokio::test]
async fn entries_are_committed_while_a_snapshot_is_being_made() {
    let dir = tempfile::tempdir().expect("a directory");
    let (node, machine) = start(dir.path(), |config| config.keep_entries = 3);
    until(&node, |status| status.serving).await;
    let captured = propose(&node, 0).await.expect("committed");
    machine.gate.set(true);
    let first = node.snapshot();
    let second = node.snapshot();
    for number in 1..100 {
        propose(&node, number).await.expect("committed");
    }
    let third = node.snapshot();
    machine.gate.set(false);
    for snapshot in [first, second] {
        let index = snapshot.await.expect("answered").expect("taken");
        // The first proposal after it may have reached the thread in the same batch.
        assert!((captured..=captured + 1).contains(&index), "{index} for {captured}");
    }
    assert_eq!(third.await.expect("answered").expect("taken"), captured + 99);
    node.shutdown();
    let (node, machine) = start(dir.path(), |_| {});
    until(&node, |status| status.serving).await;
    assert_eq!(machine.applied(), (0..100).collect::<Vec<_>>());
    assert_eq!(node.status().voters, [7]);
    node.shutdown();
}

/// The directory is missing while the snapshot is written.
#[tokio::test]
async fn a_failed_snapshot_does_not_stop_the_member() {
    let dir = tempfile::tempdir().expect("a directory");
    let (node, machine) = start(dir.path(), |_| {});
    until(&node, |status| status.serving).await;
    propose(&node, 0).await.expect("committed");
    machine.gate.set(true);
    let failing = node.snapshot();
    propose(&node, 1).await.expect("committed");
    let elsewhere = dir.path().with_extension("moved");
    std::fs::rename(dir.path(), &elsewhere).expect("moves");
    machine.gate.set(false);
    std::assert_matches!(failing.await, Ok(Err(RaftError::SnapshotFailed)));
    std::fs::rename(&elsewhere, dir.path()).expect("moves back");
    propose(&node, 2).await.expect("committed");
    let index = node.snapshot().await.expect("answered").expect("taken");
    assert_eq!(index, node.status().applied);
    node.shutdown();
}

#[tokio::test]
async fn only_one_member_can_use_a_directory() {
    let dir = tempfile::tempdir().expect("a directory");
    let (node, _) = start(dir.path(), |_| {});
    let second = RaftNode::start(
        RaftConfig::new(7, dir.path()),
        Box::new(Numbers::default()),
        Arc::new(NoTransport),
    );
    assert!(matches!(second, Err(RaftError::Log(_))), "the file is locked");
    node.shutdown();
}

#[tokio::test]
async fn a_member_that_lost_its_log_does_not_start_a_new_one() {
    let dir = tempfile::tempdir().expect("a directory");
    let restart = || {
        let config = RaftConfig::new(7, dir.path()).founding(Vec::new()).going_on();
        RaftNode::start(config, Box::new(Numbers::default()), Arc::new(NoTransport))
    };
    let refused = restart().err();
    std::assert_matches!(refused, Some(RaftError::Log(LogError::Missing { .. })));
    let (node, _) = start(dir.path(), |_| {});
    node.shutdown();
    restart().expect("uses the existing log").shutdown();
}
