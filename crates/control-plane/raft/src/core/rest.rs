//! Lets an idle group rest: its leader sends fewer heartbeats, and its followers allow for that.
//!
//! A leader rests only while all followers have its whole log, know that it is committed, and answer in time. So a
//! commit is announced at the next tick, and a lost heartbeat is followed by others before a follower gives up.
//!
//! Raft leaves the field `index` of heartbeats and their answers unused. In an answer, it is the pause between heartbeats
//! that the follower accepts, in ticks. In a heartbeat, it is the pause that follows. Stock managers
//! ignore the field and send zero, so a leader with such a follower never rests.

use std::collections::BTreeMap;

use raft::eraftpb::{Message, MessageType};

/// An answer may take this many ticks longer than the one before it.
const LATENESS_MAX: u64 = 1;

/// The part of one member in the rest of its group.
#[derive(Debug, Default)]
pub(super) struct Rest {
    /// The ticks from one heartbeat of a resting leader to the next.
    pause: u64,
    ticks: u64,
    /// Of a leader: each follower's latest answer, the tick of the latest heartbeat, and whether it rests.
    answers: BTreeMap<u64, Answer>,
    heartbeat_at: u64,
    is_resting: bool,
    /// Of a follower: the last tick that does not count towards its election timeout.
    excused_until: u64,
}

#[derive(Debug)]
struct Answer {
    at: u64,
    term: u64,
    commit: u64,
    pause: u64,
}

impl Rest {
    pub(super) fn new(pause: usize) -> Self {
        Self { pause: pause as u64, ..Self::default() }
    }

    /// Advances a leader by a tick, and returns whether it skips that tick. `idle_at` is the end of its log, unless it
    /// has something to do.
    pub(super) fn leader_skips(
        &mut self,
        term: u64,
        idle_at: Option<u64>,
        followers: &[u64],
    ) -> bool {
        self.ticks += 1;
        self.answers.retain(|id, _| followers.contains(id));
        let is_settled = |answer: &Answer| {
            (answer.term, Some(answer.commit)) == (term, idle_at)
                && answer.pause >= self.pause
                && self.ticks - answer.at <= self.pause + LATENESS_MAX
        };
        let was_resting = self.is_resting;
        self.is_resting = !followers.is_empty()
            && followers.iter().all(|id| self.answers.get(id).is_some_and(is_settled));
        // A rest begins with a heartbeat that announces it.
        let skips = was_resting && self.is_resting && self.ticks - self.heartbeat_at < self.pause;
        if !skips {
            self.heartbeat_at = self.ticks;
        }
        skips
    }

    /// Advances any other member by a tick, and returns whether it skips that tick.
    pub(super) fn follower_skips(&mut self) -> bool {
        self.ticks += 1;
        self.is_resting = false;
        self.ticks <= self.excused_until
    }

    /// Notes a message of the present term.
    pub(super) fn note(&mut self, message: &Message) {
        match message.get_msg_type() {
            MessageType::MsgHeartbeatResponse => {
                let Message { term, commit, index: pause, .. } = *message;
                self.answers.insert(message.from, Answer { at: self.ticks, term, commit, pause });
            }
            // On average, a leader is lost in the middle of a pause. Excusing the ticks until then keeps the time from
            // a loss to the election the same as without a rest.
            MessageType::MsgHeartbeat => {
                let pause = message.index.min(self.pause);
                self.excused_until = self.ticks + pause.saturating_sub(1) / 2;
            }
            _ => {}
        }
    }

    /// Adds the pause to an outgoing message.
    pub(super) fn mark(&self, message: &mut Message) {
        match message.get_msg_type() {
            MessageType::MsgHeartbeatResponse => message.index = self.pause,
            MessageType::MsgHeartbeat if self.is_resting => message.index = self.pause,
            _ => {}
        }
    }
}
