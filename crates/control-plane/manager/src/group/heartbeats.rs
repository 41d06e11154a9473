//! Flow control for the heartbeats to a stock manager.
//!
//! A stock manager accepts messages at once, but sends its answers one call at a time, from a queue of 4,096. If a call
//! takes longer than one of our ticks, that queue grows, and every read and write has to wait behind it. So a leader
//! skips its periodic heartbeats while earlier ones are unanswered, and leaves half of the calls to the answers to its
//! appends. It also skips the empty appends with which Raft asks about entries that are still on their way.
//!
//! A follower returns a heartbeat's context in its answer, so the heartbeat's number is appended to the context.

use std::time::{Duration, Instant};

use swarm_proto::raftpb::{Message, MessageType};

const UNANSWERED_MAX: u64 = 2;
/// Answers may be lost, so a heartbeat is due after this long without a heartbeat or an answer. That is well below the
/// election timeout, within which a leader must hear from a majority.
const SILENCE_MAX: Duration = Duration::from_millis(150);
/// A stock follower expects a heartbeat this often.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// The minimum number of round trips between periodic heartbeats.
const HEARTBEAT_ROUND_TRIPS: u32 = 2;
/// The number of round trips that the answer to an append may take, including its time in the member's queue.
const APPEND_ROUND_TRIPS: u32 = 4;
/// Precedes the number in a context.
const MARK: &[u8] = b"/heartbeat/";

/// The position of a heartbeat among those to one member.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct HeartbeatNumber(u64);

impl HeartbeatNumber {
    /// Removes the number from the answer to a heartbeat, which restores the context that Raft expects.
    pub(super) fn take(message: &mut Message) -> Option<Self> {
        if message.r#type() != MessageType::MsgHeartbeatResp {
            return None;
        }
        let context = message.context.as_mut()?;
        let (rest, &number) = context.split_last_chunk()?;
        let length = rest.strip_suffix(MARK)?.len();
        context.truncate(length);
        Some(Self(u64::from_be_bytes(number)))
    }

    fn append_to(self, heartbeat: &mut Message) {
        let context = heartbeat.context.get_or_insert_default();
        context.extend(MARK);
        context.extend(self.0.to_be_bytes());
    }
}

/// The heartbeats that one member has not answered yet.
#[derive(Debug, Default)]
pub(super) struct HeartbeatWindow {
    sent: HeartbeatNumber,
    answered: HeartbeatNumber,
    sent_at: Option<Instant>,
    answered_at: Option<Instant>,
    /// The context of the last read that the member was asked to confirm.
    last_read: Vec<u8>,
    last_append: Option<(Instant, AppendEnd)>,
}

/// What a member knows after an append.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct AppendEnd {
    term: u64,
    index: u64,
    commit: u64,
}

impl HeartbeatWindow {
    /// Returns the message as it should be sent, or `None` for a message to skip.
    pub(super) fn admit(
        &mut self,
        mut message: Message,
        now: Instant,
        round_trip: Duration,
    ) -> Option<Message> {
        if message.r#type() == MessageType::MsgApp {
            return self.admits_append(&message, now, round_trip).then_some(message);
        }
        if message.r#type() != MessageType::MsgHeartbeat {
            return Some(message);
        }
        // Raft counts the confirmations of each read separately, so every member must be asked once.
        if !message.context().is_empty() && message.context() != self.last_read {
            self.last_read = message.context().to_vec();
        } else if !self.is_open(now, round_trip) {
            return None;
        }
        self.sent.0 += 1;
        self.sent_at = Some(now);
        self.sent.append_to(&mut message);
        Some(message)
    }

    fn admits_append(&mut self, append: &Message, now: Instant, round_trip: Duration) -> bool {
        let index = append.index() + append.entries.len() as u64;
        let end = AppendEnd { term: append.term(), index, commit: append.commit() };
        let is_repetition = append.entries.is_empty()
            && self.last_append.is_some_and(|(sent_at, last)| {
                last == end && now < sent_at + round_trip * APPEND_ROUND_TRIPS
            });
        if !is_repetition {
            self.last_append = Some((now, end));
        }
        !is_repetition
    }

    fn is_open(&self, now: Instant, round_trip: Duration) -> bool {
        let interval = round_trip * HEARTBEAT_ROUND_TRIPS;
        let has_passed =
            |since: Option<Instant>, time| since.is_none_or(|since| now >= since + time);
        let is_answered = self.sent.0 - self.answered.0 < UNANSWERED_MAX;
        let is_silent = has_passed(self.sent_at.max(self.answered_at), SILENCE_MAX + interval);
        // The answer to an append shows as well that the member is alive.
        let asked_at = self.sent_at.max(self.last_append.map(|(sent_at, _)| sent_at));
        ((is_answered || is_silent) && has_passed(asked_at, interval))
            || has_passed(self.sent_at, PAUSE_MAX)
    }

    /// Answers arrive in order, so one also settles all earlier heartbeats.
    pub(super) fn note_answer(&mut self, number: HeartbeatNumber, now: Instant) {
        // A number above `sent` is from before this manager's restart.
        if number <= self.sent {
            self.answered = self.answered.max(number);
            self.answered_at = Some(now);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    const TICK: Duration = Duration::from_millis(50);

    fn message(kind: MessageType, context: Option<Vec<u8>>) -> Message {
        Message { r#type: Some(kind.into()), context, ..Message::default() }
    }

    /// Offers a heartbeat, and returns the number in its answer if it was sent.
    fn offer(window: &mut HeartbeatWindow, now: Instant) -> Option<HeartbeatNumber> {
        let sent = window.admit(message(MessageType::MsgHeartbeat, None), now, Duration::ZERO)?;
        HeartbeatNumber::take(&mut message(MessageType::MsgHeartbeatResp, sent.context))
    }

    #[test]
    fn a_follower_gets_as_many_heartbeats_as_it_answers() {
        for ticks_per_answer in 1..=5 {
            let start = Instant::now();
            let mut window = HeartbeatWindow::default();
            let mut queue = VecDeque::new();
            for tick in 0..1000 {
                queue.extend(offer(&mut window, start + TICK * tick));
                assert!(queue.len() <= 3, "{ticks_per_answer}: {queue:?}");
                if tick % ticks_per_answer == 0 {
                    window
                        .note_answer(queue.pop_front().expect("a heartbeat"), start + TICK * tick);
                }
            }
        }
    }

    #[test]
    fn lost_answers_delay_only_heartbeats_and_only_until_the_next_answer() {
        let start = Instant::now();
        let mut window = HeartbeatWindow::default();
        assert_eq!((0..9).filter_map(|_| offer(&mut window, start)).count(), 2);
        window.note_answer(HeartbeatNumber(99), start);
        assert_eq!(offer(&mut window, start), None);
        let append = message(MessageType::MsgApp, None);
        assert_eq!(window.admit(append.clone(), start, Duration::ZERO), Some(append));

        let later = start + SILENCE_MAX;
        let number = offer(&mut window, later).expect("a heartbeat");
        window.note_answer(number, later);
        assert_eq!((0..9).filter_map(|_| offer(&mut window, later)).count(), 2);
    }

    #[test]
    fn a_full_window_admits_each_read_once_and_a_heartbeat_each_second() {
        let start = Instant::now();
        let mut window = HeartbeatWindow::default();
        while offer(&mut window, start).is_some() {}
        for read in 0..100 {
            let heartbeat = message(MessageType::MsgHeartbeat, Some(vec![read]));
            assert!(window.admit(heartbeat.clone(), start, Duration::ZERO).is_some());
            assert_eq!(window.admit(heartbeat, start, Duration::ZERO), None);
        }
        let sent = (1..50_u32).filter(|&tick| {
            window.note_answer(HeartbeatNumber(tick.into()), start + TICK * tick);
            offer(&mut window, start + TICK * tick).is_some()
        });
        assert_eq!(sent.collect::<Vec<_>>(), [20, 40]);
    }

    #[test]
    fn a_distant_follower_is_asked_less_often_than_it_can_answer() {
        let round_trip = TICK * 6;
        let start = Instant::now();
        for (kind, expect) in [(MessageType::MsgHeartbeat, 10), (MessageType::MsgApp, 5)] {
            let mut window = HeartbeatWindow::default();
            let sent = (0..120).filter_map(|tick| {
                window.note_answer(window.sent, start);
                window.admit(message(kind, None), start + TICK * tick, round_trip)
            });
            assert_eq!(sent.count(), expect, "{kind:?} in 20 round trips");
        }
    }

    #[test]
    fn the_context_of_a_read_comes_back_unchanged() {
        let context = Some(vec![7; 24]);
        let heartbeat = message(MessageType::MsgHeartbeat, context.clone());
        let sent = HeartbeatWindow::default()
            .admit(heartbeat, Instant::now(), Duration::ZERO)
            .expect("sent");
        let mut answer = message(MessageType::MsgHeartbeatResp, sent.context);
        for number in [Some(HeartbeatNumber(1)), None] {
            assert_eq!(HeartbeatNumber::take(&mut answer), number);
            assert_eq!(answer.context, context);
        }
    }
}
