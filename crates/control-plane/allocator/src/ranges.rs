//! A set of numbers, stored as ranges, so that a large subnet takes no more memory than a small one.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// Disjoint ranges, as first and last number.
#[derive(Debug, Clone, Default)]
pub(crate) struct Ranges(BTreeMap<u32, u32>);

impl Ranges {
    pub(crate) fn contains(&self, number: u32) -> bool {
        self.around(number).is_some()
    }

    /// The numbers from `start` on, in order.
    pub(crate) fn starting_at(&self, start: u32) -> impl Iterator<Item = u32> {
        let first = self.around(start).map_or(start, |(first, _)| first);
        self.0.range(first..).flat_map(move |(first, last)| start.max(*first)..=*last)
    }

    /// Adds numbers, none of which may be in the set.
    pub(crate) fn insert(&mut self, range: RangeInclusive<u32>) {
        if range.is_empty() {
            return;
        }
        let (first, last) = range.into_inner();
        let before = first.checked_sub(1).and_then(|number| self.around(number));
        let after = last.checked_add(1).and_then(|number| self.0.remove(&number));
        self.0.insert(before.map_or(first, |(first, _)| first), after.unwrap_or(last));
    }

    pub(crate) fn remove(&mut self, number: u32) {
        let Some((first, last)) = self.around(number) else { return };
        if first < number {
            self.0.insert(first, number - 1);
        } else {
            self.0.remove(&first);
        }
        if number < last {
            self.0.insert(number + 1, last);
        }
    }

    fn around(&self, number: u32) -> Option<(u32, u32)> {
        let (first, last) = self.0.range(..=number).next_back()?;
        (number <= *last).then_some((*first, *last))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn splits_and_merges() {
        let mut set = Ranges::default();
        set.insert(1..=5);
        set.insert(u32::MAX..=u32::MAX);
        [1, 3, 9].into_iter().for_each(|number| set.remove(number));
        assert_eq!(set.starting_at(0).collect::<Vec<_>>(), [2, 4, 5, u32::MAX]);
        assert_eq!(set.starting_at(5).collect::<Vec<_>>(), [5, u32::MAX]);
        set.insert(3..=3);
        assert_eq!(set.0.into_iter().collect::<Vec<_>>(), [(2, 5), (u32::MAX, u32::MAX)]);
    }
}
