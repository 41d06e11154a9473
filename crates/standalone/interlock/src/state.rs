//! What runs in the cluster, read completely each time: running containers, and in swarm mode the tasks of services.

mod containers;
mod readiness;
mod services;

use std::time::{Duration, Instant};

use crate::client::{Client, ClientError};
use crate::plan::Candidate;

use containers::Containers;
use readiness::Info;

/// How long nothing changes after an engine was lost. A manager that is cut off loses its engines one after the other.
const LOSS_GRACE: Duration = Duration::from_secs(5);

/// What runs in the cluster.
#[derive(Debug, Default)]
pub(crate) struct WorkloadView {
    pub(crate) candidates: Vec<Candidate>,
    /// Whether the cluster is in swarm mode. Its event stream does not report tasks on other nodes.
    pub(crate) has_services: bool,
    /// Problems with single containers, which did not affect the others.
    pub(crate) notices: Vec<String>,
}

/// Reads what runs.
pub(crate) struct Reader {
    client: Client,
    containers: Containers,
    /// Whether the cluster was a manager in swarm mode at the last read.
    had_services: bool,
    /// How many engines were lost at the last read.
    lost_engines: Option<usize>,
    lost_at: Option<Instant>,
}

impl Reader {
    pub(crate) fn new(client: Client) -> Self {
        Self {
            client,
            containers: Containers::default(),
            had_services: false,
            lost_engines: None,
            lost_at: None,
        }
    }

    /// Reads everything that runs now.
    ///
    /// # Errors
    /// [`ClientError`] if the cluster does not answer, or does not know what runs.
    pub(crate) async fn read(&mut self) -> Result<WorkloadView, ClientError> {
        let info: Info = self.client.get("/info").await?;
        if let Some(unready_reason) = info.unready_reason(self.had_services) {
            return Err(self.client.not_ready(unready_reason));
        }
        let lost = info.lost_engines();
        if self.lost_engines.replace(lost).is_some_and(|before| lost > before) {
            self.lost_at = Some(Instant::now());
        }
        if self.lost_at.is_some_and(|at| at.elapsed() < LOSS_GRACE) {
            return Err(self.client.not_ready("it has just lost an engine, and may lose more"));
        }
        let mut view =
            WorkloadView { has_services: info.has_services(), ..WorkloadView::default() };
        self.had_services = view.has_services;
        if view.has_services {
            view.candidates = services::read(&self.client).await?;
        }
        let (candidates, notices) = self.containers.read(&self.client, view.has_services).await?;
        view.candidates.extend(candidates);
        view.notices = notices;
        Ok(view)
    }
}
