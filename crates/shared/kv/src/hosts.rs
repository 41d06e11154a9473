//! Selects which of a store's hosts to ask: the one that responded last, or the next one if it fails.

use std::sync::atomic::{AtomicUsize, Ordering};

/// The hosts of a store, and which one is next.
#[derive(Debug)]
pub(super) struct Hosts<T> {
    all: Vec<T>,
    next: AtomicUsize,
}

/// A host that is being asked. Unless [`Asked::answers`] is called, the next request goes to the next host.
#[derive(Debug)]
pub(super) struct Asked<'h, T> {
    hosts: &'h Hosts<T>,
    number: usize,
}

impl<T> Hosts<T> {
    /// Needs at least one host.
    pub(super) fn new(all: Vec<T>) -> Self {
        Self { all, next: AtomicUsize::new(0) }
    }

    /// The host for the next request.
    pub(super) fn ask(&self) -> Asked<'_, T> {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        Asked { hosts: self, number }
    }

    /// The number of hosts.
    pub(super) fn len(&self) -> usize {
        self.all.len()
    }
}

impl<T> Asked<'_, T> {
    /// Records that the host responded, so that it gets the next request, too.
    pub(super) fn answers(&self) {
        self.hosts.next.store(self.number, Ordering::Relaxed);
    }
}

impl<T> std::ops::Deref for Asked<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.hosts.all[self.number % self.hosts.all.len()]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whoever_answers_is_asked_again() {
        let hosts = Hosts::new(vec!["a", "b", "c"]);
        let asked = [false, true, true, false, false, false, true].map(|answers| {
            let asked = hosts.ask();
            if answers {
                asked.answers();
            }
            *asked
        });
        assert_eq!(asked, ["a", "b", "b", "b", "c", "a", "b"]);
    }
}
