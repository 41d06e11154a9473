//! Sends the requests about one stack to a manager.

use std::time::Duration;

use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use swarm_client::objects::{Node, Service, ServiceId, Task};
use swarm_client::{Client, Endpoint};
use swarm_proto::releases::{Release, release};
use swarm_proto::reports::Observations;
use swarm_proto::stack::STACK_LABEL;
use swarm_task_rules::one_off;
use tokio::time::{Instant, sleep};

use crate::Error;
use crate::stack::{Member, Nodes, Stack};

const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Longer than an election, and than the restart of a manager.
const SILENCE_MAX: Duration = Duration::from_secs(90);

/// A connection that is opened again when it was lost.
pub struct Manager {
    pub(crate) endpoint: Endpoint,
    pub(crate) stack: String,
    client: Option<Client>,
    is_patient: bool,
}

impl Manager {
    /// `stack` may be empty if no request is about one.
    pub fn new(endpoint: &Endpoint, stack: String) -> Self {
        Self { endpoint: endpoint.clone(), stack, client: None, is_patient: false }
    }

    /// For requests that run beside those of this one.
    pub(crate) fn another(&self) -> Self {
        Self::new(&self.endpoint, self.stack.clone())
    }

    /// From now on, questions are repeated while the manager can't answer. A command that has changed something should
    /// see the outcome.
    pub fn become_patient(&mut self) {
        self.is_patient = true;
    }

    /// Gets a JSON document.
    pub async fn get<T: DeserializeOwned>(&mut self, path: &str) -> Result<T, Error> {
        let start = Instant::now();
        loop {
            match self.ask(async |client| client.get(path).await).await {
                Err(error)
                    if self.is_patient && error.is_transient() && start.elapsed() < SILENCE_MAX =>
                {
                    sleep(RETRY_DELAY).await;
                }
                answer => return answer,
            }
        }
    }

    pub(crate) async fn post(&mut self, path: &str, body: Option<&Value>) -> Result<Value, Error> {
        self.ask(async |client| client.post(path, body).await).await
    }

    /// Posts a request that may take any time.
    pub async fn post_untimed(&self, path: &str, body: &Value) -> Result<Value, Error> {
        Ok(Client::connect(&self.endpoint).await?.post_untimed(path, body).await?)
    }

    /// Removes an object, unless it is gone already.
    pub async fn delete(&mut self, path: &str) -> Result<(), Error> {
        match self.ask(async |client| client.delete(path).await).await {
            Err(error) if error.is_not_found() => Ok(()),
            answer => answer,
        }
    }

    /// A request that fails or is cancelled takes its connection with it.
    async fn ask<T>(
        &mut self,
        request: impl AsyncFnOnce(&mut Client) -> Result<T, swarm_client::Error>,
    ) -> Result<T, Error> {
        let mut client = match self.client.take() {
            Some(client) => client,
            None => Client::connect(&self.endpoint).await?,
        };
        let answer = request(&mut client).await;
        if matches!(answer, Ok(_) | Err(swarm_client::Error::Refused { .. })) {
            self.client = Some(client);
        }
        Ok(answer?)
    }

    /// The stack's objects in a list such as `/networks`.
    pub(crate) async fn list<T: DeserializeOwned>(&mut self, list: &str) -> Result<Vec<T>, Error> {
        let label = format!("{STACK_LABEL}={}", self.stack);
        self.get(&filtered(list, &json!({"label": [label]}))).await
    }

    pub(crate) async fn read_stack(&mut self) -> Result<Stack, Error> {
        let services = self.list("/services").await?;
        let one_offs = filtered("/services", &json!({"label": [one_off::SOURCE]}));
        let one_offs: Vec<Service> = self.get(&one_offs).await?;
        Ok(Stack::new(&self.stack, services, one_offs))
    }

    /// The tasks of these services, which may have been removed.
    pub(crate) async fn tasks(&mut self, members: &[&Member]) -> Result<Vec<Task>, Error> {
        let ids = Vec::from_iter(members.iter().map(|member| &member.service.id));
        if ids.len() > 1 {
            match self.get(&filtered("/tasks", &json!({"service": ids}))).await {
                // One service without a trace is enough for this answer.
                Err(error) if error.is_not_found() => {}
                answer => return answer,
            }
        }
        let mut tasks = Vec::new();
        for id in ids {
            tasks.extend(self.tasks_of(id).await?);
        }
        Ok(tasks)
    }

    /// The tasks of a service; none if it was removed.
    pub async fn tasks_of(&mut self, service: &ServiceId) -> Result<Vec<Task>, Error> {
        match self.get(&filtered("/tasks", &json!({"service": [service]}))).await {
            Err(error) if error.is_not_found() => Ok(Vec::new()),
            answer => answer,
        }
    }

    pub(crate) async fn nodes(&mut self) -> Result<Nodes, Error> {
        let nodes: Vec<Node> = self.get("/nodes").await?;
        Ok(nodes.into_iter().map(|node| (node.id.clone(), node)).collect())
    }

    /// What the nodes report now.
    pub(crate) async fn observations(&mut self) -> Result<Observations, Error> {
        match self.get("/swarm/observations").await {
            // Docker Engine has no reports.
            Err(Error::Refused { status: 404 | 501, .. }) => Ok(Observations::default()),
            answer => answer,
        }
    }

    /// The stack's releases, the oldest first. Fails while one runs, since any other change would make it fail.
    pub(crate) async fn ended_releases(&mut self) -> Result<Vec<Release>, Error> {
        // A deployer's stack is compared with the path as it is, so the characters of valid names must stay plain.
        let stack = encoded(&self.stack).replace("%2D", "-").replace("%5F", "_");
        let releases: Vec<Release> = match self.get(&format!("/swarm/releases/{stack}")).await {
            // Docker Engine and older versions have no releases.
            Err(Error::Refused { status: 404 | 501, .. }) => Vec::new(),
            answer => answer?,
        };
        match releases.last().filter(|last| last.state() == release::State::Running) {
            Some(last) => Err(Error::ReleaseRuns { number: last.number, user: last.user.clone() }),
            None => Ok(releases),
        }
    }
}

fn filtered(list: &str, filters: &Value) -> String {
    format!("{list}?filters={}", encoded(&filters.to_string()))
}

fn encoded(text: &str) -> String {
    percent_encoding::utf8_percent_encode(text, percent_encoding::NON_ALPHANUMERIC).to_string()
}
