//! Flow control for the heartbeats to a stock manager.
//!
//! A stock manager accepts messages at once, but sends its answers one call at a time, from a queue of 4,096. If a call
//! takes longer than one of our ticks, that queue grows, and every read and write has to wait behind it. So a leader
//! skips its periodic heartbeats while earlier ones are unanswered.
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
}

impl HeartbeatWindow {
    /// Returns the message as it should be sent, or `None` for a heartbeat to skip.
    pub(super) fn admit(&mut self, mut message: Message, now: Instant) -> Option<Message> {
        if message.r#type() != MessageType::MsgHeartbeat {
            return Some(message);
        }
        // Raft counts the confirmations of each read separately, so every member must be asked once.
        if !message.context().is_empty() && message.context() != self.last_read {
            self.last_read = message.context().to_vec();
        } else if !self.is_open(now) {
            return None;
        }
        self.sent.0 += 1;
        self.sent_at = Some(now);
        self.sent.append_to(&mut message);
        Some(message)
    }

    fn is_open(&self, now: Instant) -> bool {
        let has_passed =
            |since: Option<Instant>, time| since.is_none_or(|since| now >= since + time);
        self.sent.0 - self.answered.0 < UNANSWERED_MAX
            || has_passed(self.sent_at.max(self.answered_at), SILENCE_MAX)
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
        let sent = window.admit(message(MessageType::MsgHeartbeat, None), now)?;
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
        assert_eq!(window.admit(append.clone(), start), Some(append));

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
            assert!(window.admit(heartbeat.clone(), start).is_some());
            assert_eq!(window.admit(heartbeat, start), None);
        }
        let sent = (1..50_u32).filter(|&tick| {
            window.note_answer(HeartbeatNumber(tick.into()), start + TICK * tick);
            offer(&mut window, start + TICK * tick).is_some()
        });
        assert_eq!(sent.collect::<Vec<_>>(), [20, 40]);
    }

    #[test]
    fn the_context_of_a_read_comes_back_unchanged() {
        let context = Some(vec![7; 24]);
        let heartbeat = message(MessageType::MsgHeartbeat, context.clone());
        let sent = HeartbeatWindow::default().admit(heartbeat, Instant::now()).expect("sent");
        let mut answer = message(MessageType::MsgHeartbeatResp, sent.context);
        for number in [Some(HeartbeatNumber(1)), None] {
            assert_eq!(HeartbeatNumber::take(&mut answer), number);
            assert_eq!(answer.context, context);
        }
    }
}
