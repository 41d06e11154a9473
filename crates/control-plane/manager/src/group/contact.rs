//! How long a member has been reachable.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// A member counts as unreachable after this much silence. Heartbeats are far more frequent.
const SILENCE_MAX: Duration = Duration::from_secs(2);

/// When a member was last reached, and since when without a long silence.
#[derive(Debug, Default)]
pub(super) struct Contact {
    times: Mutex<Option<(Instant, Instant)>>,
}

impl Contact {
    /// Records that the member has answered.
    pub(super) fn note(&self, now: Instant) {
        let mut times = self.times.lock();
        *times = Some(match *times {
            Some((since, last)) if now.duration_since(last) <= SILENCE_MAX => (since, now),
            _ => (now, now),
        });
    }

    /// Since when the member has been reachable. None if it isn't.
    pub(super) fn active_since(&self, now: Instant) -> Option<Instant> {
        let times = *self.times.lock();
        times
            .filter(|(_, last)| now.saturating_duration_since(*last) <= SILENCE_MAX)
            .map(|(since, _)| since)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
