//! A manager that takes itself for the leader: the real grants and steps of a failover, with a model of the passes.

use std::time::{Duration, SystemTime};

use swarm_proto::standby::{Fence, RenewResponse, SlotStandby, StandbyCopy};
use swarm_slot_copies::leader::standby::unfenced;
use swarm_slot_copies::lease::leader::{Answer, Revocation, Slot, Step, mark, next_step};
use swarm_slot_copies::lease::{Grants, Question};

use super::Bug;
use super::node::Time;
use super::world::{Event, NODES, SLOT, World, number};

const PASS_INTERVAL: Duration = Duration::from_secs(10);
/// What the bugs take off a wait.
const SHORTENING: Duration = Duration::from_secs(5);

/// Exists until its machine learns that it no longer leads.
#[derive(Debug)]
pub(super) struct Manager {
    /// When it was elected.
    since: Duration,
    /// The log as far as it knows.
    view: Slot,
    grants: Grants,
    revocation: Option<Revocation>,
    next_pass: Duration,
    /// Its wall clock may be wrong, and terms depend on it.
    pub(super) wall_offset: Duration,
    pub(super) steps_down_at: Duration,
}

fn fence(record: &SlotStandby) -> Fence {
    Fence {
        slot: record.slot.clone(),
        term: record.term,
        holder_id: record.source_node_id.clone(),
        witness_id: record.node_id.clone(),
        ..Fence::default()
    }
}

fn has_fenced_copy(record: &SlotStandby) -> bool {
    record.is_fenced && record.copy.as_ref().is_some_and(|copy| copy.is_fenced)
}

impl World {
    pub(super) fn elect(&mut self, machine: usize) {
        self.note(format_args!("manager {machine} leads"));
        let start = if self.has(Bug::ForgetsEarlierLeaders) {
            Duration::ZERO
        } else {
            self.uptime(machine)
        };
        let manager = Manager {
            since: self.now,
            view: self.log.clone(),
            grants: Grants::new(start),
            revocation: None,
            next_pass: self.now,
            wall_offset: self.random.millis(0, 7_200_000),
            steps_down_at: Duration::MAX,
        };
        self.managers.insert(machine, manager);
        self.leader = Some(machine);
    }

    /// Begins a new term of the record, as the leader does when the labels or the nodes have changed.
    pub(super) fn revise(&mut self, witness: usize, is_fenced: bool) {
        let Some((machine, mut manager)) =
            self.leader.and_then(|it| self.managers.remove_entry(&it))
        else {
            return;
        };
        let record = manager.view.standby.clone().unwrap_or_default();
        if number(&record.source_node_id) != witness {
            let record = unfenced(record, self.wall(&manager));
            self.commit(
                machine,
                &mut manager,
                SlotStandby { node_id: witness.to_string(), is_fenced, ..record },
            );
        }
        self.managers.insert(machine, manager);
    }

    pub(super) fn on_manager(&mut self, from: usize, machine: usize, event: Event) {
        let Some(mut manager) = self.managers.remove(&machine) else { return };
        let record = manager.view.standby.clone().unwrap_or_default();
        let now = self.uptime(machine);
        match event {
            Event::Tick if manager.steps_down_at <= self.now => return,
            Event::Tick => {
                self.run_passes(machine, &mut manager, &record);
                self.fail_over(machine, &mut manager, record);
            }
            Event::Request { question, is_release }
                if self.leader == Some(machine) || self.has(Bug::SkipsQuorum) =>
            {
                let at = self.now + self.random.millis(1, 300);
                self.schedule(at, from, machine, Event::Confirmed { question, is_release });
            }
            Event::Confirmed { question, is_release } => {
                self.answer(machine, &mut manager, from, question, is_release);
            }
            Event::Fenced { term } if term == record.term && !has_fenced_copy(&record) => {
                if !self.has(Bug::IgnoresNewFence) {
                    manager.grants.note(SLOT, now);
                }
                let delay = self.random.millis(1, 3000);
                self.later(machine, delay, Event::Fetched { term });
            }
            Event::Fetched { term } if term == record.term => {
                let node_id = record.node_id.clone();
                let copy = StandbyCopy { node_id, is_fenced: true, ..StandbyCopy::default() };
                self.commit(machine, &mut manager, SlotStandby { copy: Some(copy), ..record });
            }
            Event::Revoked { term, mut left } => {
                if self.has(Bug::ShortWitnessWait) {
                    left = left.saturating_sub(SHORTENING);
                }
                manager.revocation = Some(Revocation { term, end: now + left });
            }
            Event::Staged { term } if term == record.term => {
                self.switch(machine, &mut manager, record)
            }
            _ => {}
        }
        self.managers.insert(machine, manager);
    }

    fn wall(&self, manager: &Manager) -> SystemTime {
        SystemTime::UNIX_EPOCH + (self.now - manager.since) + manager.wall_offset
    }

    /// Returns whether the record is committed.
    fn commit(&mut self, machine: usize, manager: &mut Manager, record: SlotStandby) -> bool {
        if self.leader != Some(machine) {
            return false;
        }
        let SlotStandby { source_node_id, node_id, term, revoked_term, is_fenced, .. } = &record;
        let has_copy = has_fenced_copy(&record);
        self.note(format_args!(
            "log: holder {source_node_id}, witness {node_id}, term {term}, revoked {revoked_term}, fence {is_fenced}, copy {has_copy}"
        ));
        self.log = Slot { node_id: Some(record.source_node_id.clone()), standby: Some(record) };
        manager.view = self.log.clone();
        true
    }

    fn answer(
        &mut self,
        machine: usize,
        manager: &mut Manager,
        caller: usize,
        question: Question<Time>,
        is_release: bool,
    ) {
        let caller_id = caller.to_string();
        let wall = self.wall(manager);
        let view = &manager.view;
        let change = if is_release {
            view.release(&caller_id, wall)
        } else {
            view.before_grant(&caller_id, wall)
        };
        if question.fences.is_empty() {
            return;
        }
        if let Some(record) = change {
            if !self.commit(machine, manager, record) {
                return;
            }
            self.report.aborts += u64::from(!is_release);
        }
        let mut response = RenewResponse::default();
        match manager.view.answer(&caller_id, &mut manager.grants, self.uptime(machine)) {
            Answer::Granted(record) => response.granted.push(fence(record)),
            Answer::Released => response.released = question.slots(),
            Answer::Ended => response.ended = question.slots(),
            Answer::Withheld => {}
        }
        self.send(machine, caller, Event::LeaderAnswer(question, response));
    }

    fn run_passes(&mut self, machine: usize, manager: &mut Manager, record: &SlotStandby) {
        if self.now < manager.next_pass {
            return;
        }
        manager.next_pass = self.now + PASS_INTERVAL;
        let holder = number(&record.source_node_id);
        for node in (0..NODES).filter(|_| self.leader == Some(machine)).collect::<Vec<_>>() {
            self.send(
                machine,
                node,
                Event::Assignment { is_assigned: node == holder, sent: self.now },
            );
        }
        if record.is_fenced {
            self.send(machine, number(&record.node_id), Event::Witness(fence(record)));
            self.send(machine, holder, Event::Snapshot(fence(record)));
        } else {
            let record = unfenced(record.clone(), self.wall(manager));
            self.commit(machine, manager, SlotStandby { is_fenced: true, ..record });
        }
    }

    /// The holder always counts as down, so only the leases keep the slot where it is.
    fn fail_over(&mut self, machine: usize, manager: &mut Manager, record: SlotStandby) {
        if !has_fenced_copy(&record) {
            return;
        }
        let term = record.term;
        let mut now = self.uptime(machine);
        let mut revocation = manager.revocation;
        if self.has(Bug::ShortWait) {
            now += SHORTENING;
            revocation.iter_mut().for_each(|it| it.end += SHORTENING);
        }
        match next_step(&record, &manager.grants, revocation, now) {
            Step::Wait => {}
            Step::Mark => {
                if let Some(record) = mark(record, term) {
                    self.commit(machine, manager, record);
                }
            }
            Step::Revoke => {
                self.send(machine, number(&record.node_id), Event::Revoke(fence(&record)))
            }
            Step::Switch => {
                let delay = self.random.millis(1, 2000);
                self.later(machine, delay, Event::Staged { term });
            }
        }
    }

    fn switch(&mut self, machine: usize, manager: &mut Manager, record: SlotStandby) {
        let holder = number(&record.node_id);
        let switched = SlotStandby {
            source_node_id: record.node_id.clone(),
            node_id: ((holder + 1 + self.random.below(NODES - 1)) % NODES).to_string(),
            copy: None,
            ..unfenced(record, self.wall(manager))
        };
        if self.commit(machine, manager, switched) {
            self.report.failovers += 1;
            self.send(machine, holder, Event::Assignment { is_assigned: true, sent: self.now });
        }
    }
}
