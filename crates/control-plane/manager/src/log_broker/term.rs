//! One term as the leader: the registry, the subscribers' outboxes, and the notifications that wake streams.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use swarm_proto::id::SubscriptionId;
use swarm_proto::v1::{LogMessage, SubscriptionMessage};
use swarm_store::{Change, Commit, Delta, Tables, Watch};
use tokio::sync::{mpsc, watch};

use super::registry::Registry;

/// The maximum number of batches that wait for a client. Agents send batches of up to about 64 KiB. Further ones wait
/// at the agents.
const OUTBOX_BATCHES_MAX: usize = 32;

/// The maximum time that nodes take to connect to a new leader.
const GATHERING_MAX: Duration = Duration::from_secs(5);

/// Receives a subscription's messages.
pub(super) type Outbox = mpsc::Sender<Vec<LogMessage>>;

/// The broker's state while this manager is the leader.
pub(super) struct Term {
    state: Mutex<State>,
    /// Becomes true when the term is over. Marked as changed whenever the registry changes.
    changes: watch::Sender<bool>,
}

struct State {
    registry: Registry,
    outboxes: BTreeMap<SubscriptionId, Outbox>,
}

impl Term {
    pub(super) fn new() -> Self {
        let state = State { registry: Registry::gathering(), outboxes: BTreeMap::new() };
        Self { state: Mutex::new(state), changes: watch::Sender::new(false) }
    }

    /// Watches the store until the future is dropped.
    pub(super) async fn run(&self, mut watch: Watch) {
        let gather = async {
            tokio::time::sleep(GATHERING_MAX).await;
            self.change(Registry::gathered);
        };
        let follow = async {
            loop {
                let commit = watch.next().await;
                self.observe(&commit);
            }
        };
        tokio::join!(gather, follow);
    }

    /// Ends all streams.
    pub(super) fn end(&self) {
        self.state().outboxes.clear();
        self.changes.send_replace(true);
    }

    /// Notifies the receiver of every change. Becomes true when the term is over.
    pub(super) fn changes(&self) -> watch::Receiver<bool> {
        self.changes.subscribe()
    }

    /// Waits until the term is over.
    pub(super) async fn over(&self) {
        // The sender lives as long as `self`.
        let _ = self.changes().wait_for(|is_over| *is_over).await;
    }

    /// Reads the registry.
    pub(super) fn read<R>(&self, look: impl FnOnce(&Registry) -> R) -> R {
        look(&self.state().registry)
    }

    /// Changes the registry without notifying any stream.
    pub(super) fn take<R>(&self, take: impl FnOnce(&mut Registry) -> R) -> R {
        take(&mut self.state().registry)
    }

    /// Changes the registry and notifies the streams.
    pub(super) fn change<R>(&self, change: impl FnOnce(&mut Registry) -> R) -> R {
        let result = change(&mut self.state().registry);
        self.changes.send_modify(|_| {});
        result
    }

    /// Like [`Term::change`], but only notifies the streams if `change` returns true, since there is one stream per
    /// node.
    pub(super) fn change_if(&self, change: impl FnOnce(&mut Registry) -> bool) {
        let is_changed = change(&mut self.state().registry);
        if is_changed {
            self.changes.send_modify(|_| {});
        }
    }

    /// Adds a subscription. The receiver returns its messages.
    pub(super) fn subscribe(
        &self,
        message: SubscriptionMessage,
        tables: &Tables,
    ) -> mpsc::Receiver<Vec<LogMessage>> {
        let (outbox, messages) = mpsc::channel(OUTBOX_BATCHES_MAX);
        self.state().outboxes.insert(message.id.as_str().into(), outbox);
        self.change(|registry| registry.subscribe(message, tables));
        messages
    }

    /// Removes a subscription.
    pub(super) fn unsubscribe(&self, id: &str) {
        self.state().outboxes.remove(id);
        self.change(|registry| registry.unsubscribe(id));
    }

    /// The outbox for the node's messages to a subscription. None if the subscription does not need this node.
    pub(super) fn outbox(&self, id: &str, node_id: &str) -> Option<Outbox> {
        let state = self.state();
        state.registry.expects(id, node_id).then(|| state.outboxes.get(id).cloned())?
    }

    fn observe(&self, commit: &Commit) {
        if commit.resync {
            self.change(|registry| registry.resync(&commit.tables));
            return;
        }
        for change in commit.changes.iter() {
            match change {
                Change::Task(Delta { new: Some(task), .. }) => {
                    self.change_if(|registry| registry.observe_task(task));
                }
                Change::Node(Delta { old: Some(node), new: None }) => {
                    // The node may be a client that reads logs, too.
                    self.change(|registry| registry.lose(&node.id));
                }
                Change::Node(Delta { old: Some(old), new: Some(node) })
                    if old.role != node.role =>
                {
                    self.change(|_| {});
                }
                Change::Node(Delta { old: Some(old), new: Some(node) })
                    if node.is_down() && !old.is_down() =>
                {
                    self.change_if(|registry| registry.lose(&node.id));
                }
                _ => {}
            }
        }
    }

    // Both maps are consistent even after a panic.
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}
