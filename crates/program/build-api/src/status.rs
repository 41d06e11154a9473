//! Converts the builder's events into BuildKit's progress messages, in which a task is a vertex.

use std::collections::{BTreeMap, HashMap};
use std::time::SystemTime;

use bollard_buildkit_proto::google::protobuf::Timestamp;
pub(crate) use bollard_buildkit_proto::moby::buildkit::v1::StatusResponse;
use bollard_buildkit_proto::moby::buildkit::v1::{Vertex, VertexLog, VertexStatus, VertexWarning};
use futures::{Stream, stream};
use swarm_builder::{Event, Outcome, Task, TaskId, Transfer};
use swarm_docker_values::digest::Digest;
use tokio::sync::mpsc;

/// How many events one message may carry. With the output of steps, it stays below a client's limit.
const BATCH_MAX: usize = 32;

struct Translator {
    /// Makes the vertices of this build differ from those of others on the same screen.
    salt: u64,
    running: BTreeMap<TaskId, Task>,
    transfers: HashMap<(TaskId, String), Timestamp>,
}

/// The messages for a build's events. They end when the build has dropped its `Progress`.
pub(crate) fn messages(events: mpsc::Receiver<Event>) -> impl Stream<Item = StatusResponse> {
    let translator =
        Translator { salt: rand::random(), running: BTreeMap::new(), transfers: HashMap::new() };
    stream::unfold((events, translator), |(mut events, mut translator)| async move {
        let mut batch = Vec::new();
        let mut message = StatusResponse::default();
        if events.recv_many(&mut batch, BATCH_MAX).await == 0 {
            if translator.running.is_empty() {
                return None;
            }
            // Clients show this error as CANCELED.
            let cancelled = |task: &Task| {
                Event::Ended(task.clone(), Outcome::Failed("context canceled".into()))
            };
            batch.extend(translator.running.values().map(cancelled));
        }
        let now = timestamp(SystemTime::now());
        batch.into_iter().for_each(|event| translator.add(event, now, &mut message));
        Some((message, (events, translator)))
    })
}

pub(crate) fn timestamp(time: SystemTime) -> Timestamp {
    let since = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    Timestamp { seconds: since.as_secs() as i64, nanos: since.subsec_nanos() as i32 }
}

impl Translator {
    fn add(&mut self, event: Event, now: Timestamp, message: &mut StatusResponse) {
        match event {
            Event::Planned(_) => {}
            Event::Started(task) => {
                message.vertexes.push(self.vertex(&task));
                self.running.insert(task.id, task);
            }
            Event::Ended(task, outcome) => {
                self.running.remove(&task.id);
                message.vertexes.push(Vertex {
                    completed: Some(now),
                    cached: outcome == Outcome::Cached,
                    error: if let Outcome::Failed(error) = outcome { error } else { String::new() },
                    ..self.vertex(&task)
                });
            }
            Event::Output { task, is_stderr, data } => message.logs.push(VertexLog {
                vertex: self.digest(task),
                timestamp: Some(now),
                stream: if is_stderr { 2 } else { 1 },
                msg: data.into(),
            }),
            Event::Transfer(Transfer { task, name, bytes, bytes_total, is_done }) => {
                let started = *self.transfers.entry((task, name.clone())).or_insert(now);
                message.statuses.push(VertexStatus {
                    id: name,
                    vertex: self.digest(task),
                    name: String::new(),
                    current: bytes as i64,
                    total: bytes_total as i64,
                    timestamp: Some(now),
                    started: Some(started),
                    completed: is_done.then_some(now),
                });
            }
            Event::Warning(task, warning) => {
                let line = warning.lines.map(|lines| format!(" (line {})", lines.start()));
                message.warnings.push(VertexWarning {
                    vertex: self.digest(task),
                    level: 1,
                    short: (warning.message + &line.unwrap_or_default()).into_bytes(),
                    ..VertexWarning::default()
                });
            }
        }
    }

    fn vertex(&self, task: &Task) -> Vertex {
        Vertex {
            digest: self.digest(task.id),
            name: task.title.clone(),
            started: Some(timestamp(task.started)),
            ..Vertex::default()
        }
    }

    fn digest(&self, task: TaskId) -> String {
        Digest::of([self.salt, task].map(u64::to_le_bytes).as_flattened()).into()
    }
}

#[cfg(test)]
mod tests {
    use futures::StreamExt as _;
    use swarm_builder::Progress;

    use super::*;

    #[tokio::test]
    async fn a_task_that_never_ends_is_cancelled() {
        let (progress, events) = Progress::channel();
        progress.start("cached", None).await.end(Outcome::Cached).await;
        progress.start("left", None).await;
        drop(progress);
        let messages: Vec<_> = messages(events).collect().await;
        let ended = messages.iter().flat_map(|it| &it.vertexes).filter(|it| it.completed.is_some());
        let ended: Vec<_> = ended.map(|it| (&*it.name, it.cached, &*it.error)).collect();
        assert_eq!(ended, [("cached", true, ""), ("left", false, "context canceled")]);
    }
}
