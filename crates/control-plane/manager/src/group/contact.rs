//! How long a member has been reachable, how far away it is, what kind of manager it is, and which heartbeats it has
//! answered.

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use swarm_raft::{Delays, Patience};

use super::disk::DiskState;
use super::heartbeats::HeartbeatWindow;

/// A local member counts as unreachable after this much silence. Heartbeats are far more frequent.
const SILENCE_MAX: Duration = Duration::from_secs(2);
/// The pause between two measurements of the round trip, so that a single hiccup spoils only one.
const MEASUREMENT_PAUSE: Duration = Duration::from_millis(200);
/// A probe measures the round trip if nothing else has for this long. The receipts of an idle group are more frequent.
const UNMEASURED_MAX: Duration = Duration::from_millis(1200);
/// A probe checks a connection that has had no receipt for this long.
const UNCHECKED_MAX: Duration = Duration::from_secs(5);

/// When a member was last reached, and since when without a long silence.
#[derive(Debug, Default)]
pub(super) struct Contact {
    times: Mutex<Option<(Instant, Instant)>>,
    kind: Mutex<Kind>,
    round_trips: Mutex<RoundTrips>,
    disk: Mutex<DiskState>,
    pub(super) heartbeats: Mutex<HeartbeatWindow>,
}

#[derive(Debug, Default)]
struct RoundTrips {
    delays: Delays,
    measured_at: Option<Instant>,
}

/// What the last message to a member has shown.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Kind {
    /// One of our managers, or a member that was not asked yet.
    #[default]
    Ours,
    /// A member that did not answer, and is not known to be a stock manager.
    Silent,
    /// A stock manager, whether it answers or not.
    Stock,
}

/// Whether most of these members are ours, and answer.
pub(super) fn are_ours_a_majority(members: impl Iterator<Item = Kind>) -> bool {
    members.map(|kind| if kind == Kind::Ours { 1 } else { -1 }).sum::<i32>() > 0
}

impl Contact {
    /// Records that the member has answered.
    pub(super) fn note(&self, now: Instant) {
        let silence_max = self.patience().limit(SILENCE_MAX);
        let mut times = self.times.lock();
        *times = Some(match *times {
            Some((since, last)) if now.duration_since(last) <= silence_max => (since, now),
            _ => (now, now),
        });
    }

    /// Records the receipt for a small request.
    pub(super) fn note_round_trip(&self, sent_at: Instant, now: Instant) {
        let mut round_trips = self.round_trips.lock();
        if round_trips.measured_at.is_none_or(|last| sent_at >= last + MEASUREMENT_PAUSE) {
            round_trips.measured_at = Some(now);
            round_trips.delays.note(now.saturating_duration_since(sent_at));
        }
    }

    /// Whether a connection that last asked for a receipt at `checked_at` should send a probe.
    pub(super) fn needs_probe(&self, checked_at: Option<Instant>, now: Instant) -> bool {
        let has_passed =
            |since: Option<Instant>, time| since.is_none_or(|since| now >= since + time);
        has_passed(checked_at, UNCHECKED_MAX)
            || has_passed(self.round_trips.lock().measured_at, UNMEASURED_MAX)
    }

    /// The usual round trip. Zero until it is measured.
    pub(super) fn round_trip(&self) -> Duration {
        self.round_trips.lock().delays.usual()
    }

    /// The median round trip, which rare losses don't affect.
    pub(super) fn median_round_trip(&self) -> Duration {
        self.round_trips.lock().delays.median()
    }

    /// What the member last said of its disk.
    pub(super) fn disk(&self) -> DiskState {
        *self.disk.lock()
    }

    pub(super) fn set_disk(&self, disk: DiskState) {
        *self.disk.lock() = disk;
    }

    /// How much longer than for a local member the time limits are.
    pub(super) fn patience(&self) -> Patience {
        Patience::of(self.round_trip())
    }

    pub(super) fn kind(&self) -> Kind {
        *self.kind.lock()
    }

    pub(super) fn set_kind(&self, kind: Kind) {
        *self.kind.lock() = kind;
    }

    /// Records whether the member is a stock manager, which says nothing of whether it takes messages.
    pub(super) fn set_stock(&self, is_stock: bool) {
        let mut kind = self.kind.lock();
        if is_stock {
            *kind = Kind::Stock;
        } else if *kind == Kind::Stock {
            *kind = Kind::Ours;
        }
    }

    /// Records that a message was lost.
    pub(super) fn note_failure(&self) {
        self.set_disk(DiskState::default());
        let mut kind = self.kind.lock();
        if *kind == Kind::Ours {
            *kind = Kind::Silent;
        }
    }

    /// Since when the member has been reachable. None if it isn't, or if it is of no use because its disk is stuck.
    pub(super) fn active_since(&self, now: Instant) -> Option<Instant> {
        let times = self.times.lock().filter(|_| !self.disk().is_stuck);
        times
            .filter(|(_, last)| {
                now.saturating_duration_since(*last) <= self.patience().limit(SILENCE_MAX)
            })
            .map(|(since, _)| since)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stock_and_silent_members_count_against_our_majority() {
        use Kind::{Ours, Silent, Stock};
        for (members, expect) in [
            (&[Stock, Ours][..], false),
            (&[Stock, Ours, Stock], false),
            (&[Stock, Ours, Silent], false),
            (&[Stock, Ours, Ours, Stock], false),
            (&[Stock, Ours, Ours], true),
        ] {
            assert_eq!(are_ours_a_majority(members.iter().copied()), expect, "{members:?}");
        }
    }

    #[test]
    fn a_pause_of_the_member_does_not_make_it_distant() {
        let contact = Contact::default();
        let start = Instant::now();
        let heartbeat = |number: u32| start + Duration::from_millis(50) * number;
        for number in 0..200 {
            let answered = if (100..160).contains(&number) { 160 } else { number };
            contact.note_round_trip(heartbeat(number), heartbeat(answered));
            assert_eq!(contact.round_trip(), Duration::ZERO);
        }
    }

    #[test]
    fn a_probe_is_sent_only_to_measure_or_to_check_an_unused_connection() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        for (measured, checked, expect) in
            [(9, Some(6), false), (8, Some(9), true), (9, Some(5), true), (9, None, true)]
        {
            let contact = Contact::default();
            contact.note_round_trip(at(measured), at(measured));
            assert_eq!(contact.needs_probe(checked.map(at), at(10)), expect);
        }
    }

    #[test]
    fn a_member_with_a_stuck_disk_counts_as_unreachable() {
        let contact = Contact::default();
        let now = Instant::now();
        contact.note(now);
        for (is_stuck, expect) in [(true, None), (false, Some(now))] {
            contact.set_disk(DiskState { is_stuck, ..DiskState::default() });
            assert_eq!(contact.active_since(now), expect);
        }
    }

    #[test]
    fn silence_makes_a_member_unreachable_until_it_answers() {
        let contact = Contact::default();
        let start = Instant::now();
        assert_eq!(contact.active_since(start), None);
        contact.note(start);
        let later = start + SILENCE_MAX;
        contact.note(later);
        assert_eq!(contact.active_since(later), Some(start));
        let silent = later + SILENCE_MAX + Duration::from_millis(1);
        assert_eq!(contact.active_since(silent), None);
        contact.note(silent);
        assert_eq!(contact.active_since(silent), Some(silent));
    }
}
