//! Injects faults. Their kinds and times depend only on the seed.

use std::collections::BTreeSet;
use std::time::Duration;

use raft::eraftpb::MessageType;

use crate::disk::DiskFault;
use crate::net::{Host, NetworkConditions};
use crate::world::{Event, World};

/// A manager's clock jumps by less than this in either direction.
const JUMP_MAX_MS: u64 = 7_200_000;

impl World {
    /// Injects a fault and schedules the next one.
    pub(crate) fn fault(&mut self) {
        if !self.env.has_faults {
            return;
        }
        // A release succeeds only if its tasks are left alone for some seconds.
        let is_lull = self.env.options.has_releases && self.env.random.chance(150);
        let (from, to) = if is_lull { (8000, 20_000) } else { (100, 2500) };
        let pause = self.env.random.millis(from, to);
        self.after(pause, Event::Fault);
        let managers: Vec<u64> = self.managers.keys().copied().collect();
        let workers: Vec<u64> = self.workers.keys().copied().collect();
        let (Some(manager), Some(worker)) =
            (self.env.random.pick(&managers), self.env.random.pick(&workers))
        else {
            return;
        };
        // Prefer the leader, because its faults matter most.
        let leader = self.leader().filter(|_| self.env.random.chance(500));
        let manager = leader.unwrap_or(manager);
        if self.env.options.expires_certificates && self.env.random.chance(150) {
            return self.expire_certificates(manager, &managers);
        }
        if self.env.options.is_rough && self.env.random.chance(100) {
            return self.stall_disk(manager);
        }
        match self.env.random.below(17) {
            0 => self.crash_manager(manager, true),
            1 => self.crash_manager(manager, false),
            2 => self.fail_disk(manager, DiskFault::Crash),
            3 => self.fail_disk(manager, DiskFault::Full),
            4 => self.crash_worker(worker, true),
            5 => self.crash_worker(worker, false),
            6 => self.split(),
            7 => self.isolate(manager),
            8 => self.degrade_network(),
            9 => self.jump_clock(manager),
            10 => self.transfer_leadership(manager),
            11 | 16 => self.disrupt_election(manager),
            12..=14 => self.change_members(manager),
            _ => self.kill_container(worker),
        }
    }

    fn crash_worker(&mut self, id: u64, is_power: bool) {
        let Some(worker) = self.workers.get_mut(&id).filter(|worker| worker.agent.is_some()) else {
            return;
        };
        if is_power {
            worker.crash(&mut self.env)
        } else {
            worker.stop_agent(&mut self.env)
        }
        self.break_conns(Host::Worker(id), is_power);
        let pause = self.env.random.millis(50, 12_000);
        self.after(pause, Event::StartWorker { worker: id });
    }

    /// Keeps managers offline until their certificates have expired, or restores one that was demoted long ago from its
    /// backup.
    fn expire_certificates(&mut self, manager: u64, managers: &[u64]) {
        match self.env.random.below(4) {
            0 => self.expire(manager),
            1 => managers.iter().for_each(|id| self.restore(*id)),
            _ => {
                managers.iter().for_each(|id| self.expire(*id));
                // Stop the leader after the managers have reconnected and some have new certificates.
                let pause = self.env.random.millis(1000, 5000);
                self.after(pause, Event::LoseLeader);
            }
        }
    }

    fn expire(&mut self, id: u64) {
        self.env.note(format_args!("the certificate of machine {id} expires"));
        if let Some(machine) = self.managers.get_mut(&id) {
            machine.membership.is_expired = machine.membership.certificate.is_some();
        }
        self.crash_manager(id, true);
    }

    /// Stops the leader, if there is one.
    pub(crate) fn lose_leader(&mut self) {
        if let Some(leader) = self.leader().filter(|_| self.env.has_faults) {
            self.crash_manager(leader, true);
        }
    }

    /// Stops the leader, and restarts the other managers repeatedly while they elect a new one.
    fn disrupt_election(&mut self, manager: u64) {
        let leader = self.leader().unwrap_or(manager);
        self.crash_manager(leader, false);
        let left = 5 + self.env.random.below(20);
        let pause = self.env.random.millis(500, 1500);
        self.after(pause, Event::RestartManagers { left });
    }

    /// Restarts a manager's process almost immediately, and schedules the next restart.
    pub(crate) fn restart_repeatedly(&mut self, left: usize) {
        if left == 0 || !self.env.has_faults {
            return;
        }
        let running: Vec<u64> = self
            .managers
            .values()
            .filter(|machine| machine.process.is_some())
            .map(|machine| machine.id)
            .collect();
        let moment = self.env.random.millis(1, 20);
        if let Some(id) = self.env.random.pick(&running) {
            let is_power = self.env.random.chance(500);
            self.restart_manager(id, is_power, moment);
        }
        let pause = self.env.random.millis(5, 120);
        self.after(pause, Event::RestartManagers { left: left - 1 });
    }

    /// In groups with frequent split votes, occasionally restarts a member right after it has voted: its promise must
    /// survive.
    pub(crate) fn maybe_restart_voter(&mut self, voter: u64, message: &[u8]) {
        if !self.env.has_faults || !self.group.has_split_votes() {
            return;
        }
        let Ok(message) = swarm_raft::wire::decode(message) else { return };
        let is_vote = message.get_msg_type() == MessageType::MsgRequestVoteResponse;
        if is_vote && !message.reject && self.env.random.chance(700) {
            let moment = self.env.random.millis(1, 5);
            self.restart_manager(voter, true, moment);
        }
    }

    /// The network without injected faults. It is slow in groups with frequent split votes, so that candidates overlap.
    pub(crate) fn normal_conditions(&self) -> NetworkConditions {
        let delay_max_ms = if self.env.has_faults && self.group.has_split_votes() { 60 } else { 5 };
        NetworkConditions { delay_max_ms, ..NetworkConditions::NORMAL }
    }

    fn hosts(&self) -> Vec<Host> {
        let managers = self.managers.keys().copied().map(Host::Manager);
        managers.chain(self.workers.keys().copied().map(Host::Worker)).collect()
    }

    /// Partitions the network. Sometimes one side still receives the other's messages.
    fn split(&mut self) {
        let hosts = self.hosts();
        let is_one_way = self.env.random.chance(300);
        let (left, right): (Vec<Host>, Vec<Host>) =
            hosts.into_iter().partition(|_| self.env.random.chance(500));
        let mut links = BTreeSet::new();
        for a in &left {
            for b in &right {
                links.insert((*a, *b));
                if !is_one_way {
                    links.insert((*b, *a));
                }
            }
        }
        let until = self.env.now + self.env.random.millis(500, 12_000);
        self.env.note(format_args!("split: {left:?} from {right:?}, one-way: {is_one_way}"));
        self.net.cut(links, until);
    }

    /// Isolates a manager completely or in one direction only.
    fn isolate(&mut self, id: u64) {
        let one = Host::Manager(id);
        let direction = self.env.random.below(3);
        let mut links = BTreeSet::new();
        for other in self.hosts().into_iter().filter(|other| *other != one) {
            if direction != 0 {
                links.insert((one, other));
            }
            if direction != 1 {
                links.insert((other, one));
            }
        }
        let until = self.env.now + self.env.random.millis(500, 12_000);
        self.env.note(format_args!("manager {id} is isolated ({direction})"));
        self.net.cut(links, until);
    }

    fn degrade_network(&mut self) {
        let conditions = NetworkConditions {
            loss_per_mille: self.env.random.below(300),
            double_per_mille: self.env.random.below(200),
            delay_max_ms: 1 + self.env.random.below(200) as u64,
        };
        self.env.note(format_args!("network: {conditions:?}"));
        self.net.conditions = conditions;
        let pause = self.env.random.millis(1000, 10_000);
        self.after(pause, Event::RestoreNetwork);
    }

    fn jump_clock(&mut self, id: u64) {
        let ahead_ms = self.env.random.below(2 * JUMP_MAX_MS as usize) as i64 - JUMP_MAX_MS as i64;
        self.env.note(format_args!("the clock of manager {id} is ahead by {ahead_ms} ms"));
        if let Some(machine) = self.managers.get_mut(&id) {
            machine.ahead_ms = ahead_ms;
        }
    }

    fn transfer_leadership(&mut self, to: u64) {
        let Some(leader) = self.leader() else { return };
        let Some(to) = self.process(to).map(|process| process.raft_id()) else { return };
        self.env.note(format_args!("manager {leader} hands over to {to}"));
        if let Some(process) = self.process(leader) {
            process.transfer(to);
            self.run_manager(leader, false);
        }
    }

    fn change_members(&mut self, manager: u64) {
        if self.env.random.chance(500) {
            self.operator.grow(&mut self.env.random)
        } else {
            self.operator.shrink(manager)
        }
    }

    fn kill_container(&mut self, id: u64) {
        let Some(worker) = self.workers.get_mut(&id) else { return };
        let running: Vec<String> = worker.engine.running().into_iter().collect();
        let Some(task) = running.get(self.env.random.below(running.len())) else { return };
        self.env.note(format_args!("worker {id}: the container of {} dies", &task[..6]));
        worker.container_dies(&mut self.env, task);
    }

    /// Ends all faults.
    pub(crate) fn end_faults(&mut self) {
        self.env.note(format_args!("all faults are over"));
        self.env.has_faults = false;
        self.net.restore();
        for machine in self.managers.values_mut() {
            machine.ahead_ms = 0;
            machine.next_flush_stuck_for = Duration::ZERO;
            machine.disk.set_fault(None);
        }
    }

    /// Starts to inject faults.
    pub(crate) fn start_faults(&mut self) {
        self.env.has_faults = true;
        self.net.conditions = self.normal_conditions();
        self.after(Duration::from_secs(3), Event::Fault);
    }
}
