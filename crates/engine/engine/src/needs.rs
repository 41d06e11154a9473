//! What the node's live tasks need, so that no prune removes it.
//!
//! A running container protects its image and its volumes. A task needs them earlier, while it waits for its image or
//! for its predecessor, and it needs its stopped container until it has read the exit status. Only prunes and the
//! automatic cleanup of images look here: a user who names an object may remove it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;

/// An object that a task needs. It may not exist yet.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Need {
    /// A container, by its name.
    Container(String),
    /// An image, by its name or its ID.
    Image(String),
    /// A volume, by its name.
    Volume(String),
    /// The container of a task that has ended, by its name. Only its log is still of use, so a prune may remove it.
    History(String),
}

/// The needs of one task. They end when this is dropped.
#[derive(Debug)]
pub struct TaskNeeds {
    all: Needs,
    /// `None` once the task has ended.
    own: Mutex<Option<BTreeSet<Need>>>,
    /// What is left of them afterwards.
    history: Mutex<Vec<Need>>,
}

/// How many tasks have each need. Clones share the numbers.
#[derive(Debug, Clone, Default)]
pub(crate) struct Needs(Arc<Mutex<BTreeMap<Need, usize>>>);

impl TaskNeeds {
    /// Adds a need, unless the task has ended.
    pub fn add(&self, need: Need) {
        // Held until the count is right, so that `end` does not come in between.
        let mut own = self.own.lock();
        if own.as_mut().is_some_and(|own| own.insert(need.clone())) {
            self.all.add(need);
        }
    }

    /// Ends all needs of the task. Its container becomes [history](Need::History).
    pub fn end(&self) {
        let own = self.own.lock().take();
        for need in own.into_iter().flatten() {
            if let Need::Container(name) = &need {
                self.all.add(Need::History(name.clone()));
                self.history.lock().push(Need::History(name.clone()));
            }
            self.all.remove(need);
        }
    }
}

impl Drop for TaskNeeds {
    fn drop(&mut self) {
        let own = self.own.get_mut().take().into_iter().flatten();
        own.chain(self.history.get_mut().drain(..)).for_each(|need| self.all.remove(need));
    }
}

impl Needs {
    fn add(&self, need: Need) {
        *self.0.lock().entry(need).or_default() += 1;
    }

    fn remove(&self, need: Need) {
        let mut all = self.0.lock();
        if let Some(count) = all.remove(&need).filter(|count| *count > 1) {
            all.insert(need, count - 1);
        }
    }

    pub(crate) fn contains(&self, need: &Need) -> bool {
        self.0.lock().contains_key(need)
    }

    pub(crate) fn of_task(&self) -> TaskNeeds {
        TaskNeeds {
            all: self.clone(),
            own: Mutex::new(Some(BTreeSet::new())),
            history: Mutex::default(),
        }
    }

    pub(crate) fn images(&self) -> Vec<String> {
        let all = self.0.lock();
        let names = all.keys().filter_map(|need| match need {
            Need::Image(name) => Some(name.clone()),
            Need::Container(_) | Need::Volume(_) | Need::History(_) => None,
        });
        names.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_need_ends_with_its_last_task() {
        let all = Needs::default();
        let need = Need::Volume("data".to_owned());
        let old = all.of_task();
        let new = all.of_task();
        for task in [&old, &old, &new] {
            task.add(need.clone());
        }
        old.end();
        assert!(all.contains(&need));
        drop(new);
        old.add(need.clone());
        assert!(!all.contains(&need));
    }
}
