//! Finds the tasks that have changed between two states of the store. A reader may be as slow as it likes: nothing
//! queues up for it, and it skips the states in between.

use std::sync::Arc;

use swarm_proto::v1::Task;
use swarm_proto::v1::task_spec::Runtime;
use swarm_store::Tables;

/// The state that a reader has seen. At first, it has seen no tasks.
#[derive(Debug, Default)]
pub struct TaskCursor {
    seen: Tables,
}

impl TaskCursor {
    /// Whether the reader has seen this version of the store.
    pub fn is_at(&self, tables: &Tables) -> bool {
        self.seen.version() == tables.version()
    }

    /// Moves on to another state. Returns the new or changed tasks, and the IDs of the removed ones.
    pub fn advance(&mut self, tables: Tables) -> (Vec<Arc<Task>>, Vec<String>) {
        let before = std::mem::replace(&mut self.seen, tables);
        // Both lists are sorted by ID, and share the tasks that have not changed.
        let mut before = before.iter::<Task>().peekable();
        let (mut changed, mut removed) = (Vec::new(), Vec::new());
        for task in self.seen.iter::<Task>() {
            removed.extend(std::iter::from_fn(|| before.next_if(|old| old.id < task.id)));
            let old = before.next_if(|old| old.id == task.id);
            if old.is_none_or(|old| !Arc::ptr_eq(old, task)) && is_listed(task) {
                changed.push(task.clone());
            }
        }
        let removed = removed.into_iter().chain(before).filter(|task| is_listed(task));
        (changed, removed.map(|task| task.id.clone()).collect())
    }
}

/// Attachments of containers and probes for images are tasks only internally.
fn is_listed(task: &Task) -> bool {
    let runtime = task.runtime();
    matches!(runtime, Some(Runtime::Container(_))) && !swarm_scheduler::is_probe(task)
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::TaskSpec;

    use super::*;

    fn task(id: &str) -> Task {
        let spec = TaskSpec {
            runtime: Some(Runtime::Container(Default::default())),
            ..TaskSpec::default()
        };
        Task { id: id.into(), service_id: "web".into(), spec: Some(spec.into()), ..Task::default() }
    }

    #[test]
    fn reports_only_what_differs() -> Result<(), swarm_store::Error> {
        let mut cursor = TaskCursor::default();
        let mut advance = |tables: &Tables| {
            let (changed, removed) = cursor.advance(tables.clone());
            [changed.iter().map(|task| task.id.as_str()).collect(), removed.concat()]
        };
        let mut tables = Tables::default();
        for id in ["a", "b", "d", "e", "f"] {
            tables.create(task(id))?;
        }
        tables.create(Task { spec: None, ..task("internal") })?;
        assert_eq!(advance(&tables), ["abdef", ""]);
        assert_eq!(advance(&tables), ["", ""]);
        for id in ["a", "f", "internal"] {
            tables.delete::<Task>(id)?;
        }
        tables.create(task("c"))?;
        tables.update(Task { slot: 1, ..task("e") })?;
        assert_eq!(advance(&tables), ["ce", "af"]);
        Ok(())
    }
}
