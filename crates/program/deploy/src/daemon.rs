//! Blocking questions to the daemon's API.

use std::time::Duration;

use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use swarm_client::objects::Time;
use swarm_client::{Client, Endpoint, Error};
use swarm_status::{ReadError, Snapshot};
use tokio::runtime::{Builder, Runtime};

pub(crate) struct Daemon {
    endpoint: Endpoint,
    client: Option<Client>,
    runtime: Runtime,
}

impl Daemon {
    pub(crate) fn new(endpoint: &Endpoint) -> std::io::Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        Ok(Self { endpoint: endpoint.clone(), client: None, runtime })
    }

    /// `None` if the object does not exist, or is not this user's.
    pub(crate) fn find<T: DeserializeOwned>(&mut self, path: &str) -> Result<Option<T>, ReadError> {
        let found = self.ask(async |client| match client.get::<Value>(path).await {
            Err(Error::Refused { status, .. }) if status.is_client_error() => Ok(None),
            answer => Ok(Some(answer?)),
        })?;
        Ok(found.and_then(|it| T::deserialize(&it).ok()))
    }

    /// The request may be sent twice, if the connection fails.
    pub(crate) fn post<T: DeserializeOwned>(
        &mut self,
        path: &str,
        body: &Value,
    ) -> Result<T, ReadError> {
        let body = Some(body).filter(|it| !it.is_null());
        self.ask(async |client| Ok(client.post(path, body).await?))
    }

    pub(crate) fn delete(&mut self, path: &str) -> Result<(), ReadError> {
        self.ask(async |client| Ok(client.delete(path).await?))
    }

    /// How long a container ran before it exited. Zero if its node does not say.
    pub(crate) fn run_time(&mut self, container: &str) -> Duration {
        let found = self.find::<Value>(&format!("/containers/{container}/json"));
        let state = &found.ok().flatten().unwrap_or_default()["State"];
        let time = |key: &str| Time::from(state[key].as_str().unwrap_or_default().to_owned());
        time("FinishedAt").since(time("StartedAt"))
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
        self.runtime.block_on(async {
            // The connection may have ended during a long build.
            if let Some(client) = &mut self.client
                && let Ok(answer) = question(client).await
            {
                return Ok(answer);
            }
            self.client = None;
            question(self.client.insert(Client::connect(&self.endpoint).await?)).await
        })
    }
}

/// The path that lists the objects with all of these labels.
pub(crate) fn with_labels(list: &str, labels: &[&str]) -> String {
    format!("{list}?filters={}", encoded(&json!({"label": labels}).to_string()))
}

pub(crate) fn encoded(text: &str) -> String {
    percent_encoding::utf8_percent_encode(text, percent_encoding::NON_ALPHANUMERIC).to_string()
}
