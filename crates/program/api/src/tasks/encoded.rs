//! Lists of tasks that stay encoded until each task is written as JSON.
//!
//! A decoded task has its own copy of its specification and networks, which takes several times the room of its bytes.

use bytes::Bytes;
use prost::Message;
use serde::ser::Error as _;
use serde::{Serialize, Serializer};
use swarm_proto::v1;

use crate::control::Control;
use crate::error::ApiError;
use crate::wire;

const LIST_TASKS: &str = "/docker.swarmkit.v1.Control/ListTasks";

/// [`v1::ListTasksResponse`].
#[derive(Message)]
struct List {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    tasks: Vec<Bytes>,
}

/// The fields of [`v1::Task`] by which a list is checked and sorted.
#[derive(Message)]
pub(super) struct Summary {
    #[prost(string, tag = "4")]
    pub(super) service_id: String,
    #[prost(int32, tag = "10")]
    pub(super) desired_state: i32,
}

type Convert = fn(&v1::Task) -> wire::Task;

pub(super) struct EncodedTask {
    pub(super) summary: Summary,
    bytes: Bytes,
    convert: Convert,
}

pub(super) async fn list(
    control: &Control,
    request: v1::ListTasksRequest,
    convert: Convert,
) -> Result<Vec<EncodedTask>, ApiError> {
    let list: List = control.call(LIST_TASKS, request).await?;
    list.tasks.into_iter().map(|bytes| EncodedTask::new(bytes, convert)).collect()
}

impl EncodedTask {
    fn new(bytes: Bytes, convert: Convert) -> Result<Self, ApiError> {
        let summary =
            Summary::decode(&*bytes).map_err(|error| ApiError::system(error.to_string()))?;
        Ok(Self { summary, bytes, convert })
    }
}

impl Serialize for EncodedTask {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let task = v1::Task::decode(&*self.bytes).map_err(S::Error::custom)?;
        (self.convert)(&task).serialize(serializer)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::convert::task::task_json;

    #[test]
    fn the_fields_are_those_of_the_schema() {
        let task = v1::Task {
            id: "t".into(),
            service_id: "s".into(),
            desired_state: v1::TaskState::Shutdown.into(),
            ..v1::Task::default()
        };
        let answer = v1::ListTasksResponse { tasks: vec![task.clone()] }.encode_to_vec();
        let mut list = List::decode(&*answer).expect("a list");
        let encoded = EncodedTask::new(list.tasks.remove(0), task_json).expect("a task");
        assert_eq!(encoded.summary.service_id, task.service_id);
        assert_eq!(encoded.summary.desired_state, task.desired_state);
        assert_eq!(json!(encoded), json!(task_json(&task)));
    }
}
