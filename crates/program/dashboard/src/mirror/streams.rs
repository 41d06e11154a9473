//! Reads the daemon's streams of events and of changed tasks.

use std::marker::PhantomData;
use std::time::Duration;

use futures::StreamExt;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use swarm_client::objects::{Labels, Task, TaskId};
use swarm_client::{Client, Endpoint, Error, Streaming};
use swarm_http::percent::encoded;
use tokio::time::timeout;
use tokio_util::codec::{FramedRead, LinesCodec};

/// More than the managers accept for one object.
const LINE_BYTES_MAX: usize = 64 << 20;
/// The daemon sends a batch of tasks at least every 10 s.
const SILENCE_MAX: Duration = Duration::from_secs(30);

#[derive(Debug, thiserror::Error)]
pub(super) enum StreamError {
    #[error("the connection to the daemon has ended")]
    Ended,
    #[error("the daemon does not answer")]
    Silent,
    #[error("the daemon has sent invalid JSON")]
    Invalid(#[from] serde_json::Error),
}

#[derive(PartialEq, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Event {
    #[serde(rename = "timeNano")]
    pub(crate) time_nanos: u64,
    pub(crate) r#type: String,
    pub(crate) action: String,
    pub(crate) actor: Actor,
}

#[derive(PartialEq, Deserialize)]
pub(crate) struct Actor {
    #[serde(rename = "ID")]
    pub(crate) id: String,
    #[serde(rename = "Attributes", default)]
    pub(crate) attributes: Labels,
}

#[derive(Deserialize)]
pub(super) enum TaskLine {
    Task(Box<Task>),
    Removed(TaskId),
    Complete(IgnoredAny),
}

#[derive(Default)]
pub(super) struct TaskChanges {
    pub(super) changed: Vec<Task>,
    pub(super) removed: Vec<TaskId>,
}

/// An answer with one `T` on each line.
pub(super) struct JsonLines<T>(FramedRead<Streaming, LinesCodec>, PhantomData<T>);

impl<T: DeserializeOwned> JsonLines<T> {
    /// `None` if the daemon, or a proxy in front of it, does not offer the stream.
    async fn open(endpoint: &Endpoint, path: &str) -> Result<Option<Self>, Error> {
        let lines = LinesCodec::new_with_max_length(LINE_BYTES_MAX);
        match Client::connect(endpoint).await?.stream(path).await {
            Ok(body) => Ok(Some(Self(FramedRead::new(body, lines), PhantomData))),
            Err(Error::Refused { status, .. }) if status.is_client_error() => Ok(None),
            Err(error) => Err(error),
        }
    }

    pub(super) async fn next(&mut self) -> Result<T, StreamError> {
        let line = self.0.next().await.and_then(Result::ok).ok_or(StreamError::Ended)?;
        Ok(serde_json::from_str(&line)?)
    }
}

pub(super) async fn events(endpoint: &Endpoint) -> Result<Option<JsonLines<Event>>, Error> {
    let path = format!("/events?since=1&filters={}", encoded(r#"{"scope":{"swarm":true}}"#));
    JsonLines::open(endpoint, &path).await
}

pub(super) async fn tasks(endpoint: &Endpoint) -> Result<Option<JsonLines<TaskLine>>, Error> {
    JsonLines::open(endpoint, "/swarm/task-changes").await
}

impl JsonLines<TaskLine> {
    /// The first changes are all tasks.
    pub(super) async fn next_changes(&mut self) -> Result<TaskChanges, StreamError> {
        let mut changes = TaskChanges::default();
        loop {
            match timeout(SILENCE_MAX, self.next()).await.map_err(|_| StreamError::Silent)?? {
                TaskLine::Task(task) => changes.changed.push(*task),
                TaskLine::Removed(id) => changes.removed.push(id),
                TaskLine::Complete(_) => return Ok(changes),
            }
        }
    }
}
