//! The key of an object in its table.
//!
//! A search compares about fifteen identifiers, and each of them is elsewhere in memory. So a key carries the first bytes
//! of its identifier, which nearly always decide the comparison. Keys sort as their identifiers do.

use std::cmp::Ordering;
use std::sync::Arc;

use equivalent::{Comparable, Equivalent};

/// A table holds keys of `Arc<str>`, and is searched with keys of `&str`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key<Id = Arc<str>> {
    head: u64,
    id: Id,
}

impl<Id: AsRef<str>> Key<Id> {
    pub(crate) fn new(id: Id) -> Self {
        let mut head = [0; size_of::<u64>()];
        for (place, byte) in head.iter_mut().zip(id.as_ref().bytes()) {
            *place = byte;
        }
        Self { head: u64::from_be_bytes(head), id }
    }

    pub(crate) fn id(&self) -> &Id {
        &self.id
    }
}

impl Equivalent<Key> for Key<&str> {
    fn equivalent(&self, key: &Key) -> bool {
        self.compare(key).is_eq()
    }
}

impl Comparable<Key> for Key<&str> {
    #[inline]
    fn compare(&self, key: &Key) -> Ordering {
        self.head.cmp(&key.head).then_with(|| self.id.cmp(&key.id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_sort_as_their_identifiers() {
        let ids =
            ["", "a", "a\0", "ab", "abcdefgh", "abcdefgha", "abcdefghb", "abcdefgé", "b", "é"];
        let held = |id: &str| Key::new(Arc::<str>::from(id));
        for left in ids {
            for right in ids {
                assert_eq!(held(left).cmp(&held(right)), left.cmp(right));
                assert_eq!(Key::new(left).compare(&held(right)), left.cmp(right));
            }
        }
    }
}
