//! A member's disk: the real log of `swarm_raft` in its own directory, with simulated faults.
//!
//! Flushed data survives a power cut. Any of the sectors that are being written at that time may survive too, see
//! [`crate::torn_write`]. The directory is in memory if possible, since the simulation needs no real flushes.

use std::io;
use std::path::Path;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use raft::eraftpb::{Entry, HardState, Snapshot};
use swarm_raft::log::{Compact, DiskLog, LogBatch, Recovered, SnapshotWriter};
use swarm_raft::sealer::Plain;
use swarm_raft::{LogError, LogStore, Position};
use tempfile::TempDir;

use crate::options::Bug;
use crate::random::Random;
use crate::torn_write;

/// The number of unflushed batches with [`Bug::AcknowledgeBeforeFlush`].
const UNFLUSHED_MAX: usize = 4;
/// Small, so that logs start new segments and remove old ones many times in a run.
const SEGMENT_BYTES: u64 = 1 << 14;
/// A directory in memory, on Linux.
const MEMORY: &str = "/dev/shm";

/// The fault of the next write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DiskFault {
    /// The machine loses power during the write.
    Crash,
    /// The disk is full.
    Full,
}

/// A disk. Clones share it, so that it outlives the member.
#[derive(Debug, Clone)]
pub(crate) struct Disk {
    state: Arc<Mutex<State>>,
}

#[derive(Debug)]
struct State {
    dir: TempDir,
    /// The directory's state before the write that a power cut interrupted.
    before: Option<TempDir>,
    unflushed: Vec<Written>,
    fault: Option<DiskFault>,
    bug: Option<Bug>,
}

/// A batch that the injected bug has not flushed.
#[derive(Debug)]
struct Written {
    entries: Vec<Entry>,
    hard_state: Option<HardState>,
    snapshot: Option<Snapshot>,
    compact: Option<Compact>,
    is_whole: bool,
    reset: Option<Position>,
    acknowledged: Option<Position>,
}

/// An open log, as long as its member runs.
struct OpenDisk {
    disk: Disk,
    log: DiskLog,
}

/// Creates a temporary directory.
fn directory() -> TempDir {
    let memory = Path::new(MEMORY);
    let made = if memory.is_dir() { tempfile::tempdir_in(memory) } else { tempfile::tempdir() };
    made.expect("a temporary directory can be created")
}

impl Disk {
    pub(crate) fn new(bug: Option<Bug>) -> Self {
        let dir = directory();
        let state = State { dir, before: None, unflushed: Vec::new(), fault: None, bug };
        Self { state: Arc::new(Mutex::new(state)) }
    }

    /// Opens the log for a starting member.
    ///
    /// # Errors
    /// [`LogError`] if the log cannot be opened.
    pub(crate) fn open(&self) -> Result<Box<dyn LogStore>, LogError> {
        let log = open(self.state().dir.path())?;
        Ok(Box::new(OpenDisk { disk: self.clone(), log }))
    }

    /// Sets or clears the fault of the next write.
    pub(crate) fn set_fault(&self, fault: Option<DiskFault>) {
        self.state().fault = fault;
    }

    /// Frees space, if the disk was full.
    pub(crate) fn free_space(&self) {
        self.state().fault.take_if(|fault| *fault == DiskFault::Full);
    }

    /// Simulates a power cut after the member has stopped: only a part of the interrupted write survives.
    pub(crate) fn crash(&self, random: &mut Random) {
        let state = &mut *self.state();
        state.fault.take_if(|fault| *fault == DiskFault::Crash);
        if let Some(before) = state.before.take() {
            torn_write::tear(before.path(), state.dir.path(), random)
                .expect("the directory of a simulated disk can be written");
        }
        let survivors = random.below(state.unflushed.len() + 1);
        state.unflushed.truncate(survivors);
        state.flush();
    }

    /// The process ended, but the machine did not lose power: everything that was written survives.
    pub(crate) fn flush(&self) {
        let state = &mut *self.state();
        state.before = None;
        state.fault.take_if(|fault| *fault == DiskFault::Crash);
        state.flush();
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl State {
    fn flush(&mut self) {
        if self.unflushed.is_empty() {
            return;
        }
        let mut log = open(self.dir.path()).expect("no other process has the log open");
        for written in self.unflushed.drain(..) {
            log.write(written.batch()).expect("the disk has free space");
        }
    }
}

fn open(dir: &Path) -> Result<DiskLog, LogError> {
    DiskLog::with_segments(dir, Arc::new(Plain), SEGMENT_BYTES)
}

impl Written {
    fn of(batch: LogBatch<'_>) -> Self {
        Self {
            entries: batch.entries.to_vec(),
            hard_state: batch.hard_state.cloned(),
            snapshot: batch.snapshot.cloned(),
            compact: batch.compact,
            is_whole: batch.is_whole,
            reset: batch.reset,
            acknowledged: batch.acknowledged,
        }
    }

    fn batch(&self) -> LogBatch<'_> {
        LogBatch {
            entries: &self.entries,
            hard_state: self.hard_state.as_ref(),
            snapshot: self.snapshot.as_ref(),
            compact: self.compact,
            is_whole: self.is_whole,
            reset: self.reset,
            acknowledged: self.acknowledged,
        }
    }
}

fn failed(kind: io::ErrorKind) -> LogError {
    LogError::Storage { action: "writing", source: kind.into() }
}

impl LogStore for OpenDisk {
    fn recover(&mut self) -> Result<Recovered, LogError> {
        let mut recovered = self.log.recover()?;
        if self.disk.state().bug == Some(Bug::ForgetVote) {
            recovered.hard_state.vote = 0;
        }
        Ok(recovered)
    }

    fn write(&mut self, batch: LogBatch<'_>) -> Result<(), LogError> {
        let state = &mut *self.disk.state();
        let flushes = state.bug != Some(Bug::AcknowledgeBeforeFlush);
        match state.fault {
            Some(DiskFault::Full) => return Err(failed(io::ErrorKind::StorageFull)),
            Some(DiskFault::Crash) if flushes => {
                let before = directory();
                torn_write::copy(state.dir.path(), before.path())
                    .map_err(|error| failed(error.kind()))?;
                self.log.write(batch)?;
                state.before = Some(before);
                return Err(failed(io::ErrorKind::Interrupted));
            }
            Some(DiskFault::Crash) => {
                state.unflushed.push(Written::of(batch));
                return Err(failed(io::ErrorKind::Interrupted));
            }
            None => {}
        }
        if flushes {
            return self.log.write(batch);
        }
        state.unflushed.push(Written::of(batch));
        while state.unflushed.len() > UNFLUSHED_MAX {
            let written = state.unflushed.remove(0);
            self.log.write(written.batch())?;
        }
        Ok(())
    }

    fn snapshot_writer(&self) -> SnapshotWriter {
        let disk = self.disk.clone();
        let writer = self.log.snapshot_writer();
        Arc::new(move |snapshot| match disk.state().fault {
            Some(DiskFault::Full) => Err(failed(io::ErrorKind::StorageFull)),
            _ => writer(snapshot),
        })
    }
}
