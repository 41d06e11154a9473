//! The progress of a build: its tasks, their output and their transfers.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::SystemTime;

use bytes::Bytes;
use swarm_dockerfile::Warning;
use swarm_dockerfile::graph::NodeId;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

/// A step that prints faster than its client reads waits once this many events are queued.
const EVENTS_MAX: usize = 256;

/// Identifies a task within its build.
pub type TaskId = u64;

/// Something that happened.
#[derive(Debug, Clone)]
pub enum Event {
    /// The Dockerfile is read. These instructions follow.
    Planned(Vec<swarm_dockerfile::Instruction>),
    /// A task has started.
    Started(Task),
    /// A task has printed something.
    Output {
        /// The task.
        task: TaskId,
        /// Whether it wrote to standard error.
        is_stderr: bool,
        /// The bytes.
        data: Bytes,
    },
    /// A transfer or another part of a task has advanced.
    Transfer(Transfer),
    /// A task has ended. Tasks that are cancelled get no such event.
    Ended(Task, Outcome),
    /// A remark about the Dockerfile, with the task that has read it.
    Warning(TaskId, Warning),
}

/// A step or other work that users see.
#[derive(Debug, Clone)]
pub struct Task {
    /// Its ID.
    pub id: TaskId,
    /// Its title.
    pub title: String,
    /// The node of the plan that it carries out.
    pub node: Option<NodeId>,
    /// When it started.
    pub started: SystemTime,
}

/// How a task ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// It did its work.
    Done,
    /// The cache had its result.
    Cached,
    /// It failed with this message.
    Failed(String),
}

/// The state of a part of a task.
#[derive(Debug, Clone)]
pub struct Transfer {
    /// The task.
    pub task: TaskId,
    /// Its text, which also identifies it, such as `transferring context:`.
    pub name: String,
    /// The bytes so far.
    pub bytes: u64,
    /// All bytes; 0 if unknown.
    pub bytes_total: u64,
    /// Whether it has ended.
    pub is_done: bool,
}

/// Sends events. Clones send to the same receiver.
#[derive(Debug, Clone)]
pub struct Progress {
    events: mpsc::Sender<Event>,
    next_task: Arc<AtomicU64>,
    cancel: CancellationToken,
}

/// Reports on one task.
#[derive(Debug, Clone)]
pub struct Reporter {
    progress: Progress,
    task: Task,
}

impl Progress {
    /// A sender and its receiver. Events are discarded once the receiver is dropped.
    pub fn channel() -> (Self, mpsc::Receiver<Event>) {
        let (events, receiver) = mpsc::channel(EVENTS_MAX);
        (Self { events, next_task: Arc::default(), cancel: CancellationToken::new() }, receiver)
    }

    /// Starts a task.
    pub async fn start(&self, title: impl Into<String>, node: Option<NodeId>) -> Reporter {
        let id = self.next_task.fetch_add(1, Ordering::Relaxed);
        let task = Task { id, title: title.into(), node, started: SystemTime::now() };
        self.send(Event::Started(task.clone())).await;
        Reporter { progress: self.clone(), task }
    }

    /// Does `work` as a task.
    pub async fn task<T, E: ToString, F: Future<Output = Result<T, E>>>(
        &self,
        title: impl Into<String>,
        work: impl FnOnce(Reporter) -> F,
    ) -> Result<T, E> {
        let reporter = self.start(title, None).await;
        let result = work(reporter.clone()).await;
        let outcome = result.as_ref().err().map(|error| Outcome::Failed(error.to_string()));
        reporter.end(outcome.unwrap_or(Outcome::Done)).await;
        result
    }

    /// The same sender, which stops waiting for a slow receiver once `cancel` is cancelled.
    pub(crate) fn until(&self, cancel: CancellationToken) -> Self {
        Self { cancel, ..self.clone() }
    }

    pub(crate) async fn send(&self, event: Event) {
        tokio::select! {
            biased;
            _ = self.events.send(event) => {}
            () = self.cancel.cancelled() => {}
        }
    }
}

impl Reporter {
    /// The reporter of work that users don't see.
    pub(crate) fn silent() -> Self {
        let task = Task { id: 0, title: String::new(), node: None, started: SystemTime::now() };
        Self { progress: Progress::channel().0, task }
    }

    /// The task's title.
    pub(crate) fn title(&self) -> &str {
        &self.task.title
    }

    /// The task's ID.
    pub fn id(&self) -> TaskId {
        self.task.id
    }

    /// Passes on what the task has printed.
    pub async fn output(&self, is_stderr: bool, data: Bytes) {
        self.progress.send(Event::Output { task: self.task.id, is_stderr, data }).await;
    }

    /// Reports a transfer that goes on. The report is dropped if the client is behind.
    pub fn advance(&self, name: &str, bytes: u64, bytes_total: u64) {
        let _ = self.progress.events.try_send(self.transfer(name, bytes, bytes_total, false));
    }

    /// Reports that a transfer or another part has ended.
    pub async fn complete(&self, name: &str, bytes: u64) {
        self.progress.send(self.transfer(name, bytes, 0, true)).await;
    }

    /// Ends the task.
    pub async fn end(self, outcome: Outcome) {
        self.progress.send(Event::Ended(self.task, outcome)).await;
    }

    fn transfer(&self, name: &str, bytes: u64, bytes_total: u64, is_done: bool) -> Event {
        let task = self.task.id;
        let name = name.to_owned();
        Event::Transfer(Transfer { task, name, bytes, bytes_total, is_done })
    }
}
