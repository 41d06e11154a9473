//! The trace of a build, for `docker buildx history trace`: one span for the job, and one below it for each task.
//!
//! BuildKit stores a trace as the JSON objects that OpenTelemetry's Go library makes of spans, one after the other.

use bollard_buildkit_proto::google::protobuf::Timestamp;
use bollard_buildkit_proto::moby::buildkit::v1::Vertex;
use bytes::Bytes;
use serde_json::{Value, json};
use swarm_docker_values::timestamp;

pub(super) const MEDIA_TYPE: &str = "application/vnd.buildkit.otlp.json.v0";
/// With these limits, the traces of the whole history take a few megabytes.
const TASKS_MAX: usize = 300;
const NAME_CHARACTERS_MAX: usize = 100;
/// The span of the job. The tasks get the following numbers.
const JOB_SPAN: usize = 1;

/// The tasks that have ended.
#[derive(Default)]
pub(super) struct Trace {
    tasks: Vec<Span>,
}

struct Span {
    name: String,
    started: Timestamp,
    ended: Timestamp,
    has_failed: bool,
}

impl Trace {
    pub(super) fn add(&mut self, vertex: &Vertex) {
        if let (Some(started), Some(ended)) = (vertex.started, vertex.completed)
            && self.tasks.len() < TASKS_MAX
        {
            let name = vertex.name.chars().take(NAME_CHARACTERS_MAX).collect();
            self.tasks.push(Span { name, started, ended, has_failed: !vertex.error.is_empty() });
        }
    }

    pub(super) fn encode(&self, started: Timestamp, ended: Timestamp, has_failed: bool) -> Bytes {
        let trace_id = rand::random::<u128>();
        let job =
            Span { name: "moby.buildkit.v1.Control/Solve".to_owned(), started, ended, has_failed };
        let mut text = String::new();
        for (span, number) in std::iter::once(&job).chain(&self.tasks).zip(JOB_SPAN..) {
            // Readers require a parent, which is all zeros for the root.
            let parent = match number {
                JOB_SPAN => span_context(0, 0),
                _ => span_context(trace_id, JOB_SPAN),
            };
            let object = json!({
                "Name": span.name,
                "Parent": parent,
                "SpanContext": span_context(trace_id, number),
                "StartTime": format_time(span.started),
                "EndTime": format_time(span.ended),
                "Status": { "Code": if span.has_failed { "Error" } else { "Unset" } },
                "Resource": [{ "Key": "service.name", "Value": { "Type": "STRING", "Value": "swarm" } }],
            });
            text.push_str(&object.to_string());
            text.push('\n');
        }
        text.into()
    }
}

fn span_context(trace_id: u128, number: usize) -> Value {
    json!({ "TraceID": format!("{trace_id:032x}"), "SpanID": format!("{number:016x}"), "TraceFlags": "01" })
}

fn format_time(time: Timestamp) -> String {
    timestamp::format(
        time.seconds.unsigned_abs() * 1_000_000_000 + u64::from(time.nanos.unsigned_abs()),
    )
}
