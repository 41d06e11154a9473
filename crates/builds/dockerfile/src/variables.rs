//! A list of `NAME=VALUE` that keeps its order.

use std::collections::BTreeMap;

use crate::budget::ENTRY_BYTES;

/// Variables, in the order of their first definition.
#[derive(Debug, Clone, Default)]
pub(crate) struct Variables {
    entries: Vec<String>,
    positions: BTreeMap<String, usize>,
}

impl Variables {
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.positions.get(name).map(|at| self.entries[*at].get(name.len() + 1..).unwrap_or(""))
    }

    pub(crate) fn set(&mut self, name: &str, value: &str) {
        self.add(format!("{name}={value}"));
    }

    /// Adds or replaces an entry. One without `=` counts as empty.
    pub(crate) fn add(&mut self, entry: String) {
        let name = entry.split('=').next().unwrap_or_default();
        match self.positions.get(name) {
            Some(at) => self.entries[*at] = entry,
            None => {
                self.positions.insert(name.to_owned(), self.entries.len());
                self.entries.push(entry);
            }
        }
    }

    pub(crate) fn entries(&self) -> &[String] {
        &self.entries
    }

    /// What a copy costs.
    pub(crate) fn bytes(&self) -> usize {
        self.entries.iter().map(|entry| entry.len() + ENTRY_BYTES).sum()
    }
}

impl Extend<String> for Variables {
    fn extend<T: IntoIterator<Item = String>>(&mut self, entries: T) {
        entries.into_iter().for_each(|entry| self.add(entry));
    }
}
