//! `docker container prune`.

use std::time::Duration;

use bollard_stubs::models::EventMessageTypeEnum;
use swarm_base::error::Result;
use swarm_blocking::aside;
use swarm_docker_values::filter::PruneSelection;

use crate::container::Status;
use crate::engine::Engine;
use crate::listing::selection::ListOptions;
use crate::listing::sizes::directory_size;
use crate::needs::Need;

/// Enough for the last steps of a container that has just ended.
const BUSY_MAX: Duration = Duration::from_millis(500);

/// The result of pruning containers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PruneReport {
    /// Full IDs.
    pub deleted: Vec<String>,
    /// The size of the containers' own layers in bytes.
    pub space_reclaimed_bytes: u64,
}

impl Engine {
    /// Removes every container that doesn't run and passes the filters (`until`, `label`, `label!`), except those of
    /// live tasks.
    pub async fn prune(&self, options: &ListOptions) -> Result<PruneReport> {
        let selection = PruneSelection::new(&options.filters)?;
        let mut report = PruneReport::default();
        for container in self.inner.containers.all() {
            let record = container.record();
            let stopped = matches!(record.state.status, Status::Created | Status::Exited);
            let need = Need::Container(record.name.trim_start_matches('/').to_owned());
            if !stopped
                || self.inner.needs.contains(&need)
                || !selection.admits(&record.created, &record.config.labels.unwrap_or_default())
            {
                continue;
            }
            // A container whose lock stays taken is starting, and may be waiting for a file server.
            if tokio::time::timeout(BUSY_MAX, container.operation.lock()).await.is_err() {
                continue;
            }
            let size = aside(|| directory_size(&container.overlay.upper()));
            if self.remove(container.id.as_str(), false, false).await.is_ok() {
                report.deleted.push(container.id.to_string());
                report.space_reclaimed_bytes += size;
            }
        }
        let reclaimed = report.space_reclaimed_bytes;
        self.inner.events.publish_pruned(EventMessageTypeEnum::CONTAINER, reclaimed);
        Ok(report)
    }
}
