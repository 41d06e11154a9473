//! Watches: the commits that a watcher asked for, in order, each with the tables after it.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use arc_swap::ArcSwap;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use crate::change::Change;
use crate::object::Kind;
use crate::tables::Tables;

/// A watcher this many commits behind gets a resync instead of reading them one by one.
pub(crate) const COMMITS_WAITING_MAX: usize = 4096;

/// One commit as a watcher sees it.
#[derive(Debug, Clone)]
pub struct Commit {
    /// The tables after the commit.
    pub tables: Tables,
    /// All changes in order, including those of tables that the watcher did not ask for; empty if `resync` is set.
    pub changes: Arc<[Change]>,
    /// Commits were missed, or a snapshot replaced the state: restart from `tables`.
    pub resync: bool,
}

/// A stream of the commits that change certain tables. It blocks neither writers nor other watchers.
#[derive(Debug)]
pub struct Watch {
    /// The store's committed tables.
    committed: Arc<ArcSwap<Tables>>,
    queue: Arc<Queue>,
}

/// A watcher's tables, and the commits that it has not read yet.
#[derive(Debug)]
struct Queue {
    tables: &'static [Kind],
    waiting: Mutex<Waiting>,
    pushed: Notify,
}

#[derive(Debug, Default)]
struct Waiting {
    commits: VecDeque<Commit>,
    is_overrun: bool,
}

impl Watch {
    /// Waits for the next commit. Cancel-safe: dropping the future loses no commit.
    pub async fn next(&mut self) -> Commit {
        loop {
            if let Some(commit) = self.take() {
                return commit;
            }
            self.queue.pushed.notified().await;
        }
    }

    fn take(&self) -> Option<Commit> {
        let mut waiting = self.queue.waiting();
        if waiting.is_overrun {
            // Commits still in the queue are older than the view taken now.
            *waiting = Waiting::default();
            let tables = Tables::clone(&self.committed.load());
            return Some(Commit { tables, changes: Arc::new([]), resync: true });
        }
        waiting.commits.pop_front()
    }
}

impl Queue {
    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock()
    }

    fn wants(&self, commit: &Commit) -> bool {
        commit.resync || commit.changes.iter().any(|change| self.tables.contains(&change.kind()))
    }

    fn push(&self, commit: &Commit) {
        let mut waiting = self.waiting();
        if waiting.commits.len() < COMMITS_WAITING_MAX {
            waiting.commits.push_back(commit.clone());
        } else {
            waiting.commits.clear();
            waiting.is_overrun = true;
        }
        drop(waiting);
        self.pushed.notify_one();
    }
}

/// All watchers of a store.
#[derive(Debug, Default)]
pub(crate) struct Watchers {
    queues: Mutex<Vec<Weak<Queue>>>,
}

impl Watchers {
    /// Adds a watch of these tables, which receives every commit published from now on.
    pub(crate) fn add(&self, committed: Arc<ArcSwap<Tables>>, tables: &'static [Kind]) -> Watch {
        let queue = Arc::new(Queue { tables, waiting: Mutex::default(), pushed: Notify::new() });
        let mut queues = self.queues();
        queues.retain(|queue| queue.strong_count() > 0);
        queues.push(Arc::downgrade(&queue));
        drop(queues);
        Watch { committed, queue }
    }

    /// Notifies the watchers of the tables that changed; the others are not woken.
    pub(crate) fn notify(&self, commit: &Commit) {
        let queues = self.queues();
        let queues = queues.iter().filter_map(Weak::upgrade);
        queues.filter(|queue| queue.wants(commit)).for_each(|queue| queue.push(commit));
    }

    fn queues(&self) -> MutexGuard<'_, Vec<Weak<Queue>>> {
        self.queues.lock()
    }
}
