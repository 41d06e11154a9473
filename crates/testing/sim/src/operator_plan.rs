//! The operator's plan: which machines should be managers.

use std::collections::BTreeSet;

use crate::random::Random;

/// The machine that creates the cluster.
pub(crate) const FIRST_MANAGER: u64 = 1;
/// The minimum number of managers.
const MANAGERS_MIN: usize = 3;
/// The maximum number of managers.
const MANAGERS_MAX: usize = 6;
/// The maximum number of machines that ever become managers.
const MACHINES_MAX: u64 = 8;

/// The operator's plan.
#[derive(Debug)]
pub(crate) struct Operator {
    pub(crate) nodes: Vec<String>,
    wanted: BTreeSet<u64>,
    last: u64,
    pub(crate) is_bootstrapped: bool,
}

impl Operator {
    pub(crate) fn new(nodes: Vec<String>, managers: u64) -> Self {
        Self { nodes, wanted: (1..=managers).collect(), last: managers, is_bootstrapped: false }
    }

    /// The machines that should be managers.
    pub(crate) fn wanted(&self) -> &BTreeSet<u64> {
        &self.wanted
    }

    /// Adds a manager: a new machine, or one that was demoted.
    pub(crate) fn grow(&mut self, random: &mut Random) {
        if self.wanted.len() >= MANAGERS_MAX {
            return;
        }
        let demoted: Vec<u64> = (1..=self.last).filter(|id| !self.wanted.contains(id)).collect();
        match random.pick(&demoted) {
            Some(id) if self.last >= MACHINES_MAX || random.chance(500) => {
                self.wanted.insert(id);
            }
            _ => {
                self.last += 1;
                self.wanted.insert(self.last);
            }
        }
    }

    /// Demotes a manager.
    pub(crate) fn shrink(&mut self, id: u64) {
        if self.wanted.len() > MANAGERS_MIN {
            self.wanted.remove(&id);
        }
    }
}
