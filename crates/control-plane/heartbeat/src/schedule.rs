//! Decides when a node sends heartbeats, and interprets the answers, without I/O.

use std::time::{Duration, Instant};

use swarm_base::Backoff;

use crate::Invitation;
use crate::datagram::{DATAGRAM_BYTES, Datagram, Kind, Name, is_signed};
use crate::round_trips::RoundTrips;

/// The period until a manager sets one.
const PERIOD_FIRST: Duration = Duration::from_millis(500);
/// Limits for the period that a manager sets, to avoid a busy loop and a silence that counts as death.
const PERIOD_MIN: Duration = Duration::from_millis(50);
const PERIOD_MAX: Duration = Duration::from_secs(60);
/// The delay before an unanswered heartbeat is repeated. Even if half of the packets are lost, enough arrive. The delay
/// doubles with each further one, up to the period, to spare a manager that is too busy to answer.
const RETRY: Duration = Duration::from_millis(150);
/// After this many unanswered heartbeats, they also go to the other managers.
const UNANSWERED_MAX: u64 = 3;
/// After this long without an answer, UDP is probably blocked.
const FAST_RETRIES_MAX: Duration = Duration::from_secs(20);
/// The interval for further attempts after that.
const RETRY_SLOW: Duration = Duration::from_secs(2);

/// The meaning of a datagram from the manager.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Heard {
    /// The manager received a heartbeat.
    Answer,
    /// The manager requests a heartbeat at once.
    Probe,
    /// The manager may not know this invitation.
    Unknown,
    /// An invalid or outdated datagram.
    Nothing,
}

/// The heartbeats for one invitation.
#[derive(Debug)]
pub(crate) struct Schedule {
    invitation: Invitation,
    node: Name,
    period: Duration,
    /// The number and time of the latest heartbeat.
    sent: u64,
    sent_at: Option<Instant>,
    answered: u64,
    answered_at: Instant,
    asked: u64,
    due: Instant,
    round_trips: RoundTrips,
}

impl Schedule {
    pub(crate) fn new(invitation: Invitation, node: Name, now: Instant) -> Self {
        Self {
            invitation,
            node,
            period: PERIOD_FIRST,
            sent: 0,
            sent_at: None,
            answered: 0,
            answered_at: now,
            asked: 0,
            due: now,
            round_trips: RoundTrips::default(),
        }
    }

    /// When the next heartbeat is due.
    pub(crate) fn due(&self) -> Instant {
        self.due
    }

    /// Whether the manager seems to be down.
    pub(crate) fn is_unanswered(&self) -> bool {
        self.sent >= self.answered + UNANSWERED_MAX
    }

    /// Encodes the next heartbeat.
    pub(crate) fn next_heartbeat(&mut self, now: Instant) -> [u8; DATAGRAM_BYTES] {
        self.sent += 1;
        self.sent_at = Some(now);
        self.round_trips.record_heartbeat(now, self.sent);
        let retries_fast = now.saturating_duration_since(self.answered_at) < FAST_RETRIES_MAX;
        self.due = now + if retries_fast { self.retry_delay() } else { RETRY_SLOW };
        Datagram::new(Kind::Heartbeat, self.node, self.invitation.id, self.sent)
            .with_round_trip(self.round_trips.present())
            .encode(Some(&self.invitation.key))
    }

    fn retry_delay(&self) -> Duration {
        let unanswered = self.sent.saturating_sub(self.answered);
        let doublings = unanswered.saturating_sub(UNANSWERED_MAX).min(8) as u32;
        Backoff::new(RETRY, self.period.max(RETRY)).doubled(doublings)
    }

    /// Processes a datagram.
    pub(crate) fn take(&mut self, now: Instant, bytes: &[u8]) -> Heard {
        let Some(datagram) = Datagram::read(bytes) else { return Heard::Nothing };
        if datagram.invitation != self.invitation.id {
            return Heard::Nothing;
        }
        if datagram.kind == Kind::Unknown {
            return Heard::Unknown;
        }
        if !is_signed(bytes, &self.invitation.key) {
            return Heard::Nothing;
        }
        match datagram.kind {
            Kind::Answer if (self.answered + 1..=self.sent).contains(&datagram.number) => {
                self.answered = datagram.number;
                self.answered_at = now;
                self.round_trips.record_answer(now, datagram.number);
                self.period = datagram.period.clamp(PERIOD_MIN, PERIOD_MAX);
                self.due = self.sent_at.unwrap_or(now) + self.period;
                Heard::Answer
            }
            Kind::Probe if datagram.number > self.asked => {
                self.asked = datagram.number;
                self.due = now;
                Heard::Probe
            }
            _ => Heard::Nothing,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key::Key;

    fn node() -> Name {
        Name::new("n").expect("short")
    }

    fn invitation(secret: &str) -> Invitation {
        Invitation::new("a", Key::derive(secret.as_bytes(), "n"))
    }

    fn from_manager(invitation: &Invitation, kind: Kind, number: u64) -> [u8; DATAGRAM_BYTES] {
        let period = Duration::from_millis(400);
        Datagram { period, ..Datagram::new(kind, node(), invitation.id, number) }
            .encode(Some(&invitation.key))
    }

    #[test]
    fn sends_by_the_period_if_answered_and_retries_otherwise() {
        let invitation = self::invitation("secret");
        let start = Instant::now();
        let mut schedule = Schedule::new(invitation.clone(), node(), start);
        assert_eq!(schedule.due(), start);
        schedule.next_heartbeat(start);
        assert_eq!(schedule.due(), start + RETRY);
        schedule.next_heartbeat(start + RETRY);
        let answer = from_manager(&invitation, Kind::Answer, 1);
        assert_eq!(schedule.take(start + RETRY, &answer), Heard::Answer);
        assert_eq!(schedule.due(), start + RETRY + Duration::from_millis(400));
        assert_eq!(schedule.take(start + RETRY, &answer), Heard::Nothing, "an old answer");
        assert!(!schedule.is_unanswered());
        for _ in 0..3 {
            schedule.next_heartbeat(start);
        }
        assert!(schedule.is_unanswered());
        assert_eq!(schedule.due(), start + RETRY * 2);
        schedule.next_heartbeat(start);
        assert_eq!(schedule.due(), start + Duration::from_millis(400), "the period");
        let late = start + FAST_RETRIES_MAX * 2;
        schedule.next_heartbeat(late);
        assert_eq!(schedule.due(), late + RETRY_SLOW);
    }

    #[test]
    fn heartbeats_report_the_shortest_of_the_latest_round_trips() {
        for (round_trips, expect) in [
            (&[80, 80][..], None),
            (&[0, 0, 0], Some(0)),
            (&[900, 80, 80], Some(80)),
            (&[80, 800, 800, 800, 800], Some(80)),
            (&[80, 800, 800, 800, 800, 800], Some(800)),
            (&[800, 800, 800, 80], Some(80)),
        ] {
            let invitation = self::invitation("secret");
            let mut now = Instant::now();
            let mut schedule = Schedule::new(invitation.clone(), node(), now);
            for round_trip in round_trips {
                schedule.next_heartbeat(now);
                let answer = from_manager(&invitation, Kind::Answer, schedule.sent);
                let answered_at = now + Duration::from_millis(*round_trip);
                // Retries go out while the answer is under way.
                while schedule.due() < answered_at {
                    schedule.next_heartbeat(schedule.due());
                }
                assert_eq!(schedule.take(answered_at, &answer), Heard::Answer);
                now = answered_at + PERIOD_FIRST;
            }
            let heartbeat = Datagram::read(&schedule.next_heartbeat(now)).expect("a heartbeat");
            assert_eq!(
                heartbeat.round_trip(),
                expect.map(Duration::from_millis),
                "{round_trips:?}"
            );
        }
    }

    #[test]
    fn ignores_datagrams_without_a_valid_signature() {
        let invitation = self::invitation("secret");
        let now = Instant::now();
        let mut schedule = Schedule::new(invitation.clone(), node(), now);
        schedule.next_heartbeat(now);
        let other = self::invitation("other");
        for (bytes, expect) in [
            (from_manager(&other, Kind::Answer, 1), Heard::Nothing),
            (from_manager(&invitation, Kind::Answer, 2), Heard::Nothing),
            (from_manager(&invitation, Kind::Heartbeat, 1), Heard::Nothing),
            (Datagram::new(Kind::Answer, node(), invitation.id, 1).encode(None), Heard::Nothing),
            (Datagram::new(Kind::Unknown, node(), invitation.id, 1).encode(None), Heard::Unknown),
            (from_manager(&invitation, Kind::Probe, 1), Heard::Probe),
            (from_manager(&invitation, Kind::Probe, 1), Heard::Nothing),
            (from_manager(&invitation, Kind::Answer, 1), Heard::Answer),
        ] {
            assert_eq!(schedule.take(now, &bytes), expect);
        }
    }
}
