//! Runs the [`Publisher`] with a clock and the store's commits, and wakes the streams that it names.

use futures::FutureExt as _;
use parking_lot::{Mutex, MutexGuard};
use swarm_proto::id::NodeId;
use swarm_store::{Store, Tables, Watch};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::endpoints::{Cursor, EncodedFrame, HeldTasks, Pace, Publisher, Wakeups};
use crate::hub::Hub;

/// The publisher of one term.
pub(crate) struct Publishing {
    store: Store,
    publisher: Mutex<Publisher>,
    pace: Mutex<Pace>,
    deadline_moved: Notify,
}

impl Publishing {
    pub(crate) fn begin(store: Store, tables: &Tables) -> Self {
        let now = Instant::now().into_std();
        let publisher = Publisher::new(now, tables);
        store.note_followed(publisher.applied_version());
        Self {
            store,
            publisher: Mutex::new(publisher),
            pace: Mutex::new(Pace::begin(now)),
            deadline_moved: Notify::new(),
        }
    }

    /// Serves the term until the future is dropped. `watch` continues from the tables of [`Publishing::begin`].
    pub(crate) async fn run(&self, hub: &Hub, watch: Watch) {
        tokio::join!(self.follow_store(hub, watch), self.keep_time(hub));
    }

    pub(crate) fn next_frame(&self, cursor: &mut Cursor) -> Option<EncodedFrame> {
        let frame = self.publisher().next_frame(cursor)?;
        self.pace.lock().record_frame(Instant::now().into_std());
        Some(frame)
    }

    /// The next frame, if there is one, and a snapshot of the same round.
    pub(crate) fn next_frame_and_snapshot(
        &self,
        cursor: &mut Cursor,
        node_id: &NodeId,
    ) -> [Option<EncodedFrame>; 2] {
        let mut publisher = self.publisher();
        [cursor, &mut Cursor::new(node_id.clone())].map(|cursor| publisher.next_frame(cursor))
    }

    /// Records an acknowledgement. Returns false, and changes nothing, if there is no such frame yet.
    pub(crate) fn acknowledge(&self, hub: &Hub, node_id: &NodeId, sequence: u64) -> bool {
        if sequence > self.publisher().sequence() {
            return false;
        }
        self.step(hub, |publisher| {
            let wakeup = publisher.wakeup();
            let wakeups = publisher.acknowledge(Instant::now().into_std(), node_id, sequence);
            if publisher.wakeup() != wakeup {
                self.deadline_moved.notify_one();
            }
            wakeups
        });
        true
    }

    /// The current tables, and the node's tasks that it must not be told to stop yet.
    pub(crate) fn view(&self, store: &Store, node_id: &NodeId) -> (Tables, HeldTasks) {
        let mut publisher = self.publisher();
        // Read under the lock, so that the publisher cannot be ahead of the tables.
        let tables = store.view();
        let held = publisher.held_tasks(node_id, &tables);
        (tables, held)
    }

    async fn follow_store(&self, hub: &Hub, mut watch: Watch) {
        loop {
            let first = watch.next().await;
            let frames = self.step(hub, |publisher| {
                publisher.observe(&first);
                drop(first);
                while let Some(commit) = watch.next().now_or_never() {
                    publisher.observe(&commit);
                }
                let wakeups = publisher.publish(Instant::now().into_std());
                *self.pace.lock() = Pace::begin(Instant::now().into_std());
                wakeups
            });
            self.deadline_moved.notify_one();
            let next_round = || Instant::from_std(self.pace.lock().next_round(frames));
            while Instant::now() < next_round() {
                tokio::time::sleep_until(next_round()).await;
            }
        }
    }

    async fn keep_time(&self, hub: &Hub) {
        loop {
            let wakeup = self.publisher().wakeup();
            let Some(at) = wakeup else {
                self.deadline_moved.notified().await;
                continue;
            };
            if tokio::time::timeout_at(at.into(), self.deadline_moved.notified()).await.is_err() {
                self.step(hub, |publisher| publisher.tick(Instant::now().into_std()));
            }
        }
    }

    /// Changes the publisher, and wakes whoever waits for that. Returns the number of nodes that get a frame.
    fn step(&self, hub: &Hub, change: impl FnOnce(&mut Publisher) -> Wakeups) -> usize {
        let mut publisher = self.publisher();
        let wakeups = change(&mut publisher);
        self.store.note_followed(publisher.applied_version());
        drop(publisher);
        wakeups.released.iter().for_each(|node_id| hub.wake(node_id));
        wakeups.followers.iter().filter(|node_id| hub.wake_follower(node_id)).count()
    }

    // A panic inside the publisher ends the term, and with it this state.
    fn publisher(&self) -> MutexGuard<'_, Publisher> {
        self.publisher.lock()
    }
}
