//! Keeps track of what a sender has in flight to one member: which receipts it awaits, whether it may send more, and
//! when the next receipt is overdue. Pure.
//!
//! A receipt proves that the connection works, and costs as much as a small message. So for a moment after a request
//! for one, small appends and their responses need none. If such a message is lost, Raft repeats it, and that attempt
//! finds the fault. Most of the rare heartbeats of an idle group, and their answers, need none either. If one of those is
//! lost, the leader sends heartbeats at every tick again, and these have receipts.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use prost::Message as _;
use swarm_proto::raftpb::{Message, MessageType};
use swarm_raft::Patience;

/// The maximum number of receipts that a sender awaits. It is more than the messages of a round trip of a second.
pub const IN_FLIGHT_MAX: usize = 256;
/// The maximum size of the messages in flight. It fills a link of 200 Mbit/s at a round trip of 300 ms.
const IN_FLIGHT_BYTES_MAX: usize = 8 << 20;
/// How long after a request for a receipt other messages go without one.
const WAIVER: Duration = Duration::from_millis(20);
/// The same for the heartbeats of an idle group and their answers. One in four gets a receipt, which measures the round
/// trip and shows that the member is reachable.
const IDLE_WAIVER: Duration = Duration::from_millis(900);
/// A heartbeat or an answer that follows such a pause is that of an idle group.
const IDLE_PAUSE: Duration = Duration::from_millis(150);
/// A larger message always gets a receipt, so that little data is ever unaccounted for.
const WAIVED_BYTES_MAX: usize = 64 * 1024;
/// TCP carries more than this in a round trip even if the link loses 2 % of its packets.
const BYTES_PER_ROUND_TRIP: usize = 4096;
/// Below this round trip, the limit is the link's or the receiver's speed.
const TRANSFER_ROUND_TRIP_MIN: Duration = Duration::from_millis(10);

/// The time for a member to confirm this many bytes. `local` is the time for a small message in a local swarm.
pub(super) fn time_limit(local: Duration, bytes: usize, round_trip: Duration) -> Duration {
    let round_trips = u32::try_from(bytes / BYTES_PER_ROUND_TRIP).unwrap_or(u32::MAX);
    Patience::of(round_trip).limit(local) + round_trip.max(TRANSFER_ROUND_TRIP_MIN) * round_trips
}

/// A request whose receipt has not arrived.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Awaited {
    pub(super) sent_at: Instant,
    /// The size of its message and of those without a receipt before it.
    pub(super) bytes: usize,
    /// Whether the request has no message.
    pub(super) is_probe: bool,
}

/// The receipts of one connection.
#[derive(Debug, Default)]
pub(super) struct Receipts {
    awaited: VecDeque<Awaited>,
    /// The size of the messages since the last request for a receipt.
    waived_bytes: usize,
    /// Whether the member omits receipts on request. The oldest releases don't.
    can_waive: bool,
    last_receipt: Option<Instant>,
    /// When the last message or probe was sent, and the last one that asked for a receipt.
    last_sent: Option<Instant>,
    last_request: Option<Instant>,
}

impl Receipts {
    /// Records that a message or a probe is sent. Returns whether it goes without a receipt.
    pub(super) fn note_sent(&mut self, now: Instant, message: Option<&Message>) -> bool {
        self.waived_bytes += message.map_or(0, Message::encoded_len);
        let is_within =
            |since: Option<Instant>, time| since.is_some_and(|since| now < since + time);
        let needs_none = match message.map(Message::r#type) {
            Some(MessageType::MsgApp | MessageType::MsgAppResp) => {
                is_within(self.last_request.max(self.last_receipt), WAIVER)
            }
            Some(MessageType::MsgHeartbeat | MessageType::MsgHeartbeatResp) => {
                !is_within(self.last_sent, IDLE_PAUSE) && is_within(self.last_request, IDLE_WAIVER)
            }
            _ => false,
        };
        let is_waived = self.can_waive && needs_none && self.waived_bytes <= WAIVED_BYTES_MAX;
        self.last_sent = Some(now);
        if !is_waived {
            self.last_request = Some(now);
            let bytes = std::mem::take(&mut self.waived_bytes);
            self.awaited.push_back(Awaited { sent_at: now, bytes, is_probe: message.is_none() });
        }
        is_waived
    }

    /// Records a receipt, and returns the request that it answers.
    pub(super) fn note_receipt(&mut self, now: Instant, can_waive: bool) -> Option<Awaited> {
        self.can_waive = can_waive;
        self.last_receipt = Some(now);
        self.awaited.pop_front()
    }

    /// When a receipt was last asked for.
    pub(super) fn last_request(&self) -> Option<Instant> {
        self.last_request
    }

    /// Whether another message may be sent.
    pub(super) fn has_room(&self) -> bool {
        let bytes: usize = self.awaited.iter().map(|awaited| awaited.bytes).sum();
        self.awaited.len() < IN_FLIGHT_MAX && bytes < IN_FLIGHT_BYTES_MAX
    }

    /// Whether the receipt of a message is awaited, and not only that of a probe.
    pub(super) fn awaits_message(&self) -> bool {
        self.awaited.iter().any(|awaited| !awaited.is_probe)
    }

    /// Whether messages were sent that no awaited receipt covers.
    pub(super) fn has_waived(&self) -> bool {
        self.waived_bytes > 0
    }

    /// When the next receipt is overdue, if one is awaited. See [`time_limit`] for the arguments.
    pub(super) fn deadline(&self, local: Duration, round_trip: Duration) -> Option<Instant> {
        let next = self.awaited.front()?;
        // The time that a request has spent behind earlier ones does not count.
        let since = self.last_receipt.map_or(next.sent_at, |last| last.max(next.sent_at));
        Some(since + time_limit(local, next.bytes, round_trip))
    }
}

#[cfg(test)]
mod tests {
    use swarm_proto::raftpb::MessageType::{MsgApp, MsgAppResp, MsgHeartbeat, MsgVote};

    use super::*;

    const LIMIT: Duration = Duration::from_millis(500);

    fn message(kind: MessageType, bytes: usize) -> Message {
        Message { r#type: Some(kind.into()), context: Some(vec![0; bytes]), ..Message::default() }
    }

    #[test]
    fn only_small_appends_and_their_responses_right_after_a_receipt_need_none() {
        let now = Instant::now();
        let mut receipts = Receipts::default();
        assert!(!receipts.note_sent(now, Some(&message(MsgApp, 0))));
        receipts.note_receipt(now, true);

        assert!(receipts.note_sent(now, Some(&message(MsgApp, 0))));
        assert!(receipts.note_sent(now, Some(&message(MsgAppResp, 0))));
        assert!(receipts.has_waived());

        for other in
            [message(MsgHeartbeat, 0), message(MsgVote, 0), message(MsgApp, WAIVED_BYTES_MAX)]
        {
            assert!(!receipts.note_sent(now, Some(&other)));
        }
        assert!(!receipts.has_waived());
        assert!(!receipts.note_sent(now + WAIVER, Some(&message(MsgApp, 0))));
    }

    #[test]
    fn only_the_heartbeats_of_an_idle_group_go_without_receipts() {
        for (pause, expect) in [(50, 40), (250, 10)] {
            let start = Instant::now();
            let mut receipts = Receipts::default();
            let asked = (0..40).filter(|number| {
                let now = start + Duration::from_millis(pause * number);
                !receipts.note_sent(now, Some(&message(MsgHeartbeat, 0)))
                    && receipts.note_receipt(now, true).is_some()
            });
            assert_eq!(asked.count(), expect, "{pause} ms");
        }
    }

    #[test]
    fn an_older_member_sends_every_receipt() {
        let now = Instant::now();
        let mut receipts = Receipts::default();
        receipts.note_receipt(now, false);
        assert!(!receipts.note_sent(now, Some(&message(MsgApp, 0))));
    }

    #[test]
    fn messages_do_not_wait_for_each_other_until_the_window_is_full() {
        for (bytes, expect) in [(0, IN_FLIGHT_MAX), (1 << 20, 8)] {
            let now = Instant::now();
            let mut receipts = Receipts::default();
            let mut sent = 0;
            while receipts.has_room() {
                receipts.note_sent(now, Some(&message(MsgApp, bytes)));
                sent += 1;
            }
            assert_eq!(sent, expect);
            receipts.note_receipt(now, true);
            assert!(receipts.has_room());
        }
    }

    #[test]
    fn each_receipt_gets_its_time_after_the_previous_one() {
        let start = Instant::now();
        let mut receipts = Receipts::default();
        assert_eq!(receipts.deadline(LIMIT, Duration::ZERO), None);
        receipts.note_sent(start, None);
        assert!(!receipts.awaits_message());
        receipts.note_sent(start, Some(&message(MsgHeartbeat, 0)));
        assert!(receipts.awaits_message());
        assert_eq!(receipts.deadline(LIMIT, Duration::ZERO), Some(start + LIMIT));
        receipts.note_receipt(start + LIMIT, true);
        assert_eq!(receipts.deadline(LIMIT, Duration::ZERO), Some(start + LIMIT * 2));
    }

    #[test]
    fn a_megabyte_has_time_to_cross_a_distant_lossy_link() {
        // With 2 % loss, TCP keeps about eight packets in flight.
        let round_trip = Duration::from_millis(300);
        let needed = round_trip * ((1 << 20) / (8 * 1448));
        assert!(time_limit(LIMIT, 1 << 20, round_trip) > needed * 2);
        assert!(time_limit(LIMIT, 1 << 20, Duration::ZERO) < Duration::from_secs(4));
    }
}
