//! The free slot numbers of a replicated service, in ascending order. They are generated on demand and never stored,
//! because a service may ask for more replicas than fit into memory.

/// The lowest slot numbers, from 1, that are not taken.
#[derive(Debug, Default)]
pub(crate) struct FreeSlots {
    /// In ascending order.
    taken: Vec<u64>,
    /// Numbers that come before the lowest ones, in descending order. They count as taken.
    preferred: Vec<u64>,
    next: u64,
    left: u64,
}

impl FreeSlots {
    /// The next `count` numbers that are not in `taken`, which must be ascending.
    pub(crate) fn new(taken: Vec<u64>, count: u64) -> Self {
        Self { taken, preferred: Vec::new(), next: 1, left: count }
    }

    /// Begins with those of these ascending numbers that are not taken.
    pub(crate) fn preferring(mut self, numbers: &[u64]) -> Self {
        let free = numbers.iter().filter(|number| self.taken.binary_search(number).is_err());
        self.preferred =
            free.take(usize::try_from(self.left).unwrap_or(usize::MAX)).copied().collect();
        self.preferred.reverse();
        self.left -= self.preferred.len() as u64;
        self.taken.extend(&self.preferred);
        self.taken.sort_unstable();
        self
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.left == 0 && self.preferred.is_empty()
    }

    /// Whether the iterator will still return this number, which must not be taken.
    pub(crate) fn will_yield(&self, number: u64) -> bool {
        let rank =
            |number: u64| number - self.taken.partition_point(|taken| *taken < number) as u64;
        self.preferred.contains(&number)
            || (number >= self.next && rank(number) < rank(self.next) + self.left)
    }
}

impl Iterator for FreeSlots {
    type Item = u64;

    fn next(&mut self) -> Option<u64> {
        if let Some(number) = self.preferred.pop() {
            return Some(number);
        }
        self.left = self.left.checked_sub(1)?;
        while self.taken.binary_search(&self.next).is_ok() {
            self.next += 1;
        }
        self.next += 1;
        Some(self.next - 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn taken_numbers_are_skipped() {
        for (taken, count, expect) in [
            (&[][..], 3, &[1, 2, 3][..]),
            (&[1, 2, 3], 2, &[4, 5]),
            (&[2, 3, 7], 5, &[1, 4, 5, 6, 8]),
            (&[5], 0, &[]),
        ] {
            let free_slots = || FreeSlots::new(taken.to_vec(), count);
            assert_eq!(free_slots().collect::<Vec<_>>(), expect);
            for number in (1..10).filter(|number| !taken.contains(number)) {
                assert_eq!(
                    free_slots().will_yield(number),
                    expect.contains(&number),
                    "{taken:?} {number}"
                );
            }
        }
    }

    #[test]
    fn huge_counts_need_no_memory() {
        let mut free_slots = FreeSlots::new(vec![2], u64::MAX / 2);
        assert_eq!(free_slots.by_ref().take(3).collect::<Vec<_>>(), [1, 3, 4]);
        assert!(
            free_slots.will_yield(1_000_000_000_000)
                && !free_slots.will_yield(1)
                && !free_slots.is_empty()
        );
    }
}
