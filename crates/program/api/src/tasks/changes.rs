//! `GET /swarm/task-changes`, which Docker's API lacks: streams all tasks, and then those that change.

use axum::extract::State;
use axum::response::Response;
use futures::{StreamExt, stream};
use serde::Serialize;

use crate::cluster::TaskChanges;
use crate::convert::task::task_json_with_build;
use crate::error::ApiError;
use crate::http::stream::json_lines;
use crate::state::ApiState;
use crate::wire;

#[derive(Serialize)]
enum Line {
    Task(Box<wire::Task>),
    Removed(String),
    /// The lines so far make one state of the swarm.
    Complete(bool),
}

pub(super) async fn follow(State(state): State<ApiState>) -> Result<Response, ApiError> {
    state.control()?;
    Ok(json_lines(state.cluster.task_changes().flat_map(|changes| stream::iter(lines(changes)))))
}

fn lines(TaskChanges { changed, removed }: TaskChanges) -> impl Iterator<Item = Line> {
    let changed = changed.into_iter().map(|task| Line::Task(task_json_with_build(&task).into()));
    changed.chain(removed.into_iter().map(Line::Removed)).chain([Line::Complete(true)])
}
