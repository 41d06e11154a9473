//! A machine's disk and containers, which outlast what the managers know.

use std::collections::{BTreeMap, BTreeSet};

use swarm_slot_copies::node::{Change, Inventory, Mark, Order, Volume};

/// A machine, and the node that it is at present.
#[derive(Default)]
pub(super) struct Machine {
    pub(super) hostname: String,
    pub(super) node_id: String,
    pub(super) link: Link,
    pub(super) disk: BTreeMap<String, Stored>,
    /// The containers that run, by the IDs of their tasks.
    pub(super) containers: BTreeMap<String, Container>,
    /// After how many more changes of the disk the present step is interrupted.
    pub(super) changes_left: Option<usize>,
}

/// A machine's connection to the managers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Link {
    #[default]
    Connecting,
    Registered,
    Down,
}

/// A volume.
#[derive(Clone, Default)]
pub(super) struct Stored {
    pub(super) marks: Vec<Mark>,
    pub(super) writes: BTreeSet<u64>,
}

#[derive(Clone)]
pub(super) struct Container {
    pub(super) slot: String,
    pub(super) names: Vec<String>,
    /// Whether the invariant covers its writes.
    pub(super) is_protected: bool,
}

impl Machine {
    pub(super) fn new(index: usize) -> Self {
        Self { hostname: format!("m{index}"), ..Self::default() }
    }

    pub(super) fn volumes(&self) -> Vec<Volume> {
        self.disk
            .iter()
            .map(|(name, it)| Volume { name: name.clone(), marks: it.marks.clone() })
            .collect()
    }

    pub(super) fn inventory<'a>(&self, order: &'a Order) -> Inventory<'a> {
        Inventory { order, volumes: self.volumes() }
    }

    pub(super) fn users(&self, name: &String) -> impl Iterator<Item = &Container> {
        self.containers.values().filter(move |container| container.names.contains(name))
    }

    pub(super) fn apply(&mut self, changes: Vec<Change>) -> Result<(), String> {
        for change in changes {
            self.count_change()?;
            match change {
                Change::Rename(from, to) => {
                    if let Some(user) = self.users(&from).next() {
                        return Err(format!("in use by {}", user.slot));
                    }
                    let volume = self.disk.remove(&from).expect("the volume exists");
                    self.insert(to, volume);
                }
                Change::Mark(name, mark) => {
                    let marks = &mut self.disk.get_mut(&name).expect("the volume exists").marks;
                    marks.retain(|earlier| earlier.slot != mark.slot);
                    marks.push(mark);
                }
                Change::SetMarks(name, marks) => {
                    self.disk.get_mut(&name).expect("the volume exists").marks = marks;
                }
                Change::Remove(name) => drop(self.disk.remove(&name)),
            }
        }
        Ok(())
    }

    pub(super) fn insert(&mut self, name: String, volume: Stored) {
        assert!(!self.disk.contains_key(&name), "{name} exists");
        self.disk.insert(name, volume);
    }

    pub(super) fn count_change(&mut self) -> Result<(), String> {
        if let Some(left) = &mut self.changes_left {
            *left = left.checked_sub(1).ok_or("interrupted")?;
        }
        Ok(())
    }
}
