//! Engines in the order of a strategy. They are sorted on demand, because usually only the first one is needed.

use std::cmp::{Ordering, Reverse};
use std::collections::BinaryHeap;

/// Sort key of an engine: the strategy's figures, lowest first, then the name.
pub(super) type Key<'n> = (i64, i64, &'n str);

/// The remaining engines, best first.
#[derive(Debug)]
pub(crate) struct Ranking<'n, T>(BinaryHeap<Reverse<Ranked<'n, T>>>);

#[derive(Debug)]
struct Ranked<'n, T> {
    key: Key<'n>,
    node: &'n T,
}

impl<T> PartialEq for Ranked<'_, T> {
    fn eq(&self, other: &Self) -> bool {
        self.key == other.key
    }
}

impl<T> Eq for Ranked<'_, T> {}

impl<T> PartialOrd for Ranked<'_, T> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<T> Ord for Ranked<'_, T> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.key.cmp(&other.key)
    }
}

impl<'n, T> Ranking<'n, T> {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl<'n, T> FromIterator<(Key<'n>, &'n T)> for Ranking<'n, T> {
    fn from_iter<I: IntoIterator<Item = (Key<'n>, &'n T)>>(nodes: I) -> Self {
        Self(nodes.into_iter().map(|(key, node)| Reverse(Ranked { key, node })).collect())
    }
}

impl<'n, T> Iterator for Ranking<'n, T> {
    type Item = &'n T;

    fn next(&mut self) -> Option<&'n T> {
        self.0.pop().map(|Reverse(ranked)| ranked.node)
    }
}
