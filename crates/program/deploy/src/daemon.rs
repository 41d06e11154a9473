//! Blocking questions to the daemon's API.

use std::time::Duration;

use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use swarm_client::{BlockingClient, Client, Endpoint, Error};
use swarm_status::{ReadError, Snapshot};
use tokio::io::AsyncReadExt as _;

const LOG_TIMEOUT: Duration = Duration::from_secs(10);
const LOG_BYTES_MAX: u64 = 1 << 20;

pub(crate) struct Daemon(BlockingClient);

impl Daemon {
    pub(crate) fn new(endpoint: &Endpoint) -> std::io::Result<Self> {
        BlockingClient::new(endpoint.clone()).map(Self)
    }

    /// `None` if the object does not exist, or is not this user's.
    pub(crate) fn find<T: DeserializeOwned>(&mut self, path: &str) -> Result<Option<T>, ReadError> {
        let found = self.ask(async |client| match client.get::<Value>(path).await {
            Err(Error::Refused { status, .. }) if status.is_client_error() => Ok(None),
            answer => Ok(Some(answer?)),
        })?;
        Ok(found.and_then(|object| T::deserialize(&object).ok()))
    }

    pub(crate) fn get<T: DeserializeOwned>(&mut self, path: &str) -> Result<T, ReadError> {
        self.ask(async |client| Ok(client.get(path).await?))
    }

    /// The request may be sent twice, if the connection fails.
    pub(crate) fn post<T: DeserializeOwned>(
        &mut self,
        path: &str,
        body: &Value,
    ) -> Result<T, ReadError> {
        let body = Some(body).filter(|body| !body.is_null());
        self.ask(async |client| Ok(client.post(path, body).await?))
    }

    /// `None` if the daemon lacks the route, or denies it to this user.
    pub(crate) fn post_unless_refused<T: DeserializeOwned>(
        &mut self,
        path: &str,
        body: &Value,
    ) -> Result<Option<T>, ReadError> {
        match self.post(path, body) {
            Err(ReadError::Client(Error::Refused { status, .. })) if status.is_client_error() => {
                Ok(None)
            }
            answer => answer.map(Some),
        }
    }

    pub(crate) fn is_local(&self) -> bool {
        self.0.endpoint().is_local()
    }

    pub(crate) fn delete(&mut self, path: &str) -> Result<(), ReadError> {
        self.ask(async |client| Ok(client.delete(path).await?))
    }

    /// The end of what a task has printed. It is empty if the task's node does not answer soon.
    pub(crate) fn last_lines(&mut self, task_id: &str, count: usize) -> String {
        let path = format!("/tasks/{task_id}/logs?stdout=1&stderr=1&tail={count}");
        let mut log = Vec::new();
        let read = async {
            let stream = Client::connect(self.0.endpoint()).await.ok()?.stream(&path).await.ok()?;
            stream.take(LOG_BYTES_MAX).read_to_end(&mut log).await.ok()
        };
        self.0.block_on(async { tokio::time::timeout(LOG_TIMEOUT, read).await.ok() });
        String::from_utf8_lossy_owned(swarm_client::without_frames(&log))
    }

    /// The swarm's state, with the tasks of one stack only.
    pub(crate) fn snapshot(&mut self, stack: &str) -> anyhow::Result<Snapshot> {
        let tasks = with_labels("/tasks", &[&format!("com.docker.stack.namespace={stack}")]);
        let snapshot = self.ask(async |client| {
            let mut snapshot = Snapshot::read_without_tasks(client).await?;
            if let Some(lists) = &mut snapshot.lists {
                lists.tasks = client.get(&tasks).await?;
            }
            Ok(snapshot)
        })?;
        anyhow::ensure!(
            snapshot.lists.is_some(),
            "the swarm is not available; \"swarm status\" says why"
        );
        Ok(snapshot)
    }

    fn ask<T>(
        &mut self,
        question: impl AsyncFn(&mut Client) -> Result<T, ReadError>,
    ) -> Result<T, ReadError> {
        // Only the client's own errors can mean that the connection has ended.
        self.0.request(async |client| match question(client).await {
            Err(ReadError::Client(error)) => Err(error),
            answer => Ok(answer),
        })?
    }
}

/// The path that lists the objects with all of these labels.
pub(crate) fn with_labels(list: &str, labels: &[&str]) -> String {
    format!("{list}?filters={}", encoded(&json!({"label": labels}).to_string()))
}

pub(crate) fn encoded(text: &str) -> String {
    percent_encoding::utf8_percent_encode(text, percent_encoding::NON_ALPHANUMERIC).to_string()
}
