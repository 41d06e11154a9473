//! Holds submitted entries back while earlier ones wait for their commit, so that they share a flush and a message.
//!
//! With fast disks, each entry would otherwise get its own round, which costs all members more processor time than the
//! entry itself. A single writer never waits.

use std::time::{Duration, Instant};

use super::inbox::Input;

/// Distant members take longer than this to answer, so several groups are on their way to them at once.
const HOLD_MAX: Duration = Duration::from_millis(5);

#[derive(Default)]
pub(super) struct GroupCommit {
    held: Vec<Input>,
    deadline: Option<Instant>,
}

impl GroupCommit {
    /// Holds the submissions, and returns the inputs to process now. Only other members' messages overtake a submission.
    pub(super) fn admit(
        &mut self,
        now: Instant,
        inputs: impl IntoIterator<Item = Input>,
    ) -> Vec<Input> {
        let mut admitted = Vec::new();
        for input in inputs {
            match input {
                Input::Submit { .. } => {
                    self.deadline.get_or_insert(now + HOLD_MAX);
                    self.held.push(input);
                }
                Input::Message(_) => admitted.push(input),
                _ => admitted.extend(self.take().into_iter().chain([input])),
            }
        }
        admitted
    }

    /// The held submissions, if their wait is over.
    pub(super) fn release(&mut self, now: Instant, is_all_committed: bool) -> Option<Vec<Input>> {
        (self.deadline? <= now || is_all_committed).then(|| self.take())
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    fn take(&mut self) -> Vec<Input> {
        self.deadline = None;
        std::mem::take(&mut self.held)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn submit(ticket: u64) -> Input {
        Input::Submit { data: Vec::new(), ticket, epoch: 1 }
    }

    /// Other inputs than submissions count as 0.
    fn tickets(inputs: Vec<Input>) -> Vec<u64> {
        let ticket = |input| if let Input::Submit { ticket, .. } = input { ticket } else { 0 };
        inputs.into_iter().map(ticket).collect()
    }

    #[test]
    fn submissions_wait_for_a_commit_or_for_the_deadline_of_the_first() {
        let start = Instant::now();
        let later = start + HOLD_MAX / 2;
        for (end, is_all_committed) in [(later, true), (start + HOLD_MAX, false)] {
            let mut group = GroupCommit::default();
            assert!(group.admit(start, [submit(1)]).is_empty());
            assert!(group.admit(later, [submit(2)]).is_empty());
            assert!(group.release(later, false).is_none());
            assert_eq!(group.release(end, is_all_committed).map(tickets), Some(vec![1, 2]));
            assert_eq!(group.deadline(), None);
        }
    }

    #[test]
    fn only_messages_overtake_a_submission() {
        let inputs = [submit(1), Input::Message(Box::default()), submit(2), Input::Shutdown];
        assert_eq!(tickets(GroupCommit::default().admit(Instant::now(), inputs)), [0, 1, 2, 0]);
    }
}
