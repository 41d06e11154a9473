//! Decides whether engines are lost or the manager's own link is down. Pure.
//!
//! A manager that loses most of its engines at once, or all engines on other machines, must suspect its own link first.
//! A peer on another machine, its store or a replica, can clear it of suspicion. Otherwise the manager waits.
//!
//! The link can't explain the loss of an engine on the manager's own machine, or of one whose machine refuses the
//! connection. Such an engine says as much about the link as if it answered.

use std::time::{Duration, Instant};

/// How long to wait before rescheduling containers of engines that may only be unreachable from the manager.
const DOUBT: Duration = Duration::from_secs(60);
/// Engines come back one after the other: this is how long to wait for the last one.
const RETURN_TIME: Duration = Duration::from_secs(5);
/// Engines that fail together are detected one after the other, within this time.
const TOGETHER: Duration = Duration::from_secs(2);

/// The state of an engine that matters here.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Sight {
    Answers {
        /// The engine is on the manager's own machine, so its answer proves nothing about the link.
        is_beside: bool,
    },
    /// The engine failed to answer, and may be lost soon.
    Misses,
    /// The engine is lost, but its machine can be reached.
    Down { since: Instant, is_beside: bool },
    /// The engine is lost, or the path to it.
    Lost { since: Instant },
}

/// The state of the manager's link.
#[derive(Debug, Default)]
pub(super) struct Link {
    /// Nothing is rescheduled before this time.
    calm_until: Option<Instant>,
    /// Since when a peer has answered every check while the link is in doubt.
    peer_since: Option<Instant>,
    /// No engine answers, so containers have nowhere to go.
    is_alone: bool,
}

/// Whether a failure of the manager's link may explain the state of the engines.
pub(super) fn is_doubtful(now: Instant, sights: &[Sight]) -> bool {
    let count = |is_such: fn(&Sight) -> bool| sights.iter().filter(|sight| is_such(sight)).count();
    let answers = count(|sight| matches!(sight, Sight::Answers { .. }));
    let misses = count(|sight| matches!(sight, Sight::Misses));
    let down = count(|sight| matches!(sight, Sight::Down { .. }));
    let elsewhere = count(|sight| {
        matches!(sight, Sight::Answers { is_beside: false } | Sight::Down { is_beside: false, .. })
    });
    if answers + misses == 0 {
        return true;
    }
    let is_recent = |sight: &&Sight| match sight {
        Sight::Lost { since } => now.saturating_duration_since(*since) < DOUBT,
        _ => false,
    };
    let lost = sights.iter().filter(is_recent).count();
    lost > 0 && (lost + misses > answers + down || elsewhere == 0)
}

impl Link {
    /// Takes in the state of the engines, and whether a peer answers from another machine.
    pub(super) fn look(&mut self, now: Instant, sights: &[Sight], peer_answers: bool) {
        self.is_alone =
            sights.iter().all(|sight| matches!(sight, Sight::Lost { .. } | Sight::Down { .. }));
        if !is_doubtful(now, sights) {
            self.peer_since = None;
            return;
        }
        // If no engine answers at all, the path to the engines is down, whatever a peer says.
        let is_cleared = peer_answers && !self.is_alone;
        self.peer_since = self.peer_since.filter(|_| is_cleared);
        let since = if is_cleared {
            // The peer may have come back before the engines.
            *self.peer_since.get_or_insert(now)
        } else {
            now
        };
        self.calm_until = self.calm_until.max(Some(since + RETURN_TIME));
    }

    /// Whether the containers of an engine may be rescheduled.
    pub(super) fn allows(&self, now: Instant, sight: Sight) -> bool {
        let has_lasted = |since| now.saturating_duration_since(since) >= TOGETHER;
        match sight {
            Sight::Answers { .. } | Sight::Misses => false,
            Sight::Down { since, .. } => has_lasted(since) && !self.is_alone,
            Sight::Lost { since } => {
                has_lasted(since) && self.calm_until.is_none_or(|until| until <= now)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates the script second by second. Each word is an engine: `a` answers, `b` answers from the manager's
    /// machine, `m` failed to answer, and a number means lost since that second; after `r` it refuses connections,
    /// and after `b` it is on the manager's machine. Returns the seconds at which
    /// permission to reschedule the last engine's containers changes.
    fn allowed(script: &[(u64, &str, bool)], end: u64) -> Vec<u64> {
        let begin = Instant::now();
        let mut link = Link::default();
        let mut changes = Vec::new();
        let at = |second: u64| begin + Duration::from_secs(second);
        let mut was_allowed = false;
        for second in 0..end {
            let (_, engines, store) =
                script.iter().rfind(|(from, ..)| *from <= second).expect("a state");
            let time = |text: &str| at(text.parse().expect("a time"));
            let sight = |word: &str| match word.split_at(1) {
                ("a", "") => Sight::Answers { is_beside: false },
                ("b", "") => Sight::Answers { is_beside: true },
                ("m", "") => Sight::Misses,
                ("r", since) => Sight::Down { since: time(since), is_beside: false },
                ("b", since) => Sight::Down { since: time(since), is_beside: true },
                _ => Sight::Lost { since: time(word) },
            };
            let sights: Vec<Sight> = engines.split(' ').map(sight).collect();
            link.look(at(second), &sights, *store);
            let is_allowed = link.allows(at(second), *sights.last().expect("an engine"));
            if is_allowed != was_allowed {
                changes.push(second);
            }
            was_allowed = is_allowed;
        }
        changes
    }

    #[test]
    fn most_engines_are_not_lost_at_once() {
        for (script, expect) in [
            // One of several engines is lost, or one of two.
            (&[(0, "a a a", false), (10, "a a 10", false)][..], &[12][..]),
            (&[(0, "a a", false), (10, "a 10", false)], &[12]),
            // Most engines are lost, and detected one after the other.
            (&[(0, "a a a", false), (10, "a m 10", false), (11, "a 11 10", false)], &[74]),
            // Another engine was lost long before.
            (&[(0, "a 0 a", false), (100, "a 0 100", false)], &[102]),
            // The link is back, and the engines return one by one.
            (&[(0, "a a a", false), (10, "a 10 10", false), (40, "a a 10", false)], &[44]),
            (&[(0, "10 10", false), (100, "a 10", false)], &[104]),
            (&[(0, "10 10", true), (40, "a 10", true)], &[44]),
            // Only the engine on the manager's machine answers.
            (&[(0, "b a", false), (10, "b 10", false)], &[74]),
            // The link does not explain an engine that refuses, or one on the manager's machine.
            (&[(0, "b b", false), (10, "b b10", false)], &[12]),
            (&[(0, "b a", false), (10, "b r10", false)], &[12]),
            (&[(0, "a a a", false), (10, "a r10 r10", false)], &[12]),
            (&[(0, "b a b", false), (10, "b 10 b10", false)], &[12]),
            // Only a refusal from another machine speaks for the path to the others.
            (&[(0, "b a a", false), (10, "b r10 10", false)], &[12]),
            (&[(0, "b b a", false), (10, "b b10 10", false)], &[74]),
            // No engine is left to take the containers.
            (&[(0, "a a", false), (10, "r10 r10", false), (30, "a r10", false)], &[30]),
            // The store answers, so the engines are lost; or it came back before they did.
            (&[(0, "a a a", false), (10, "a 10 10", true)], &[15]),
            (&[(0, "a a a", false), (10, "a 10 10", false), (30, "a 10 10", true)], &[35]),
        ] {
            assert_eq!(allowed(script, 120), expect, "{script:?}");
        }
    }
}
