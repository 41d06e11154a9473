//! The managers' machines: starting, running, crashing and restarting them.

use std::time::Duration;

use swarm_ca::Role;
use swarm_raft::{RaftConfig, RaftError};

use crate::disk::DiskFault;
use crate::group::{config, context};
use crate::manager::{Manager, Process};
use crate::membership::{Membership, machine_of};
use crate::net::Host;
use crate::operator_plan::FIRST_MANAGER;
use crate::violation::violation;
use crate::world::{Event, World};

impl World {
    /// Adds a machine for a manager, which joins with a token for this role.
    pub(crate) fn add_machine(&mut self, id: u64, token: Role) {
        let membership = Membership::with_token(token);
        self.managers.insert(id, Manager::new(id, &self.env, membership));
        self.maintain(id);
    }

    pub(crate) fn process(&mut self, id: u64) -> Option<&mut Process> {
        self.managers.get_mut(&id)?.process.as_mut()
    }

    /// The process of the member with this raft ID.
    pub(crate) fn member(&mut self, raft_id: u64) -> Option<&mut Process> {
        self.process(machine_of(raft_id)).filter(|process| process.raft_id() == raft_id)
    }

    /// Runs a manager until it has nothing to do. If it fails, it is stopped and restarted later.
    pub(crate) fn run_manager(&mut self, id: u64, ticked: bool) {
        let Some(machine) = self.managers.get_mut(&id) else { return };
        let Some(process) = &mut machine.process else { return };
        if let Err(error) = process.work(&mut self.env, machine.ahead_ms, ticked) {
            return self.failed(id, &error);
        }
        if let Some(roughness) = self.env.roughness
            && process.begins_flush()
        {
            let stuck_for = std::mem::take(&mut machine.next_flush_stuck_for);
            let time = roughness.flush_time(&mut self.env.random).max(stuck_for);
            let boot = machine.boot;
            self.after(time, Event::Flushed { manager: id, boot });
        }
    }

    /// Ends a slow flush, unless its process has ended first.
    pub(crate) fn flushed(&mut self, id: u64, boot: u64) {
        let machine = self.managers.get_mut(&id).filter(|machine| machine.boot == boot);
        let Some(process) = machine.and_then(|machine| machine.process.as_mut()) else { return };
        match process.end_flush() {
            Ok(()) => self.run_manager(id, false),
            Err(error) => self.failed(id, &error),
        }
    }

    /// Makes a manager's next flush take many seconds.
    pub(crate) fn stall_disk(&mut self, id: u64) {
        let time = self.env.random.millis(2000, 15_000);
        self.env.note(format_args!("the next flush of manager {id} takes {time:?}"));
        if let Some(machine) = self.managers.get_mut(&id) {
            machine.next_flush_stuck_for = time;
        }
    }

    fn failed(&mut self, id: u64, error: &RaftError) {
        let is_disk = matches!(error, RaftError::Log(_));
        self.env.note(format_args!("manager {id} fails: {error}"));
        if !is_disk {
            self.env.checks.expect(Err(violation!(
                "members fail only because of disks: {id} failed with {error:?}"
            )));
        }
        self.crash_manager(id, true);
    }

    /// Simulates a power cut of a manager's machine, or only the end of its process. It restarts later.
    pub(crate) fn crash_manager(&mut self, id: u64, is_power: bool) {
        let pause = self.env.random.millis(50, 8000);
        self.restart_manager(id, is_power, pause);
    }

    /// As [`World::crash_manager`], with this delay before the restart.
    pub(crate) fn restart_manager(&mut self, id: u64, is_power: bool, pause: Duration) {
        let Some(machine) = self.managers.get_mut(&id) else { return };
        if machine.process.take().is_none() {
            return;
        }
        if is_power {
            machine.disk.crash(&mut self.env.random)
        } else {
            machine.disk.flush()
        }
        machine.is_up = false;
        self.env.note(format_args!("manager {id} stops (power cut: {is_power})"));
        self.break_conns(Host::Manager(id), is_power);
        self.after(pause, Event::StartMachine { machine: id });
    }

    pub(crate) fn start_manager(&mut self, id: u64) {
        let group = self.group;
        let Some(machine) =
            self.managers.get_mut(&id).filter(|machine| machine.is_up && machine.process.is_none())
        else {
            return;
        };
        let Some(raft_id) = machine.membership.raft_id else { return };
        let config: RaftConfig = config(raft_id, group);
        let is_first_manager = Membership::first_manager(FIRST_MANAGER).raft_id == Some(raft_id);
        let config = if is_first_manager { config.founding(context(raft_id)) } else { config };
        if let Err(error) = machine.start(&mut self.env, config) {
            if matches!(error, RaftError::Log(_)) {
                machine.disk.crash(&mut self.env.random);
                machine.is_up = false;
                self.env.note(format_args!("manager {id} cannot start: {error:?}"));
                return self.after(Duration::from_secs(1), Event::StartMachine { machine: id });
            }
            let what = violation!("members can restart: {id} cannot: {error:?}");
            return self.env.checks.expect(Err(what));
        }
        let boot = machine.boot;
        let first = self.env.random.millis(1, 100);
        self.after(first, Event::Tick { manager: id, boot });
        self.run_manager(id, false);
    }

    /// The leader of the latest term.
    pub(crate) fn leader(&self) -> Option<u64> {
        let status = |machine: &Manager| machine.process.as_ref().map(|process| process.status());
        let serving = self.managers.values().filter_map(status).filter(|status| status.serving);
        serving.max_by_key(|status| status.term).map(|status| machine_of(status.id))
    }

    /// Makes a manager's disk fail.
    pub(crate) fn fail_disk(&mut self, id: u64, fault: DiskFault) {
        if let Some(machine) = self.managers.get(&id) {
            machine.disk.set_fault(Some(fault));
        }
        if fault == DiskFault::Full {
            let pause = self.env.random.millis(100, 8000);
            self.after(pause, Event::FreeDisk { manager: id });
        }
    }
}
