//! Writes the log on a thread of its own, so that the raft thread sends and answers heartbeats during a slow flush.
//!
//! One write is under way at a time. The others wait in order, and are merged. Simulations have no thread, and decide
//! themselves when a write ends.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};

use super::inbox::Input;
use super::write::{Purpose, Write};
use crate::error::RaftError;
use crate::log::LogStore;
use crate::patience::Delays;

/// A write that takes this long, plus [`STUCK_FLUSHES`] usual flushes, shows that the disk is stuck. The disks of cheap
/// servers stall for a second or two.
const STUCK_AFTER: Duration = Duration::from_secs(5);
const STUCK_FLUSHES: u32 = 4;

/// How long a write took, or why it failed.
type Outcome = Result<Duration, RaftError>;

/// The log, and the writes that it has not finished.
pub(super) struct Writer {
    log: Arc<Mutex<Box<dyn LogStore>>>,
    thread: Option<Thread>,
    running: Option<Running>,
    waiting: VecDeque<Write>,
    flushes: Delays,
}

/// The write that is under way.
struct Running {
    purpose: Purpose,
    /// For how long it has been, counted in ticks.
    elapsed: Duration,
    /// The write itself, if there is no thread to take it.
    write: Option<Write>,
}

struct Thread {
    writes: Sender<Write>,
    outcomes: Receiver<Outcome>,
    handle: JoinHandle<()>,
}

impl Writer {
    /// A writer without a thread.
    pub(super) fn new(log: Box<dyn LogStore>) -> Self {
        Self {
            log: Arc::new(Mutex::new(log)),
            thread: None,
            running: None,
            waiting: VecDeque::new(),
            flushes: Delays::default(),
        }
    }

    /// Starts the thread, which first calls `on_start`. It wakes the owner of `inbox` after each write.
    pub(super) fn spawn(
        &mut self,
        inbox: Weak<Sender<Input>>,
        on_start: Option<fn()>,
    ) -> Result<(), RaftError> {
        let (writes, requested) = mpsc::channel::<Write>();
        let (report, outcomes) = mpsc::channel();
        let log = self.log.clone();
        let run = move || {
            on_start.into_iter().for_each(|begin| begin());
            for write in requested {
                // The member may have stopped.
                let _ = report.send(execute(&log, &write));
                let _ = inbox.upgrade().map(|inbox| inbox.send(Input::Written));
            }
        };
        let handle = std::thread::Builder::new().name("raft-log".to_owned()).spawn(run);
        self.thread = Some(Thread { writes, outcomes, handle: handle.map_err(RaftError::Thread)? });
        Ok(())
    }

    /// The log, for use while no write is under way.
    pub(super) fn log(&self) -> MutexGuard<'_, Box<dyn LogStore>> {
        self.log.lock()
    }

    /// Starts a write, or lets it wait for the earlier ones.
    pub(super) fn push(&mut self, write: Write) {
        match self.waiting.back_mut() {
            Some(last) if last.can_merge(&write) => last.merge(write),
            _ => self.waiting.push_back(write),
        }
        self.start_next();
    }

    /// Whether everything is on disk.
    pub(super) fn is_idle(&self) -> bool {
        self.running.is_none()
    }

    /// Returns the purpose of the running write if the thread has finished it.
    pub(super) fn poll(&mut self) -> Result<Option<Purpose>, RaftError> {
        // There may be no outcome, since `wait_at_most` can take one before its notification leaves the inbox.
        match self.thread.as_ref().and_then(|thread| thread.outcomes.try_recv().ok()) {
            Some(outcome) => self.end(outcome),
            None => Ok(None),
        }
    }

    /// Waits at most `limit` for the running write. Returns its purpose if it has ended.
    pub(super) fn wait_at_most(&mut self, limit: Duration) -> Result<Option<Purpose>, RaftError> {
        let Some(thread) = &self.thread else { return self.write_here() };
        match thread.outcomes.recv_timeout(limit) {
            Ok(outcome) => self.end(outcome),
            Err(RecvTimeoutError::Timeout) => Ok(None),
            Err(RecvTimeoutError::Disconnected) => Err(RaftError::Stopped),
        }
    }

    /// Executes the running write in place of a thread, and returns its purpose.
    fn write_here(&mut self) -> Result<Option<Purpose>, RaftError> {
        let Some(running) = &self.running else { return Ok(None) };
        let Some(write) = &running.write else { return Ok(None) };
        // A simulation must not depend on the real clock.
        let outcome = execute(&self.log, write).map(|_| running.elapsed);
        self.end(outcome)
    }

    /// Records that a tick of this length has passed.
    pub(super) fn tick(&mut self, tick: Duration) {
        if let Some(running) = &mut self.running {
            running.elapsed += tick;
        }
    }

    /// How long a write usually takes.
    pub(super) fn flush_time(&self) -> Duration {
        self.flushes.usual()
    }

    /// Whether the running write has taken much longer than a slow disk would.
    pub(super) fn is_stuck(&self) -> bool {
        let limit = STUCK_AFTER + self.flush_time().min(STUCK_AFTER) * STUCK_FLUSHES;
        self.running.as_ref().is_some_and(|running| running.elapsed >= limit)
    }

    fn end(&mut self, outcome: Outcome) -> Result<Option<Purpose>, RaftError> {
        let ended = self.running.take();
        // After a failed write the member stops, and no later write may reach the disk.
        self.flushes.note(outcome?);
        self.start_next();
        Ok(ended.map(|running| running.purpose))
    }

    fn start_next(&mut self) {
        if self.running.is_some() {
            return;
        }
        let Some(write) = self.waiting.pop_front() else { return };
        let purpose = write.purpose;
        let write = match &self.thread {
            Some(thread) => thread.writes.send(write).err().map(|unsent| unsent.0),
            None => Some(write),
        };
        self.running = Some(Running { purpose, elapsed: Duration::ZERO, write });
    }
}

impl Drop for Writer {
    /// Waits for the thread, so that the log is closed afterwards.
    fn drop(&mut self) {
        if let Some(Thread { writes, handle, .. }) = self.thread.take() {
            // Closing the channel ends the thread's loop.
            drop(writes);
            // The thread reports a panic as the outcome of its write.
            let _ = handle.join();
        }
    }
}

fn execute(log: &Mutex<Box<dyn LogStore>>, write: &Write) -> Outcome {
    let began = Instant::now();
    let written = catch_unwind(AssertUnwindSafe(|| log.lock().write(write.batch())));
    written.map_err(|panic| RaftError::panicked(panic.as_ref()))??;
    Ok(began.elapsed())
}
