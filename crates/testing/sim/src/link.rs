//! One lane of the managers' transport in a rough run: a bounded queue, a window of messages that await their receipts,
//! and a connection that delivers in order. The bounds are the real ones.

use std::collections::VecDeque;
use std::time::Duration;

use swarm_manager::Lane;

use crate::random::Random;
use crate::rough::Roughness;

/// The times of one message.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Passage {
    pub(crate) departure: Duration,
    pub(crate) arrival: Duration,
    /// When the sender has its receipt.
    pub(crate) receipt: Duration,
}

/// The messages of one lane whose receipts have not arrived yet.
#[derive(Debug)]
pub(crate) struct Link {
    lane: Lane,
    window: usize,
    unconfirmed: VecDeque<Passage>,
}

impl Link {
    /// A lane on which `window` messages may await their receipts.
    pub(crate) fn new(lane: Lane, window: usize) -> Self {
        Self { lane, window, unconfirmed: VecDeque::new() }
    }

    /// Queues a message. Returns `None` if the queue is full.
    pub(crate) fn send(
        &mut self,
        now: Duration,
        roughness: Roughness,
        random: &mut Random,
    ) -> Option<Passage> {
        self.unconfirmed.retain(|passage| passage.receipt > now);
        let count = self.unconfirmed.len();
        if count >= self.window + self.lane.waiting_max() {
            return None;
        }
        let departure =
            count.checked_sub(self.window).map_or(now, |ahead| self.unconfirmed[ahead].receipt);
        // A lost packet holds up the messages and receipts behind it.
        let last = self.unconfirmed.back();
        let arrival =
            (departure + roughness.transit(random)).max(last.map_or(now, |last| last.arrival));
        let receipt =
            (arrival + roughness.transit(random)).max(last.map_or(now, |last| last.receipt));
        let passage = Passage { departure, arrival, receipt };
        self.unconfirmed.push_back(passage);
        Some(passage)
    }
}
