//! A pool of numbers that are given in turn: addresses, ports or the numbers of nodes.
//!
//! ```text
//! free ──take──► planned ──hold──► held ──release──► released ──recycle──► free
//! ```

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use crate::ranges::Ranges;

/// Which numbers are free, and whose turn it is.
#[derive(Debug, Default)]
pub(crate) struct Pool {
    usable: Ranges,
    free: Ranges,
    /// How many objects hold a number; zero while its write is only planned. Stored data may hold a number twice, or one
    /// that is not usable.
    holders: BTreeMap<u32, u32>,
    /// Where the search for a free number begins.
    pub(crate) next: u32,
}

impl Pool {
    pub(crate) fn new(usable: Ranges) -> Self {
        Self { free: usable.clone(), usable, ..Self::default() }
    }

    pub(crate) fn of_range(range: RangeInclusive<u32>) -> Self {
        let mut usable = Ranges::default();
        usable.insert(range);
        Self::new(usable)
    }

    /// The free numbers, in the order in which they are given. Those before `next` are included if the turn `wraps`.
    pub(crate) fn free(&self, wraps: bool) -> impl Iterator<Item = u32> {
        let earlier = self.free.starting_at(0).take_while(move |it| wraps && *it < self.next);
        self.free.starting_at(self.next).chain(earlier)
    }

    /// Plans to give the next free number.
    pub(crate) fn take(&mut self) -> Option<u32> {
        let number = self.free(true).next()?;
        self.next = number.wrapping_add(1);
        self.take_exactly(number);
        Some(number)
    }

    /// Plans to give this number.
    pub(crate) fn take_exactly(&mut self, number: u32) {
        self.free.remove(number);
        self.holders.entry(number).or_default();
    }

    /// Whether the number is held or planned.
    pub(crate) fn is_taken(&self, number: u32) -> bool {
        self.holders.contains_key(&number)
    }

    /// The numbers that stored objects hold.
    pub(crate) fn held(&self) -> impl Iterator<Item = u32> {
        self.holders.iter().filter(|(_, count)| **count > 0).map(|(number, _)| *number)
    }

    /// Records that a stored object holds the number.
    pub(crate) fn hold(&mut self, number: u32) {
        self.free.remove(number);
        *self.holders.entry(number).or_default() += 1;
    }

    /// Records that an object no longer holds the number. Returns whether it was the last holder.
    pub(crate) fn release(&mut self, number: u32) -> bool {
        let Some(count) = self.holders.get_mut(&number) else { return false };
        *count = count.saturating_sub(1);
        *count == 0 && self.holders.remove(&number).is_some()
    }

    /// Keeps a number from being given until it is recycled.
    pub(crate) fn withhold(&mut self, number: u32) {
        self.free.remove(number);
    }

    /// Makes a released number free, unless it was taken since.
    pub(crate) fn recycle(&mut self, number: u32) {
        if self.usable.contains(number) && !self.is_taken(number) && !self.free.contains(number) {
            self.free.insert(number..=number);
        }
    }
}
