//! Splits changes into a sequence of assignment messages of limited size.
//!
//! The first message of a stream is COMPLETE: an agent stops and removes every task that is not in it. So it contains
//! all tasks that the agent may have started (beyond ASSIGNED) and the secrets and configs of those that do not run yet,
//! whatever their size, all volumes, and as many other changes as fit. The rest follows in INCREMENTAL messages. Mirrors
//! the sequence of SwarmKit's `Dispatcher.Assignments`, which does not split.

use std::collections::BTreeSet;

use prost::Message as _;
use swarm_proto::v1::assignment::Item;
use swarm_proto::v1::assignments_message::Type;
use swarm_proto::v1::{AssignmentChange, AssignmentsMessage, TaskState};

use crate::assignments::{Dependency, collect_dependencies};
use crate::config::{CHANGES_PER_MESSAGE_MAX, MESSAGE_BYTES_MAX};

/// Numbers the messages of one stream and splits changes into them.
#[derive(Debug)]
pub struct Sequence {
    last: u64,
    bytes_max: usize,
}

impl Default for Sequence {
    fn default() -> Self {
        Self { last: 0, bytes_max: MESSAGE_BYTES_MAX }
    }
}

impl Sequence {
    /// The messages that carry these changes. The first call always returns a COMPLETE message first. Later calls
    /// return nothing if there are no changes.
    pub fn split(&mut self, changes: Vec<AssignmentChange>) -> Vec<AssignmentsMessage> {
        let mut messages = Vec::new();
        let mut rest = changes;
        if self.last == 0 {
            let (complete, incremental) = self.split_complete(rest);
            messages.push(self.message(Type::Complete, complete));
            rest = incremental;
        }
        let mut batch = Vec::new();
        let mut bytes = 0;
        for change in rest {
            let size = size(&change);
            let is_full = batch.len() >= CHANGES_PER_MESSAGE_MAX || bytes + size > self.bytes_max;
            if is_full && !batch.is_empty() {
                messages.push(self.message(Type::Incremental, std::mem::take(&mut batch)));
                bytes = 0;
            }
            bytes += size;
            batch.push(change);
        }
        if !batch.is_empty() {
            messages.push(self.message(Type::Incremental, batch));
        }
        messages
    }

    /// Splits off what must be in the COMPLETE message, and what else fits in it. Both parts keep their order.
    fn split_complete(
        &self,
        changes: Vec<AssignmentChange>,
    ) -> (Vec<AssignmentChange>, Vec<AssignmentChange>) {
        let needed = needed_to_start(&changes);
        let is_required = |change: &AssignmentChange| match item(change) {
            Some(Item::Task(task)) => task.state() > TaskState::Assigned,
            Some(Item::Secret(secret)) => needed.contains(&Dependency::Secret(secret.id.clone())),
            Some(Item::Config(config)) => needed.contains(&Dependency::Config(config.id.clone())),
            Some(Item::Volume(_)) => true,
            None => false,
        };
        let mut bytes: usize = changes.iter().filter(|change| is_required(change)).map(size).sum();
        let mut is_full = false;
        changes.into_iter().partition(|change| {
            if is_required(change) {
                return true;
            }
            // Once a change is left out, so are all later ones: a task must not precede its secrets.
            is_full |= bytes + size(change) > self.bytes_max;
            if !is_full {
                bytes += size(change);
            }
            !is_full
        })
    }

    fn message(&mut self, kind: Type, changes: Vec<AssignmentChange>) -> AssignmentsMessage {
        let applies_to = if self.last == 0 { String::new() } else { self.last.to_string() };
        self.last += 1;
        AssignmentsMessage {
            r#type: kind as i32,
            applies_to,
            results_in: self.last.to_string(),
            changes,
        }
    }
}

/// The size of a change within a message, including its tag and length.
fn size(change: &AssignmentChange) -> usize {
    change.encoded_len() + 6
}

/// The dependencies of tasks that the agent has accepted, and may start at any moment.
fn needed_to_start(changes: &[AssignmentChange]) -> BTreeSet<Dependency> {
    let starting = TaskState::Accepted..TaskState::Running;
    let mut needed = BTreeSet::new();
    for change in changes {
        if let Some(Item::Task(task)) = item(change)
            && starting.contains(&task.state())
        {
            collect_dependencies(task, &mut needed);
        }
    }
    needed
}

fn item(change: &AssignmentChange) -> Option<&Item> {
    change.assignment.as_ref()?.item.as_ref()
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::{
        Assignment, ResourceReference, ResourceType, Secret, SecretSpec, Task, TaskSpec, TaskStatus,
    };

    use super::*;

    fn change(item: Item) -> AssignmentChange {
        AssignmentChange { assignment: Some(Assignment { item: Some(item) }), action: 0 }
    }

    fn task(id: &str, state: TaskState) -> AssignmentChange {
        let status = Some(TaskStatus { state: state as i32, ..TaskStatus::default() });
        change(Item::Task(Task { id: id.to_owned(), status, ..Task::default() }))
    }

    fn secret(id: &str, bytes: usize) -> AssignmentChange {
        let spec = Some(SecretSpec { data: vec![0; bytes], ..SecretSpec::default() });
        change(Item::Secret(Secret { id: id.to_owned(), spec, ..Secret::default() }))
    }

    /// `C ""->1 s1 t1` for each message.
    fn trace(messages: &[AssignmentsMessage]) -> Vec<String> {
        let id = |change: &AssignmentChange| match change.assignment.clone().and_then(|a| a.item) {
            Some(Item::Task(task)) => task.id,
            Some(Item::Secret(secret)) => secret.id,
            _ => "?".to_owned(),
        };
        let line = |message: &AssignmentsMessage| {
            let kind = if message.r#type == Type::Complete as i32 { "C" } else { "I" };
            let ids: Vec<String> = message.changes.iter().map(id).collect();
            format!("{kind} {:?}->{} {}", message.applies_to, message.results_in, ids.join(" "))
        };
        messages.iter().map(line).collect()
    }

    #[test]
    fn splits_by_size_and_keeps_started_tasks_in_the_complete_message() {
        let mut sequence = Sequence { bytes_max: 1000, ..Sequence::default() };
        let changes = vec![
            secret("s1", 700),
            secret("s2", 700),
            task("new", TaskState::Assigned),
            task("old", TaskState::Running),
        ];
        let messages = sequence.split(changes);
        assert_eq!(trace(&messages), ["C \"\"->1 s1 old", "I \"1\"->2 s2 new"]);
        assert!(messages.iter().all(|message| message.encoded_len() <= 1000));
        assert_eq!(trace(&sequence.split(vec![])), Vec::<String>::new());
        let messages = sequence.split(vec![secret("s3", 900), secret("s4", 900)]);
        assert_eq!(trace(&messages), ["I \"2\"->3 s3", "I \"3\"->4 s4"]);
    }

    #[test]
    fn a_task_that_is_about_to_start_comes_with_its_secrets() {
        let reference = ResourceReference {
            resource_id: "s2".into(),
            resource_type: ResourceType::Secret as i32,
        };
        let spec = TaskSpec { resource_references: vec![reference], ..TaskSpec::default() };
        let status = Some(TaskStatus { state: TaskState::Ready.into(), ..TaskStatus::default() });
        let ready = Task { id: "ready".into(), status, spec: Some(spec.into()), ..Task::default() };
        let changes = vec![secret("s1", 700), secret("s2", 700), change(Item::Task(ready))];
        let messages = Sequence { bytes_max: 1000, ..Sequence::default() }.split(changes);
        assert_eq!(trace(&messages), ["C \"\"->1 s2 ready", "I \"1\"->2 s1"]);
    }

    #[test]
    fn an_empty_node_gets_an_empty_complete_message() {
        assert_eq!(trace(&Sequence::default().split(vec![])), ["C \"\"->1 "]);
    }

    #[test]
    fn splits_by_count() {
        let mut sequence = Sequence::default();
        sequence.split(vec![]);
        let changes = (0..250).map(|i| task(&format!("t{i}"), TaskState::Assigned)).collect();
        let counts: Vec<usize> =
            sequence.split(changes).iter().map(|message| message.changes.len()).collect();
        assert_eq!(counts, [100, 100, 50]);
    }
}
