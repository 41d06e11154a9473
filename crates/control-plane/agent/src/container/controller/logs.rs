//! Sends the log of a task's container to a subscription of the managers.

use std::time::{Duration, UNIX_EPOCH};

use bollard_stubs::models::ContainerStateStatusEnum;
use futures::StreamExt as _;
use swarm_engine::{LogOptions, LogSource};
use swarm_proto::timestamp::{from_system_time, to_system_time};
use swarm_proto::v1::{LogAttr, LogMessage, LogStream, LogSubscriptionOptions};
use tracing::info;

use super::{CHECK_INTERVAL, ContainerController, fatal};
use crate::controller::{ControllerError, LogSink};

impl ContainerController {
    pub(super) async fn send_logs(
        &self,
        options: LogSubscriptionOptions,
        sink: LogSink,
    ) -> Result<(), ControllerError> {
        self.wait_until_started(options.follow).await;
        let attributes = self.engine.log_attributes(&self.name).unwrap_or_default();
        let attrs: Vec<LogAttr> =
            attributes.into_iter().map(|(key, value)| LogAttr { key, value }).collect();
        let lines = self.engine.logs(&self.name, log_options(&options));
        let mut lines = std::pin::pin!(lines.map_err(|error| fatal(&error))?);
        while let Some(entry) = lines.next().await {
            let entry = entry.map_err(|error| fatal(&error))?;
            let stream = match entry.source {
                LogSource::Stdout => LogStream::Stdout,
                LogSource::Stderr => LogStream::Stderr,
            };
            let message = LogMessage {
                timestamp: Some(from_system_time(
                    UNIX_EPOCH + Duration::from_nanos(entry.time_nanos),
                )),
                stream: stream.into(),
                data: entry.line.to_vec(),
                attrs: attrs.clone(),
                ..LogMessage::default()
            };
            if sink.send(message).await.is_err() {
                info!(container.name = self.name, "the logs' reader disconnected");
                break;
            }
        }
        Ok(())
    }

    /// A subscription with `follow` may arrive before the container starts, when its log would end at once.
    async fn wait_until_started(&self, follow: bool) {
        while follow && !self.has_started().await {
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    pub(super) async fn has_started(&self) -> bool {
        let status = self.state().await.and_then(|state| state.status);
        status.is_some_and(|status| status != ContainerStateStatusEnum::CREATED)
    }
}

/// SwarmKit's tail counts down from -1, which means no lines; 0 means all lines.
fn log_options(options: &LogSubscriptionOptions) -> LogOptions {
    let wants = |stream: LogStream| {
        options.streams.is_empty() || options.streams.contains(&i32::from(stream))
    };
    LogOptions {
        stdout: wants(LogStream::Stdout),
        stderr: wants(LogStream::Stderr),
        follow: options.follow,
        tail: match options.tail {
            0 => None,
            tail => Some(usize::try_from(-1 - tail).unwrap_or_default()),
        },
        since_nanos: options.since.as_ref().map(nanos),
        ..LogOptions::default()
    }
}

fn nanos(instant: &prost_types::Timestamp) -> u64 {
    let since = to_system_time(instant).duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_nanos()).unwrap_or(u64::MAX)
}
