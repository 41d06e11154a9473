//! Logs of services and tasks from all nodes, through a subscription to the manager's log broker.

use futures::{Stream, StreamExt, stream};
use swarm_proto::timestamp::{from_duration, to_system_time};
use swarm_proto::v1;

use super::subscription::Subscription;
use super::time_order::TimeOrder;
use crate::engine_backend::{LogLine, LogSource};
use crate::error::ApiError;
use crate::http::logs::time_param;
use crate::http::params::Params;
use crate::state::ApiState;

/// Parses the parameters of a log request. SwarmKit encodes the number of last lines as a negative number, minus one:
/// -1 means no lines, and 0 means all, which is the default.
pub(crate) fn read_cluster_logs(params: &Params) -> Result<v1::LogSubscriptionOptions, ApiError> {
    let mut streams: Vec<i32> = Vec::new();
    if params.flag("stdout") {
        streams.push(v1::LogStream::Stdout.into());
    }
    if params.flag("stderr") {
        streams.push(v1::LogStream::Stderr.into());
    }
    if streams.is_empty() {
        return Err(ApiError::invalid("must specify at least one of 'stdout' or 'stderr'"));
    }
    let tail = match params.get("tail") {
        "" | "all" => 0,
        text => match text.parse::<i64>() {
            Ok(lines) if lines >= 0 => -lines.saturating_add(1),
            Ok(_) => return Err(ApiError::invalid("negative tail values not supported")),
            Err(_) => {
                return Err(ApiError::invalid("tail value must be a positive integer or \"all\""));
            }
        },
    };
    let since = time_param(params, "since")?.map(|nanos| {
        let since = from_duration(std::time::Duration::from_nanos(nanos));
        prost_types::Timestamp { seconds: since.seconds, nanos: since.nanos }
    });
    Ok(v1::LogSubscriptionOptions { streams, follow: params.flag("follow"), tail, since })
}

/// Up to this size, lines wait for earlier ones of other tasks, so that logs are sorted by time.
const WAITING_BYTES_MAX: usize = 16 << 20;

/// Subscribes to logs. Existing lines are sorted by time. With `follow`, lines keep the order in which the broker sends
/// them. An error is the last item.
pub(crate) async fn cluster_logs(
    state: &ApiState,
    selector: v1::LogSelector,
    options: v1::LogSubscriptionOptions,
) -> Result<impl Stream<Item = Result<LogLine, ApiError>> + Send + 'static, ApiError> {
    let order = TimeOrder::new(if options.follow { 0 } else { WAITING_BYTES_MAX });
    let subscription = Subscription::begin(state.clone(), selector, options).await?;
    let batches = stream::unfold(Some((subscription, order)), |state| async move {
        let (mut subscription, mut order) = state?;
        let lines: Vec<_> = match subscription.next().await {
            Some(Ok(batch)) => {
                for message in batch {
                    let task = message.context.as_ref().map(|context| context.task_id.clone());
                    order.push(&task.unwrap_or_default(), log_line(message));
                }
                std::iter::from_fn(|| order.overflow()).map(Ok).collect()
            }
            end => {
                let rest = std::iter::from_fn(|| order.pop()).map(Ok);
                return Some((rest.chain(end.and_then(Result::err).map(Err)).collect(), None));
            }
        };
        Some((lines, Some((subscription, order))))
    });
    Ok(batches.flat_map(stream::iter))
}

fn log_line(message: v1::LogMessage) -> LogLine {
    const NODE: &str = "com.docker.swarm.node.id";
    const SERVICE: &str = "com.docker.swarm.service.id";
    const TASK: &str = "com.docker.swarm.task.id";
    let source = match message.stream() {
        v1::LogStream::Stderr => LogSource::Stderr,
        _ => LogSource::Stdout,
    };
    let context = message.context.unwrap_or_default();
    let mut attributes: Vec<(String, String)> = message
        .attrs
        .into_iter()
        .filter(|attr| ![NODE, SERVICE, TASK].contains(&attr.key.as_str()))
        .map(|attr| (attr.key, attr.value))
        .collect();
    attributes.push((NODE.to_owned(), context.node_id));
    attributes.push((SERVICE.to_owned(), context.service_id));
    attributes.push((TASK.to_owned(), context.task_id));
    let time = message.timestamp.as_ref().map(to_system_time);
    let since_1970 =
        time.and_then(|time| time.duration_since(std::time::UNIX_EPOCH).ok()).unwrap_or_default();
    LogLine {
        source,
        time_nanos: u64::try_from(since_1970.as_nanos()).unwrap_or(u64::MAX),
        data: message.data.into(),
        attributes,
    }
}
