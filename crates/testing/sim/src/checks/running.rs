//! Checks the workers themselves: each task may run on only one of them, whatever the managers believe.

use std::collections::BTreeMap;

use crate::violation::{Violation, violation};

/// The worker on which each task was started.
#[derive(Debug, Default)]
pub(crate) struct Running {
    started: BTreeMap<String, u64>,
}

impl Running {
    /// A worker starts a task.
    pub(crate) fn start(&mut self, task: &str, worker: u64) -> Result<(), Violation> {
        let first = *self.started.entry(task.to_owned()).or_insert(worker);
        if first == worker {
            return Ok(());
        }
        Err(violation!(
            "a task runs on one node: task {task} starts on worker {worker} after {first}"
        ))
    }

    /// The number of tasks that were ever started.
    pub(crate) fn len(&self) -> usize {
        self.started.len()
    }
}
