//! Decides for which Raft messages the sender waits for the member's receipt. Pure.
//!
//! A receipt proves that the connection works, and costs as much as a small message. So for a moment after one, small
//! appends and their responses need none. If such a message is lost, Raft repeats it, and that attempt finds the fault.

use std::time::{Duration, Instant};

use prost::Message as _;
use swarm_proto::raftpb::{Message, MessageType};
use swarm_proto::v1::CarryRaftMessagesResponse;

/// How long a receipt counts as proof.
const VALIDITY: Duration = Duration::from_millis(20);
/// A larger message could use up the timeout of the one behind it.
const UNCONFIRMED_BYTES_MAX: usize = 64 * 1024;

/// The receipts of one call.
#[derive(Debug, Default)]
pub(super) struct Receipts {
    valid_until: Option<Instant>,
    has_unconfirmed: bool,
}

impl Receipts {
    /// Records that a message is sent. Returns whether it goes without a receipt.
    pub(super) fn waive(&mut self, now: Instant, message: &Message) -> bool {
        self.has_unconfirmed = true;
        matches!(message.r#type(), MessageType::MsgApp | MessageType::MsgAppResp)
            && self.valid_until.is_some_and(|until| now < until)
            && message.encoded_len() <= UNCONFIRMED_BYTES_MAX
    }

    /// Records a receipt, which covers all messages so far.
    pub(super) fn note(&mut self, now: Instant, receipt: CarryRaftMessagesResponse) {
        self.valid_until = receipt.can_omit_receipts.then(|| now + VALIDITY);
        self.has_unconfirmed = false;
    }

    /// Whether a message may still be on its way.
    pub(super) fn has_unconfirmed(&self) -> bool {
        self.has_unconfirmed
    }
}

#[cfg(test)]
mod tests {
    use swarm_proto::raftpb::MessageType::{MsgApp, MsgAppResp, MsgHeartbeat, MsgVote};

    use super::*;

    fn message(kind: MessageType) -> Message {
        Message { r#type: Some(kind.into()), ..Message::default() }
    }

    #[test]
    fn only_small_appends_and_their_responses_right_after_a_receipt_need_none() {
        let now = Instant::now();
        let mut receipts = Receipts::default();
        assert!(!receipts.waive(now, &message(MsgApp)));
        receipts.note(now, CarryRaftMessagesResponse { can_omit_receipts: true });
        assert!(!receipts.has_unconfirmed());

        assert!(receipts.waive(now, &message(MsgApp)));
        assert!(receipts.waive(now, &message(MsgAppResp)));
        assert!(receipts.has_unconfirmed());

        let large = Message { context: Some(vec![0; UNCONFIRMED_BYTES_MAX]), ..message(MsgApp) };
        for other in [message(MsgHeartbeat), message(MsgVote), large] {
            assert!(!receipts.waive(now, &other));
        }
        assert!(!receipts.waive(now + VALIDITY, &message(MsgApp)));
    }

    #[test]
    fn the_sender_waits_for_every_receipt_of_an_older_member() {
        let now = Instant::now();
        let mut receipts = Receipts::default();
        receipts.note(now, CarryRaftMessagesResponse::default());
        assert!(!receipts.waive(now, &message(MsgApp)));
    }
}
