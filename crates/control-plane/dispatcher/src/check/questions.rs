//! The open questions of a check: at most one for each node, and only a few at a time.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use swarm_proto::endpoints::{Frame, ReportRequest};
use swarm_proto::id::NodeId;
use swarm_proto::report::{DIFFERENCES_MAX, bounded};
use tokio::sync::{Semaphore, oneshot, watch};

use crate::hub::Hub;

/// The time for a node to get a snapshot, read its kernel and report. A repair of many networks takes seconds.
pub(super) const ANSWER_MAX: Duration = Duration::from_secs(10);

/// How many snapshots are on their way at once. They share the leader's link with frames and heartbeats.
const OPEN_MAX: usize = 64;

/// The questions of one term.
pub(crate) struct Questions {
    open: Mutex<BTreeMap<NodeId, Question>>,
    slots: Semaphore,
    id_last: AtomicU64,
    turn: tokio::sync::Mutex<()>,
    has_ended: watch::Sender<bool>,
}

struct Question {
    id: u64,
    /// The fields that turn a snapshot into this question, until it is sent.
    unsent: Option<Frame>,
    answer: oneshot::Sender<ReportRequest>,
}

/// Withdraws a question, also if the caller of the check goes away.
struct Withdrawal<'a>(&'a Questions, &'a NodeId);

impl Drop for Withdrawal<'_> {
    fn drop(&mut self) {
        self.0.open().remove(self.1);
    }
}

impl Default for Questions {
    fn default() -> Self {
        let (open, id_last, turn, has_ended) = Default::default();
        Self { open, slots: Semaphore::new(OPEN_MAX), id_last, turn, has_ended }
    }
}

impl Questions {
    /// Waits for earlier checks. Only the holder of the guard may ask.
    pub(super) async fn turn(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.turn.lock().await
    }

    /// The node's report; `None` if it does not answer in time.
    pub(super) async fn ask(
        &self,
        hub: &Hub,
        node_id: &NodeId,
        question: Frame,
    ) -> Option<ReportRequest> {
        let _slot = self.slots.acquire().await.ok()?;
        let (answer, answered) = oneshot::channel();
        let id = self.id_last.fetch_add(1, Ordering::Relaxed) + 1;
        let unsent = Some(Frame { check_id: id, ..question });
        self.open().insert(node_id.clone(), Question { id, unsent, answer });
        let _withdrawal = Withdrawal(self, node_id);
        // A node that has no stream yet gets the question when it opens one.
        hub.wake_follower(node_id);
        tokio::time::timeout(ANSWER_MAX, answered).await.ok()?.ok()
    }

    /// The fields of a question that the node has yet to get.
    pub(super) fn take_unsent(&self, node_id: &NodeId) -> Option<Frame> {
        self.open().get_mut(node_id)?.unsent.take()
    }

    /// Takes a node's report. One that comes too late is ignored.
    pub(crate) fn answer(&self, node_id: &NodeId, mut report: ReportRequest) {
        let mut open = self.open();
        if open.get(node_id).is_some_and(|question| question.id == report.check_id)
            && let Some(question) = open.remove(node_id)
        {
            report.differences = bounded(&report.differences);
            report.path_faults.truncate(DIFFERENCES_MAX);
            let _ = question.answer.send(report);
        }
    }

    /// Ends the term.
    pub(crate) fn end(&self) {
        self.has_ended.send_replace(true);
    }

    /// Waits for the end of the term.
    pub(super) async fn ended(&self) {
        let _ = self.has_ended.subscribe().wait_for(|has_ended| *has_ended).await;
    }

    // The map is consistent between any two statements that could panic.
    fn open(&self) -> MutexGuard<'_, BTreeMap<NodeId, Question>> {
        self.open.lock()
    }
}
