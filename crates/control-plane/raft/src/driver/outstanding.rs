//! Pending proposals, which wait for their commit, and pending reads, which wait for their index.

use std::collections::{BTreeMap, VecDeque};

use super::inbox::Done;
use crate::error::RaftError;
use crate::log::Position;

/// How often the pause between requests to a serial leader doubles.
const DOUBLINGS_MAX: u32 = 3;

/// Who gets the result of a committed entry.
pub(super) enum Waiter {
    /// The caller of `RaftNode::propose`.
    Caller(Done),
    /// The state machine, under this ticket.
    Ticket(u64),
}

/// The proposals of this leadership that are not applied yet, in log order.
#[derive(Default)]
pub(super) struct Proposals {
    queue: VecDeque<(Position, Waiter)>,
}

impl Proposals {
    /// Adds a proposal that was appended at `position`.
    pub(super) fn push(&mut self, position: Position, waiter: Waiter) {
        self.queue.push_back((position, waiter));
    }

    /// The waiter for the entry at `position`, if this leadership proposed it.
    pub(super) fn take(&mut self, position: Position) -> Option<Waiter> {
        let (first, _) = self.queue.front()?;
        if *first == position { self.queue.pop_front().map(|(_, waiter)| waiter) } else { None }
    }

    /// The positions and tickets of the state machine's proposals.
    pub(super) fn tickets(&self) -> impl Iterator<Item = (Position, u64)> {
        self.queue.iter().filter_map(|(position, waiter)| match waiter {
            Waiter::Ticket(ticket) => Some((*position, *ticket)),
            Waiter::Caller(_) => None,
        })
    }

    /// Fails all proposals because leadership was lost. The state machine is notified separately.
    pub(super) fn fail(&mut self, error: fn() -> RaftError) {
        for (_, waiter) in self.queue.drain(..) {
            if let Waiter::Caller(done) = waiter {
                done(Err(error()));
            }
        }
    }
}

/// When a read without a confirmation fails.
#[derive(Clone, Copy)]
pub(super) enum Deadline {
    /// After this tick, since the request to the leader may have been lost or dropped.
    Tick(u64),
    /// When this member stops leading in this term. A leader keeps its own requests until they are confirmed, however
    /// slow its followers are.
    EndOfTerm(u64),
}

/// Pending reads: first they wait for a majority's confirmation, then for their index to be applied.
///
/// Leaders distinguish reads only by their contexts, so contexts must be unique. If a read shared its context with one
/// of another member, or with one from before a restart, a late answer to that one could return an index that is too
/// old. The answer to a request also serves all earlier reads of this member.
pub(super) struct Reads {
    /// The member's ID and a random number for this start. The random number does not affect any decision.
    origin: [u8; 16],
    next: u64,
    /// The last read that a request was sent for.
    requested: u64,
    /// The requests since the last answer, and the tick of the latest one.
    unanswered: Option<(u32, u64)>,
    pending: BTreeMap<u64, (Deadline, Done)>,
    confirmed: Vec<(u64, Done)>,
}

impl Reads {
    /// Creates the reads of a member that has just started.
    pub(super) fn new(raft_id: u64) -> Self {
        let start = u128::from(rand::random::<u64>());
        let origin = (u128::from(raft_id) << 64 | start).to_be_bytes();
        Self {
            origin,
            next: 0,
            requested: 0,
            unanswered: None,
            pending: BTreeMap::new(),
            confirmed: Vec::new(),
        }
    }

    /// Adds a read.
    pub(super) fn ask(&mut self, deadline: Deadline, done: Done) {
        self.next += 1;
        self.pending.insert(self.next, (deadline, done));
    }

    /// Whether reads wait for a confirmation.
    pub(super) fn are_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    /// The context of the request to send now, if there are reads without one.
    pub(super) fn request(&mut self) -> Option<Vec<u8>> {
        (self.are_pending() && self.requested < self.next).then(|| self.context())
    }

    /// Like [`Reads::request`], for a leader that sends one message for each round trip. Each request costs it several
    /// messages, and a queue of them would delay every answer and every write. So a request waits for the answer to the
    /// previous one, or for `pause` ticks, which double with each unanswered one.
    pub(super) fn paced_request(&mut self, tick: u64, pause: u64) -> Option<Vec<u8>> {
        let (count, sent_at) = self.unanswered.unwrap_or_default();
        let is_due = count == 0 || tick >= sent_at + (pause << (count - 1).min(DOUBLINGS_MAX));
        if !self.are_pending() || !is_due {
            return None;
        }
        self.unanswered = Some((count.saturating_add(1), tick));
        Some(self.context())
    }

    /// The context for all reads so far.
    fn context(&mut self) -> Vec<u8> {
        self.requested = self.next;
        [&self.origin[..], &self.next.to_be_bytes()].concat()
    }

    /// Records a majority's confirmation of a request. Its reads then wait for `index`.
    pub(super) fn confirm(&mut self, context: &[u8], index: u64) {
        let number = context.strip_prefix(&self.origin).map(TryInto::try_into);
        let Some(Ok(key)) = number.map(|number| number.map(u64::from_be_bytes)) else { return };
        self.unanswered = None;
        let served = self.pending.extract_if(..=key, |_, _| true);
        self.confirmed.extend(served.map(|(_, (_, done))| (index, done)));
    }

    /// Answers the reads whose index is applied, and fails those past their deadline.
    pub(super) fn settle(&mut self, applied: u64, tick: u64, serving_term: Option<u64>) {
        for (index, done) in self.confirmed.extract_if(.., |(index, _)| *index <= applied) {
            done(Ok(index));
        }
        let overdue = self.pending.extract_if(.., |_, (deadline, _)| match *deadline {
            Deadline::Tick(last) => last < tick,
            Deadline::EndOfTerm(term) => serving_term != Some(term),
        });
        for (_, (_, done)) in overdue {
            done(Err(RaftError::NotLeader { leader: None }));
        }
    }

    /// Fails all reads because the member stops.
    pub(super) fn fail(&mut self) {
        let pending = std::mem::take(&mut self.pending).into_values().map(|(_, done)| done);
        for done in pending.chain(self.confirmed.drain(..).map(|(_, done)| done)) {
            done(Err(RaftError::Stopped));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    #[test]
    fn a_leader_waits_for_a_late_confirmation_while_its_term_lasts() {
        for (deadline, serving_term, expected) in [
            (Deadline::EndOfTerm(3), Some(3), Some(7)),
            (Deadline::EndOfTerm(3), Some(4), None),
            (Deadline::EndOfTerm(3), None, None),
            (Deadline::Tick(10), Some(3), None),
        ] {
            let (sender, answer) = std::sync::mpsc::channel();
            let mut reads = Reads::new(1);
            reads.ask(deadline, Box::new(move |index| sender.send(index.ok()).expect("sent")));
            let context = reads.request().expect("a request");
            reads.settle(100, 1000, serving_term);
            reads.confirm(&context, 7);
            reads.settle(100, 1000, serving_term);
            assert_eq!(answer.try_recv(), Ok(expected));
        }
    }

    #[test]
    fn a_serial_leader_gets_few_requests_and_its_late_answer_serves_only_earlier_reads() {
        let answered = Arc::new(AtomicU64::new(0));
        let mut reads = Reads::new(1);
        let mut requests = Vec::new();
        for tick in 0..100 {
            let answered = answered.clone();
            let count = move |_| {
                answered.fetch_add(1, Ordering::Relaxed);
            };
            reads.ask(Deadline::Tick(1000), Box::new(count));
            requests.extend(reads.paced_request(tick, 10).map(|context| (tick, context)));
        }
        assert_eq!(requests.iter().map(|(tick, _)| *tick).collect::<Vec<_>>(), [0, 10, 30, 70]);

        reads.confirm(&requests[2].1, 7);
        reads.settle(7, 100, None);
        assert_eq!(answered.load(Ordering::Relaxed), 31);
        assert!(reads.paced_request(100, 10).is_some(), "the other reads need no pause");
    }

    #[test]
    fn late_answers_to_reads_from_before_a_restart_are_ignored() {
        let answered = Arc::new(AtomicU64::new(0));
        let ask = |reads: &mut Reads| {
            let answered = answered.clone();
            reads.ask(
                Deadline::Tick(10),
                Box::new(move |index| answered.store(index.unwrap_or(99), Ordering::Relaxed)),
            );
            reads.request().expect("a request")
        };
        let mut before = Reads::new(1);
        let mut other = Reads::new(2);
        let late = [ask(&mut before), ask(&mut other)];
        let mut reads = Reads::new(1);
        let context = ask(&mut reads);
        for context in late {
            reads.confirm(&context, 7);
            reads.settle(100, 1, None);
            assert_eq!(answered.load(Ordering::Relaxed), 0);
        }
        reads.confirm(&context, 8);
        reads.settle(100, 1, None);
        assert_eq!(answered.load(Ordering::Relaxed), 8);
    }
}
