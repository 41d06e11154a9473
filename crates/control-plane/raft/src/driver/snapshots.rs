//! Takes snapshots without blocking: the raft thread captures the state, another thread encodes it and writes the file,
//! and the result is sent to the raft thread's inbox. Only one at a time.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc::Sender;
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;

use raft::eraftpb::Snapshot;

use super::inbox::{Done, Input};
use super::{Capture, RaftConfig};
use crate::error::RaftError;
use crate::log::{Reserve, SnapshotWriter, position};
use crate::metrics;

/// So few entries seldom reach back into an older segment.
const FULL_DISK_KEEP_BYTES: u64 = 128 << 10;

/// The log of a large state may have so many times its size. Snapshots then cause a third of the written bytes.
const LOG_PER_STATE: u64 = 2;

/// The snapshot in progress.
enum Running {
    Thread(JoinHandle<()>),
    /// It was taken synchronously, and its result is in the inbox.
    Taken,
    /// Its file is written, and the log is about to refer to it.
    Recording,
}

/// Decides when to take snapshots, and keeps track of the callers that wait for one.
pub(super) struct Snapshots {
    /// The raft thread's inbox, as long as any sender exists.
    inbox: Weak<Sender<Input>>,
    writer: SnapshotWriter,
    running: Option<Running>,
    /// Whether snapshots are taken on the raft thread itself, which blocks meanwhile.
    pub(super) is_inline: bool,
    /// The index of the log's latest snapshot.
    index: u64,
    /// The applied index when the last one was started.
    begun: u64,
    /// The bytes of the entries since then.
    bytes: u64,
    /// The size of the last one that this process has taken.
    state_bytes: u64,
    /// Callers that wait for a snapshot of at least this index.
    waiting: Vec<(u64, Done)>,
    /// Callers that wait until everything on disk was rewritten.
    resealing: Vec<Done>,
    /// Those whose request the snapshot in progress serves.
    resealed: Vec<Done>,
    /// Whether a follower needs one.
    pub(super) is_wanted: bool,
    pub(super) reserve: Option<Arc<Reserve>>,
    /// Whether the last one was begun to free the log's older files.
    is_for_room: bool,
}

impl Snapshots {
    /// The log has a snapshot up to `index`, followed by this many bytes of entries.
    pub(super) fn new(
        inbox: Weak<Sender<Input>>,
        writer: SnapshotWriter,
        index: u64,
        bytes: u64,
    ) -> Self {
        Self {
            inbox,
            writer,
            running: None,
            is_inline: false,
            index,
            begun: index,
            bytes,
            state_bytes: 0,
            waiting: Vec::new(),
            resealing: Vec::new(),
            resealed: Vec::new(),
            is_wanted: false,
            reserve: None,
            is_for_room: false,
        }
    }

    /// Records that entries were written to the log.
    pub(super) fn grow(&mut self, bytes: u64) {
        self.bytes += bytes;
    }

    /// Whether to start a snapshot now, with this applied index.
    pub(super) fn is_due(
        &mut self,
        applied: u64,
        interval: Option<u64>,
        config: &RaftConfig,
    ) -> bool {
        if self.running.is_some() {
            return false;
        }
        self.is_for_room = applied > self.index
            && self.reserve.as_ref().is_some_and(|reserve| reserve.take_snapshot_request());
        let interval = interval.unwrap_or(config.snapshot_entries);
        // With a fixed limit, the work of rewriting all objects would grow with the square of their number.
        let bytes_max = config.snapshot_bytes.max(self.state_bytes * LOG_PER_STATE);
        // Growth counts from the last attempt, so that a failed snapshot is not repeated in every iteration.
        let grown = applied - self.begun >= interval || self.bytes >= bytes_max;
        let asked = self.is_wanted || !self.waiting.is_empty() || !self.resealing.is_empty();
        applied > 0 && (asked || self.is_for_room || (grown && applied > self.index))
    }

    /// How many bytes of the entries before the finished snapshot stay in the log.
    pub(super) fn keep_bytes(&self, config: &RaftConfig) -> u64 {
        if self.is_for_room {
            config.keep_bytes.min(FULL_DISK_KEEP_BYTES)
        } else {
            config.keep_bytes
        }
    }

    /// Requests a snapshot of everything applied so far.
    pub(super) fn ask(&mut self, applied: u64, done: Done) {
        self.waiting.push((applied, done));
        // The latest snapshot may cover this index already.
        self.settle();
    }

    /// Requests that everything on disk is rewritten.
    pub(super) fn ask_reseal(&mut self, done: Done) {
        self.resealing.push(done);
    }

    /// Whether the finished snapshot is meant to replace everything on disk.
    pub(super) fn is_reseal(&self) -> bool {
        !self.resealed.is_empty()
    }

    /// Starts a snapshot. `head` is its metadata, and `capture` produces its body.
    pub(super) fn begin(&mut self, mut head: Snapshot, capture: Capture) {
        let Some(inbox) = self.inbox.upgrade() else { return };
        let inbox = Sender::clone(&inbox);
        self.begun = position(&head).index;
        self.bytes = 0;
        self.resealed.append(&mut self.resealing);
        // If the log has a snapshot at this index, a follower needs only the body, and no second file.
        let is_new = self.begun > self.index || self.is_reseal();
        let writer = self.writer.clone();
        let make = move || {
            let timer = metrics::SNAPSHOT.start_timer();
            head.data = capture().into();
            let written = if is_new { writer(&head) } else { Ok(()) };
            timer.observe_duration();
            Ok(written.map(|()| head)?)
        };
        let work = move || {
            // Without a result, no further snapshot would ever start.
            let made = catch_unwind(AssertUnwindSafe(make))
                .unwrap_or_else(|panic| Err(RaftError::panicked(panic.as_ref())));
            // The member may have stopped.
            let _ = inbox.send(Input::SnapshotMade(Box::new(made)));
        };
        if self.is_inline {
            work();
            self.running = Some(Running::Taken);
            return;
        }
        let spawned = std::thread::Builder::new().name("raft-snapshot".to_owned()).spawn(work);
        match spawned {
            Ok(thread) => self.running = Some(Running::Thread(thread)),
            Err(source) => self.failed(|| RaftError::Thread(copy_of(&source))),
        }
    }

    /// Processes the result of a snapshot. Returns the snapshot, unless it failed or the log has a newer one.
    pub(super) fn ended(&mut self, made: Result<Snapshot, RaftError>) -> Option<Snapshot> {
        self.join();
        match made {
            Ok(snapshot) if position(&snapshot).index >= self.index => {
                self.state_bytes = snapshot.data.len() as u64;
                Some(snapshot)
            }
            Ok(_) => {
                // Meanwhile the leader sent a snapshot. The next snapshot will rewrite the disk.
                self.resealing.append(&mut self.resealed);
                None
            }
            Err(error) => {
                // Nothing is lost: the log continues from the previous snapshot, and another one will be taken later.
                tracing::error!(error = &error as &dyn std::error::Error, "cannot take a snapshot");
                self.failed(|| RaftError::SnapshotFailed);
                None
            }
        }
    }

    /// Whether the log's latest snapshot is older than `index`.
    pub(super) fn is_new(&self, index: u64) -> bool {
        index > self.index
    }

    /// Records that the finished snapshot is on its way into the log. No other one starts until it is there.
    pub(super) fn recording(&mut self) {
        self.running = Some(Running::Recording);
    }

    /// Records that the log has the finished snapshot, which goes up to `index`.
    pub(super) fn recorded(&mut self, index: u64) {
        self.running = None;
        self.index = index;
        self.settle();
        self.resealed.drain(..).for_each(|done| done(Ok(index)));
    }

    /// Records that the leader's snapshot replaced the state and the log.
    pub(super) fn replaced(&mut self, index: u64) {
        (self.begun, self.bytes) = (self.begun.max(index), 0);
        self.index = index;
        self.settle();
    }

    /// Stops with the member. Nothing may be written to its directory afterwards.
    pub(super) fn stop(&mut self) {
        self.failed(|| RaftError::Stopped);
        self.join();
    }

    fn settle(&mut self) {
        for (_, done) in self.waiting.extract_if(.., |(index, _)| *index <= self.index) {
            done(Ok(self.index));
        }
    }

    fn failed(&mut self, error: impl Fn() -> RaftError) {
        self.is_wanted = false;
        self.waiting.drain(..).for_each(|(_, done)| done(Err(error())));
        let resealing = self.resealing.drain(..).chain(self.resealed.drain(..));
        resealing.for_each(|done| done(Err(error())));
    }

    fn join(&mut self) {
        if let Some(Running::Thread(thread)) = self.running.take() {
            // The thread reports a panic as its result.
            let _ = thread.join();
        }
    }
}

fn copy_of(error: &std::io::Error) -> std::io::Error {
    std::io::Error::new(error.kind(), error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_state_allows_a_longer_log() {
        let config = RaftConfig { snapshot_bytes: 100, ..RaftConfig::new(1, "") };
        for (state_bytes, log_bytes) in [(10, 100), (1000, 2000)] {
            let mut snapshots = Snapshots::new(Weak::new(), Arc::new(|_| Ok(())), 0, 0);
            let data = vec![0; state_bytes].into();
            snapshots.ended(Ok(Snapshot { data, ..Snapshot::default() }));
            snapshots.grow(log_bytes - 1);
            assert!(!snapshots.is_due(1, None, &config));
            snapshots.grow(1);
            assert!(snapshots.is_due(1, None, &config));
        }
    }

    #[test]
    fn a_panic_counts_as_a_failed_snapshot() {
        let (inbox, inputs) = std::sync::mpsc::channel();
        let inbox = Arc::new(inbox);
        let mut snapshots = Snapshots::new(Arc::downgrade(&inbox), Arc::new(|_| Ok(())), 0, 0);
        snapshots.begin(Snapshot::default(), Box::new(|| panic!("a fault")));
        drop(inbox);
        let Ok(Input::SnapshotMade(made)) = inputs.recv() else { panic!("there is no result") };
        assert!(snapshots.ended(*made).is_none());
        assert!(snapshots.running.is_none());
    }
}
