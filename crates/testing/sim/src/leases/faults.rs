//! What goes wrong. Most faults hit the holder, its witness or the leader, and many last about as long as a lease.

use std::time::Duration;

use swarm_slot_copies::lease::Departure;

use super::world::{MACHINES, NODES, World, number};

impl World {
    pub(super) fn begin_faults(&mut self) {
        self.next_fault = Some(self.now);
    }

    /// The present faults end by themselves.
    pub(super) fn end_faults(&mut self) {
        self.next_fault = None;
    }

    /// The node stays off.
    pub(super) fn cut_power(&mut self, node: usize) {
        self.crash(node, Duration::MAX, true);
    }

    pub(super) fn inject_faults(&mut self) {
        if self.leader.is_none() && self.election_at <= self.now {
            let machine = NODES + self.random.below(MACHINES - NODES);
            self.elect(machine);
        }
        if self.next_fault.is_none_or(|at| self.now < at) {
            return;
        }
        let pause_max = if self.random.chance(500) { 5000 } else { 40_000 };
        self.next_fault = Some(self.now + self.random.millis(0, pause_max));
        let span_max = if self.random.chance(300) { 10_000 } else { 90_000 };
        let until = self.now + self.random.millis(0, span_max);
        if self.options.loses_only_quorum {
            self.depose(until, self.now);
        } else {
            self.inject(until);
        }
    }

    fn inject(&mut self, until: Duration) {
        let record = self.log.standby.clone().unwrap_or_default();
        let holder = number(&record.source_node_id);
        let witness = number(&record.node_id);
        let any_node = self.random.below(NODES);
        let node = self.random.pick(&[holder, holder, witness, any_node]).unwrap_or_default();
        let leader = self.leader.unwrap_or(NODES);
        let machine = self.random.pick(&[node, node, leader]).unwrap_or_default();
        match self.random.below(13) {
            0 => self.cut(&[machine], &Vec::from_iter(0..MACHINES), until),
            1 | 2 => self.cut(&[holder], &Vec::from_iter(NODES..MACHINES), until),
            3 => self.cut(&[holder], &[witness], until),
            4 => {
                self.note(format_args!("machine {machine} is paused until {until:?}"));
                self.machines[machine].paused_until = until;
            }
            5 => {
                self.note(format_args!("machine {machine} has a slow link until {until:?}"));
                self.machines[machine].slow_until = until;
            }
            6 => {
                let loses_power = self.random.chance(500);
                self.crash(node, until, loses_power);
            }
            7 => self.end_in_order(node, until),
            8 => {
                self.note(format_args!("the wall clocks of {node} and of the managers jump"));
                self.nodes[node].wall_offset = self.random.millis(0, 7_200_000);
                for manager in self.managers.values_mut() {
                    manager.wall_offset = self.random.millis(0, 7_200_000);
                }
            }
            9 => self.depose(until, self.now),
            10 => {
                // The former leader stays with the holder, on the smaller side.
                let others = (0..MACHINES).filter(|it| ![holder, leader].contains(it));
                self.cut(&[holder, leader], &Vec::from_iter(others), until);
                self.depose(self.now, until);
            }
            11 => self.depose(self.now, until),
            _ => {
                let is_fenced = self.random.chance(800);
                self.revise(any_node, is_fenced);
            }
        }
    }

    /// Cuts one or both directions.
    fn cut(&mut self, these: &[usize], those: &[usize], until: Duration) {
        let directions = [(true, true), (true, true), (true, false), (false, true)];
        let (there, back) = self.random.pick(&directions).unwrap_or_default();
        self.note(format_args!("cut until {until:?}: {these:?} to {those:?} {there}, back {back}"));
        for (&this, &that) in these.iter().flat_map(|it| std::iter::repeat(it).zip(those)) {
            if there {
                self.machines[this].cut_until[that] = until;
            }
            if back {
                self.machines[that].cut_until[this] = until;
            }
        }
    }

    fn depose(&mut self, election_at: Duration, steps_down_at: Duration) {
        let Some(machine) = self.leader.take() else { return };
        self.note(format_args!("manager {machine} loses its quorum"));
        self.managers.entry(machine).and_modify(|manager| manager.steps_down_at = steps_down_at);
        self.election_at = election_at;
    }

    fn crash(&mut self, index: usize, until: Duration, loses_power: bool) {
        self.note(format_args!("node {index} crashes, with its machine: {loses_power}"));
        let node = &mut self.nodes[index];
        node.daemon = None;
        node.ends_at = None;
        node.starts_at = until;
        if loses_power {
            node.has_container = false;
            node.lease = None;
        }
    }

    /// A daemon that is ending already goes on to stop its tasks.
    fn end_in_order(&mut self, index: usize, until: Duration) {
        self.note(format_args!("node {index} ends in order"));
        let ends_at = self.now + self.random.millis(0, 20_000);
        let node = &mut self.nodes[index];
        let Some(daemon) = &mut node.daemon else { return };
        let is_staying = daemon.holder.departure() == Departure::Staying;
        daemon.holder.depart(if is_staying { Departure::Leaving } else { Departure::Stopped });
        node.ends_at = Some(ends_at);
        node.starts_at = until;
    }
}
