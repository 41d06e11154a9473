//! The latest builds, for `docker buildx history ls`. They are kept in memory with their traces, but without their
//! logs and arguments.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::SystemTime;

use bollard_buildkit_proto::google::rpc;
use bollard_buildkit_proto::moby::buildkit::v1::{
    BuildHistoryEvent, BuildHistoryEventType, BuildHistoryRecord, BuildHistoryRequest, Descriptor,
    SolveRequest, StatusResponse, UpdateBuildHistoryRequest,
};
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use parking_lot::Mutex;
use swarm_docker_values::digest::Digest;
use tokio::sync::broadcast;
use tokio_stream::wrappers::BroadcastStream;
use tonic::{Code, Status};

use super::trace::{self, Trace};
use super::{Answers, listed};
use crate::export::Response;
use crate::status::timestamp;

/// As many as the plugin lists.
const RECORDS_MAX: usize = 50;
/// The options from which the plugin makes a build's name.
const NAMING: [&str; 4] = ["context", "filename", "target", "vcs:"];

type Record = Arc<Mutex<BuildHistoryRecord>>;
/// The traces of the latest builds by their digests, latest first.
type Traces = Arc<Mutex<VecDeque<(Digest, Bytes)>>>;

#[derive(Default)]
pub(crate) struct History {
    records: Mutex<VecDeque<Record>>,
    traces: Traces,
    /// Made for the first client that follows the history.
    followers: std::sync::OnceLock<broadcast::Sender<BuildHistoryEvent>>,
}

/// The record of a running job. If it is dropped without an end, the job was cancelled.
pub(super) struct Running<'a> {
    /// `None` for the client's internal jobs.
    history: Option<&'a History>,
    record: Record,
    tracer: Option<Arc<Tracer>>,
}

/// Adds the trace to a record when it is dropped, which is after both the job and its progress have ended.
struct Tracer {
    trace: Mutex<Trace>,
    record: Record,
    traces: Traces,
}

impl History {
    pub(super) fn start(&self, request: &SolveRequest) -> Running<'_> {
        let naming = request.frontend_attrs.iter().filter(|(key, _)| {
            NAMING.iter().any(|own| *key == own || own.ends_with(':') && key.starts_with(own))
        });
        let hidden = |value: &String| swarm_http::url::masked(value).to_string();
        let record = Arc::new(Mutex::new(BuildHistoryRecord {
            r#ref: request.r#ref.clone(),
            frontend: request.frontend.clone(),
            frontend_attrs: naming.map(|(key, value)| (key.clone(), hidden(value))).collect(),
            created_at: Some(timestamp(SystemTime::now())),
            ..BuildHistoryRecord::default()
        }));
        if !request.internal {
            let mut records = self.records.lock();
            records.truncate(RECORDS_MAX - 1);
            records.push_front(record.clone());
            self.publish(&record.lock());
        }
        let tracer = (!request.internal).then(|| {
            let traces = self.traces.clone();
            Arc::new(Tracer { trace: Mutex::default(), record: record.clone(), traces })
        });
        Running { history: (!request.internal).then_some(self), record, tracer }
    }

    pub(super) fn trace(&self, digest: &str) -> Option<Bytes> {
        let traces = self.traces.lock();
        traces.iter().find(|(own, _)| own.as_str() == digest).map(|(_, trace)| trace.clone())
    }

    /// The plugin applies its filters itself as well.
    pub(super) fn listen(&self, request: BuildHistoryRequest) -> Answers<BuildHistoryEvent> {
        let later = (!request.early_exit).then(|| {
            let followers = self.followers.get_or_init(|| broadcast::Sender::new(RECORDS_MAX));
            BroadcastStream::new(followers.subscribe())
        });
        let later =
            stream::iter(later).flatten().filter_map(|event| std::future::ready(event.ok()));
        let mut known: Vec<_> = self.records.lock().iter().map(|it| event(&it.lock())).collect();
        known.retain(|it| !request.active_only || it.r#type() == BuildHistoryEventType::Started);
        let is_wanted = move |event: &Result<BuildHistoryEvent, Status>| {
            let record = event.as_ref().ok().and_then(|event| event.record.as_ref());
            let is_named = record.is_some_and(|record| record.r#ref == request.r#ref);
            std::future::ready(request.r#ref.is_empty() || is_named)
        };
        listed(known).chain(later.map(Ok)).filter(is_wanted).boxed()
    }

    pub(super) fn has_ended(&self, id: &str) -> bool {
        let records = self.records.lock();
        records.iter().map(|it| it.lock()).any(|it| it.r#ref == id && it.completed_at.is_some())
    }

    pub(super) fn update(&self, request: UpdateBuildHistoryRequest) -> Result<(), Status> {
        if request.pinned {
            return Err(super::refusal(crate::unsupported("pinning a build record")));
        }
        self.records
            .lock()
            .retain(|record| !request.delete || record.lock().r#ref != request.r#ref);
        Ok(())
    }

    fn publish(&self, record: &BuildHistoryRecord) {
        if let Some(followers) = self.followers.get() {
            let _ = followers.send(event(record));
        }
    }
}

impl Running<'_> {
    /// Counts and traces the steps in the job's progress.
    pub(super) fn counter(&self) -> impl FnMut(&StatusResponse) + use<> {
        let record = self.record.clone();
        let tracer = self.tracer.clone();
        move |message| {
            let mut record = record.lock();
            record.num_warnings += message.warnings.len() as i32;
            for vertex in &message.vertexes {
                let has_ended = vertex.completed.is_some();
                record.num_total_steps += i32::from(!has_ended);
                record.num_completed_steps += i32::from(has_ended && vertex.error.is_empty());
                record.num_cached_steps += i32::from(vertex.cached);
                if let Some(tracer) = &tracer {
                    tracer.trace.lock().add(vertex);
                }
            }
        }
    }

    pub(super) fn end(self, outcome: &Result<Response, Status>) {
        let mut record = self.record.lock();
        record.completed_at = Some(timestamp(SystemTime::now()));
        match outcome {
            Ok(response) => record.exporter_response.clone_from(response),
            Err(status) => record.error = Some(error(status.code(), status.message())),
        }
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        let mut record = self.record.lock();
        if record.completed_at.is_none() {
            record.completed_at = Some(timestamp(SystemTime::now()));
            record.error = Some(error(Code::Cancelled, "context canceled"));
        }
        if let Some(history) = self.history {
            history.publish(&record);
        }
    }
}

impl Drop for Tracer {
    fn drop(&mut self) {
        let mut record = self.record.lock();
        let (Some(started), Some(ended)) = (record.created_at, record.completed_at) else { return };
        let blob = self.trace.lock().encode(started, ended, record.error.is_some());
        let digest = Digest::of(&blob);
        record.trace = Some(Descriptor {
            media_type: trace::MEDIA_TYPE.to_owned(),
            digest: digest.to_string(),
            size: blob.len() as i64,
            ..Descriptor::default()
        });
        let mut traces = self.traces.lock();
        traces.truncate(RECORDS_MAX - 1);
        traces.push_front((digest, blob));
    }
}

fn error(code: Code, message: &str) -> rpc::Status {
    rpc::Status { code: code as i32, message: message.to_owned(), details: Vec::new() }
}

fn event(record: &BuildHistoryRecord) -> BuildHistoryEvent {
    let kind = match record.completed_at {
        Some(_) => BuildHistoryEventType::Complete,
        None => BuildHistoryEventType::Started,
    };
    BuildHistoryEvent { r#type: kind as i32, record: Some(record.clone()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_latest_builds_are_kept_without_their_arguments() {
        let history = History::default();
        let frontend_attrs = ["target", "build-arg:TOKEN"].map(|key| (key.into(), "x".into()));
        let request = SolveRequest { frontend_attrs: frontend_attrs.into(), ..<_>::default() };
        for number in 0..=RECORDS_MAX {
            history.start(&SolveRequest { r#ref: number.to_string(), ..request.clone() });
        }
        history.start(&SolveRequest { internal: true, ..request });
        let all = BuildHistoryRequest { early_exit: true, ..<_>::default() };
        let records: Vec<_> =
            history.listen(all).map(|it| it.unwrap().record.unwrap()).collect().await;
        assert_eq!((records.len(), &records[0].r#ref), (RECORDS_MAX, &RECORDS_MAX.to_string()));
        assert_eq!(records[0].frontend_attrs.keys().collect::<Vec<_>>(), ["target"]);
        assert_eq!(records[0].error.as_ref().unwrap().code, Code::Cancelled as i32);
        for record in records {
            let trace = record.trace.unwrap();
            assert_eq!(history.trace(&trace.digest).unwrap().len() as i64, trace.size);
        }
    }
}
