//! Lets the managers of earlier releases pipeline their messages. Pure.
//!
//! Such a manager sends a message only when it has the receipt for the previous one, so at a distance it falls behind
//! its own heartbeats. It can't tell which message a receipt is for, so it gets some receipts in advance. In return, it
//! notices a broken connection that many messages later. Raft relies on no receipt.

use std::time::Duration;

/// The shortest interval between messages that the receipts in advance allow for.
const MESSAGE_INTERVAL: Duration = Duration::from_millis(5);
/// The maximum number of receipts in advance, which is three seconds of heartbeats.
const AHEAD_MAX: usize = 60;

/// The receipts that one call has got in advance.
#[derive(Debug, Default)]
pub(super) struct EarlyReceipts {
    ahead: usize,
}

impl EarlyReceipts {
    /// How many receipts to add to that for an accepted message.
    pub(super) fn grant(&mut self, round_trip: Duration) -> usize {
        let needed = round_trip.as_micros() / MESSAGE_INTERVAL.as_micros();
        let needed = usize::try_from(needed).unwrap_or(AHEAD_MAX).min(AHEAD_MAX);
        let more = needed.saturating_sub(self.ahead);
        self.ahead += more;
        more
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sender_is_ahead_by_the_messages_of_the_longest_round_trip() {
        let mut receipts = EarlyReceipts::default();
        let granted =
            [1, 80, 80, 40, 100, 5000].map(|ms| receipts.grant(Duration::from_millis(ms)));
        assert_eq!(granted, [0, 16, 0, 0, 4, AHEAD_MAX - 20]);
    }
}
