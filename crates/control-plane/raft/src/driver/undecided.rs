//! Finds out what becomes of the entries that a member had submitted when it lost leadership.

use swarm_store::Fate;

use crate::core::Member;
use crate::log::Position;

/// The submissions of earlier leaderships whose fate has not been reported yet.
#[derive(Default)]
pub(super) struct Undecided {
    appended: Vec<Appended>,
    /// The tickets of submissions that never got into the log.
    dropped: Vec<u64>,
}

struct Appended {
    ticket: u64,
    position: Position,
    /// The tick from which its fate counts as unknown.
    deadline: u64,
}

impl Undecided {
    /// Adds a submission that the next leader may still commit.
    pub(super) fn add(&mut self, ticket: u64, position: Position, deadline: u64) {
        self.appended.push(Appended { ticket, position, deadline });
    }

    /// Adds a submission that was never appended.
    pub(super) fn add_dropped(&mut self, ticket: u64) {
        self.dropped.push(ticket);
    }

    /// Removes the submissions whose fate is known or overdue, and returns their tickets.
    pub(super) fn settle(&mut self, member: &Member, tick: u64) -> Vec<(u64, Fate)> {
        let mut fates: Vec<_> =
            self.dropped.drain(..).map(|ticket| (ticket, Fate::Dropped)).collect();
        self.appended.retain(|entry| {
            let fate =
                fate(entry.position, member.committed_index(), |index| member.term_at(index));
            let is_settled = fate != Fate::Unknown || tick >= entry.deadline;
            if is_settled {
                fates.push((entry.ticket, fate));
            }
            !is_settled
        });
        fates
    }
}

/// The fate of an entry according to a log that is committed up to the index `committed`.
fn fate(entry: Position, committed: u64, term_at: impl Fn(u64) -> Option<u64>) -> Fate {
    if entry.index > committed {
        // Terms never decrease along a log.
        let is_superseded = term_at(committed).is_some_and(|term| term > entry.term);
        return if is_superseded { Fate::Dropped } else { Fate::Unknown };
    }
    match term_at(entry.index) {
        Some(term) if term == entry.term => Fate::Committed,
        Some(_) => Fate::Dropped,
        None => Fate::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_committed_entries_decide_a_fate() {
        let entry = Position { index: 2, term: 5 };
        for (terms, committed, expect) in [
            ([Some(5), Some(5), Some(6)], 1, Fate::Unknown),
            ([Some(5), Some(5), Some(6)], 2, Fate::Committed),
            ([Some(5), Some(5), Some(6)], 3, Fate::Committed),
            // Another member may still have the entry, and become the leader.
            ([Some(5), Some(6), Some(6)], 1, Fate::Unknown),
            ([Some(5), Some(6), Some(6)], 2, Fate::Dropped),
            ([Some(6), None, None], 1, Fate::Dropped),
            // A snapshot does not show which entries it covers.
            ([None, None, Some(6)], 3, Fate::Unknown),
        ] {
            let found = fate(entry, committed, |index| terms[index as usize - 1]);
            assert_eq!(found, expect, "{terms:?} up to {committed}");
        }
    }
}
