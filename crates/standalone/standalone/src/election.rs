//! Leader election among managers: one primary, chosen by a lock with a TTL. This module does no I/O.
//!
//! ```text
//!  Seen (who has the lock) ──>┐           ┌──> Attempt (take the lock, or confirm it)
//!  Answer (to an attempt) ───>│ Election  ├──> Acquired, Lost, Elected (for the log)
//!  Woken (time has passed) ──>┘           └──> standing: the primary until when
//! ```
//!
//! A successful attempt makes a manager the primary for nine tenths of the time that the store holds the lock for it,
//! measured from *before the attempt was sent*. Each renewal extends this deadline. So its leadership ends before the
//! store can give the lock to another manager, even if the manager was suspended, the network failed or the store is
//! unavailable. The session outlives the leadership: if the store comes back and still holds the lock for the manager,
//! the manager leads again.
//!
//! Mirrors docker's `leadership`, where leadership had no deadline.

mod drive;
#[cfg(test)]
mod simulation;

use std::time::Duration;

pub(crate) use drive::campaign;

use crate::clock::Moment;
use crate::leadership::ElectionState;
use swarm_kv::Holding;

/// Delay before a failed attempt is repeated.
const RETRY: Duration = Duration::from_millis(300);
/// Renewals per TTL of the lock, so that two may fail.
const RENEWALS: u32 = 3;

/// An event for a candidate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Event {
    /// The store reports who holds the lock.
    Seen(Option<String>),
    /// The attempt that started at `asked_at` has ended; `holding` is `None` if it failed.
    Answer { asked_at: Moment, holding: Option<Holding> },
    /// A timer has expired.
    Woken,
}

/// What the caller has to do or log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Action {
    /// Acquire or renew the lock. Only one attempt runs at a time.
    Attempt,
    /// This manager has become the primary.
    Acquired,
    /// This manager is no longer the primary.
    Lost,
    /// The manager at this address holds the lock now.
    Elected(String),
}

/// A period of leadership.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Term {
    /// The store's number for this holding of the lock.
    fence: u64,
    until: Moment,
}

/// A candidate in the election.
#[derive(Debug)]
pub(crate) struct Election {
    own: String,
    /// The last reported holder of the lock; `None` if there has been no report yet.
    seen: Option<Option<String>>,
    announced: Option<String>,
    term: Option<Term>,
    /// When the store last reported that the lock is free or held by another manager. This report may be outdated, so
    /// the candidate does not act as the primary until an attempt that started later has settled it.
    doubted_at: Option<Moment>,
    is_attempting: bool,
    /// The earliest time for the next attempt.
    next_attempt: Moment,
}

impl Election {
    /// Creates a candidate with the address that other managers use for it.
    pub(crate) fn new(own: String) -> Self {
        Self {
            own,
            seen: None,
            announced: None,
            term: None,
            doubted_at: None,
            is_attempting: false,
            next_attempt: Moment::ZERO,
        }
    }

    /// Processes an event and returns the resulting actions.
    pub(crate) fn step(&mut self, now: Moment, event: Event) -> Vec<Action> {
        let mut actions = Vec::new();
        if self.term.as_ref().is_some_and(|term| term.until <= now) {
            self.lose(&mut actions);
        }
        match event {
            Event::Seen(holder) => self.see(now, holder, &mut actions),
            Event::Answer { asked_at, holding } => {
                self.is_attempting = false;
                self.answered(now, asked_at, holding, &mut actions);
            }
            Event::Woken => {}
        }
        if !self.is_attempting && self.wants() && self.next_attempt <= now {
            self.is_attempting = true;
            actions.push(Action::Attempt);
        }
        actions
    }

    /// Until when this candidate is the primary, and which other manager is.
    pub(crate) fn standing(&self) -> ElectionState {
        let is_certain = self.doubted_at.is_none();
        let until = self.term.as_ref().filter(|_| is_certain).map(|term| term.until);
        let holder = self.seen.clone().flatten();
        ElectionState { until, primary: holder.filter(|holder| *holder != self.own) }
    }

    /// When the candidate needs an [`Event::Woken`], if nothing else happens before.
    pub(crate) fn next_wake(&self) -> Option<Moment> {
        let end = self.term.as_ref().map(|term| term.until);
        let attempt = (self.wants() && !self.is_attempting).then_some(self.next_attempt);
        end.into_iter().chain(attempt).min()
    }

    /// Whether to try to acquire or renew the lock. A lock under our own address may be left from an earlier run.
    fn wants(&self) -> bool {
        let is_free = match &self.seen {
            None => false,
            Some(None) => true,
            Some(Some(holder)) => *holder == self.own,
        };
        self.term.is_some() || is_free
    }

    fn see(&mut self, now: Moment, holder: Option<String>, actions: &mut Vec<Action>) {
        if holder.is_some() && holder != self.announced {
            self.announced.clone_from(&holder);
            actions.extend(holder.clone().map(Action::Elected));
        }
        if holder.as_ref() != Some(&self.own) {
            self.doubted_at = Some(now);
            self.next_attempt = now;
        }
        self.seen = Some(holder);
    }

    fn answered(
        &mut self,
        now: Moment,
        asked_at: Moment,
        holding: Option<Holding>,
        actions: &mut Vec<Action>,
    ) {
        self.next_attempt = now + RETRY;
        match holding {
            Some(Holding::Ours { fence, sure }) => {
                let until = asked_at + sure / 10 * 9;
                if until <= now {
                    // The response came too late: the deadline has already passed.
                    self.next_attempt = now;
                    return;
                }
                if self.term.as_ref().is_none_or(|term| term.fence != fence) {
                    self.lose(actions);
                    actions.push(Action::Acquired);
                }
                self.term = Some(Term { fence, until });
                self.doubted_at = self.doubted_at.filter(|doubted_at| *doubted_at > asked_at);
                self.next_attempt = match self.doubted_at {
                    Some(_) => now,
                    None => asked_at + sure / RENEWALS,
                };
            }
            Some(Holding::Others) => self.lose(actions),
            None => {}
        }
    }

    fn lose(&mut self, actions: &mut Vec<Action>) {
        if self.term.take().is_some() {
            actions.push(Action::Lost);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SURE: Duration = Duration::from_secs(10);

    fn at(seconds: f64) -> Moment {
        Duration::from_secs_f64(seconds)
    }

    fn ours(asked_at: f64, fence: u64) -> Event {
        let holding = Some(Holding::Ours { fence, sure: SURE });
        Event::Answer { asked_at: at(asked_at), holding }
    }

    fn seen(holder: &str) -> Event {
        Event::Seen((!holder.is_empty()).then(|| holder.to_owned()))
    }

    /// Runs events at their times, and checks the resulting actions, the deadline and the known primary.
    fn check(script: &[(f64, Event, &str)]) {
        let mut election = Election::new("me:1".to_owned());
        for (time, event, expect) in script {
            let actions = election.step(at(*time), event.clone());
            let mut said: Vec<String> =
                actions.iter().map(|action| format!("{action:?}").to_lowercase()).collect();
            if let Some(until) = election.standing().until {
                said.push(format!("until {}", until.as_secs_f64()));
            }
            if let Some(primary) = election.standing().primary {
                said.push(format!("behind {primary}"));
            }
            assert_eq!(said.join(", "), *expect, "at {time}: {event:?}");
        }
    }

    fn failed(asked_at: f64) -> Event {
        Event::Answer { asked_at: at(asked_at), holding: None }
    }

    fn others(asked_at: f64) -> Event {
        Event::Answer { asked_at: at(asked_at), holding: Some(Holding::Others) }
    }

    #[test]
    fn a_lock_that_is_free_is_taken_and_renewed() {
        check(&[
            (0.0, Event::Woken, ""),
            (0.0, seen(""), "attempt"),
            (1.0, ours(0.5, 7), "acquired, until 9.5"),
            (1.1, seen("me:1"), "elected(\"me:1\"), until 9.5"),
            (3.0, Event::Woken, "until 9.5"),
            (4.0, Event::Woken, "attempt, until 9.5"),
            (4.2, failed(4.0), "until 9.5"),
            (4.6, Event::Woken, "attempt, until 9.5"),
            (4.7, ours(4.6, 7), "until 13.6"),
        ]);
    }

    #[test]
    fn leadership_ends_by_the_clock_and_may_begin_anew() {
        check(&[
            (0.0, seen(""), "attempt"),
            (0.0, ours(0.0, 7), "acquired, until 9"),
            (4.0, Event::Woken, "attempt, until 9"),
            (9.0, Event::Woken, "lost"),
            (9.5, failed(4.0), ""),
            // No other holder was reported since, so the lock may still be ours.
            (9.9, Event::Woken, "attempt"),
            (10.1, failed(9.9), ""),
            (30.0, seen("me:1"), "elected(\"me:1\"), attempt"),
            (30.1, ours(30.0, 7), "acquired, until 39"),
        ]);
    }

    #[test]
    fn an_answer_that_took_too_long_is_none() {
        check(&[
            (0.0, seen(""), "attempt"),
            (20.0, ours(0.0, 7), "attempt"),
            (20.1, ours(20.0, 7), "acquired, until 29"),
            (40.0, ours(20.2, 7), "lost, attempt"),
        ]);
    }

    #[test]
    fn who_has_the_lock_is_followed() {
        check(&[
            (0.0, seen("other:1"), "elected(\"other:1\"), behind other:1"),
            (5.0, Event::Woken, "behind other:1"),
            (6.0, seen(""), "attempt"),
            (6.1, others(6.0), ""),
            (6.2, seen("third:1"), "elected(\"third:1\"), behind third:1"),
            (6.5, Event::Woken, "behind third:1"),
        ]);
    }

    #[test]
    fn a_doubt_is_cleared_before_anything_is_done() {
        check(&[
            (0.0, seen(""), "attempt"),
            (0.0, ours(0.0, 7), "acquired, until 9"),
            // An outdated report, from before the lock was acquired.
            (0.1, seen(""), "attempt"),
            (0.2, ours(0.1, 7), "until 9.1"),
            (0.3, seen("me:1"), "elected(\"me:1\"), until 9.1"),
            // The key was deleted and another manager acquired the lock while a renewal was in progress.
            (3.5, Event::Woken, "attempt, until 9.1"),
            (3.6, seen("other:1"), "elected(\"other:1\"), behind other:1"),
            (3.7, ours(3.5, 7), "attempt, behind other:1"),
            (3.8, others(3.7), "lost, behind other:1"),
            (5.0, Event::Woken, "behind other:1"),
        ]);
    }
}
