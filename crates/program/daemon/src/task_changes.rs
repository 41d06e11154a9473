//! Follows the tasks in this manager's store, for as long as a client reads.

use std::time::{Duration, Instant};

use futures::{Stream, stream};
use swarm_api::TaskChanges;
use swarm_manager::TaskCursor;
use swarm_node::Node;

/// A comparison walks all tasks, so changes are collected for this long.
const INTERVAL: Duration = Duration::from_millis(100);
/// After this long, a batch is sent even if it is empty, so that the client can tell a quiet swarm from a dead link.
const HEARTBEAT: Duration = Duration::from_secs(10);

/// Ends when the node is no longer a manager.
pub(crate) fn follow(node: Node) -> impl Stream<Item = TaskChanges> {
    stream::unfold(
        (node, TaskCursor::default(), Instant::now()),
        |(node, mut cursor, due)| async move {
            let changes = next(&node, &mut cursor, due).await?;
            Some((changes, (node, cursor, Instant::now() + HEARTBEAT)))
        },
    )
}

async fn next(node: &Node, cursor: &mut TaskCursor, due: Instant) -> Option<TaskChanges> {
    loop {
        tokio::time::sleep(INTERVAL).await;
        let (_cluster, view) = node.figures().await;
        let (tables, is_due) = (view?.tables, due <= Instant::now());
        if is_due || !cursor.is_at(&tables) {
            let (changed, removed) = cursor.advance(tables);
            if is_due || !changed.is_empty() || !removed.is_empty() {
                return Some(TaskChanges { changed, removed });
            }
        }
    }
}
