//! Maintains a machine's membership in the cluster: its certificate, and whether it runs a manager. It polls, but
//! otherwise behaves like `swarm_node`'s follower and manager supervisor. Its calls go to the real CA service, except for
//! the signature.

use std::time::Duration;

use swarm_ca::Role;
use swarm_manager::roles;
use swarm_proto::v1::{Node, RaftMember};
use swarm_raft::MemberChange;
use swarm_store::Error;
use tokio::sync::oneshot::error::TryRecvError;

use crate::disk::Disk;
use crate::group::context;
use crate::membership::{Backup, Joining, machine_of, node_id};
use crate::net::Host;
use crate::options::Bug;
use crate::world::{Event, World};

/// The same as the group's: a membership change that takes longer is given up.
const CHANGE_MAX: Duration = Duration::from_secs(5);
/// The pause after a manager was not admitted.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// The same as the supervisor's: a removed manager first waits for its new certificate.
const ROLE_CHANGE_MAX: Duration = Duration::from_secs(5);

impl World {
    /// Maintains a machine's certificate and manager, and schedules the next time.
    pub(crate) fn maintain(&mut self, id: u64) {
        let pause = self.env.random.millis(100, 400);
        self.after(pause, Event::Maintain { machine: id });
        if self.managers.get(&id).is_some_and(|machine| machine.is_up) {
            self.follow_certificate(id);
            self.announce(id);
            self.follow_role(id);
        }
    }

    /// The leader, if the machine can reach it through any manager, which forwards calls. Sets the clock to the leader's.
    fn reach(&mut self, id: u64) -> Option<u64> {
        let by = self.any_manager()?;
        let status = self.process(by)?.status();
        let to = if status.serving { by } else { machine_of(status.leader?) };
        let is_through = self.is_through(&[(id, by), (by, to), (to, by), (by, id)]);
        let ahead_ms = self.managers.get(&to)?.ahead_ms;
        crate::clock::set(self.env.now, ahead_ms);
        self.process(to).filter(|process| is_through && process.status().serving)?;
        Some(to)
    }

    fn any_manager(&mut self) -> Option<u64> {
        let running = self.managers.values().filter(|machine| machine.process.is_some());
        let running: Vec<u64> = running.map(|machine| machine.id).collect();
        self.env.random.pick(&running)
    }

    /// Whether a call and its answer arrive on all of these hops.
    fn is_through(&mut self, hops: &[(u64, u64)]) -> bool {
        hops.iter().filter(|(from, to)| from != to).all(|(from, to)| {
            let from = Host::Manager(*from);
            let to = Host::Manager(*to);
            !self.net.datagram(self.env.now, &mut self.env.random, from, to).is_empty()
        })
    }

    /// Makes the certificate match the role that the cluster gives this node.
    fn follow_certificate(&mut self, id: u64) {
        let Some(leader) = self.reach(id) else { return };
        let Some(store) = self.process(leader).map(|process| process.store()) else { return };
        let now = self.env.now;
        let Some(membership) = self.managers.get_mut(&id).map(|machine| &mut machine.membership)
        else {
            return;
        };
        let role = store.view().get::<Node>(&node_id(id)).map(|node| node.role);
        match (role, membership.request.as_ref()) {
            (None, _) => membership.admit(id, &store, now),
            (Some(_), Some(wanted)) if wanted.until > now => {
                let fetched = membership.fetch(id, &store);
                if let Some(role) = fetched {
                    self.env.note(format_args!("machine {id} has a certificate for a {role}"));
                }
            }
            (Some(role), _)
                if membership.is_expired
                    || membership.certificate.is_none_or(|own| own.to_proto() as i32 != role) =>
            {
                membership.renew(id, &store, now);
            }
            _ => membership.request = None,
        }
        self.run_manager(leader, false);
    }

    /// A manager that does not know itself to be a voter contacts the leader, which may know that it was removed. Like
    /// `swarm_manager`'s presence.
    fn announce(&mut self, id: u64) {
        let Some(process) = self.process(id) else { return };
        let raft_id = process.raft_id();
        if process.status().voters.contains(&raft_id) {
            return;
        }
        let Some(leader) = self.reach(id) else {
            if let Some(by) = self.recognised_by(id, raft_id) {
                self.introduce(id, by);
            }
            return;
        };
        self.introduce(id, leader);
        let is_removed =
            |process: &mut crate::manager::Process| process.members().is_removed(raft_id);
        if self.process(leader).is_some_and(is_removed)
            && let Some(machine) = self.managers.get_mut(&id)
        {
            machine.membership.is_known_removed = true;
        }
    }

    /// A manager that received a message from an unknown leader asks another manager for the list of members.
    pub(crate) fn refresh_members(&mut self, id: u64) {
        let Some(leader) = self.reach(id).filter(|leader| *leader != id) else { return };
        self.env.note(format_args!("manager {id} asks for the list of managers"));
        self.introduce(id, leader);
    }

    /// Restores a demoted machine's files from the time when it was a manager: certificate, raft ID and log.
    pub(crate) fn restore(&mut self, id: u64) {
        let Some(machine) = self.managers.get_mut(&id) else { return };
        let is_manager =
            machine.membership.raft_id.is_some() || machine.membership.joining.is_some();
        let Some(Backup { raft_id, disk }) = machine.membership.backup.take_if(|_| !is_manager)
        else {
            return;
        };
        machine.disk = disk;
        machine.membership.raft_id = Some(raft_id);
        machine.membership.certificate = Some(Role::Manager);
        machine.membership.is_expired = self.env.random.chance(500);
        machine.membership.request = None;
        self.env
            .note(format_args!("machine {id} is member {raft_id} again, restored from a backup"));
        self.start_manager(id);
    }

    /// Starts or stops the manager according to the certificate.
    pub(crate) fn follow_role(&mut self, id: u64) {
        let now = self.env.now;
        let Some(machine) = self.managers.get_mut(&id) else { return };
        let is_manager = machine.membership.certificate == Some(Role::Manager);
        let removed = |process: &crate::manager::Process| process.is_removed();
        let is_removed =
            machine.membership.is_known_removed || machine.process.as_ref().is_some_and(removed);
        match (is_manager, machine.membership.raft_id) {
            (false, None) => {}
            (false, Some(_)) => self.remove_manager(id),
            (true, Some(_)) if is_removed => {
                self.remove_manager(id);
                if let Some(machine) = self.managers.get_mut(&id) {
                    machine.membership.retry_at = now + ROLE_CHANGE_MAX;
                }
            }
            (true, Some(_)) => self.start_manager(id),
            (true, None) if machine.membership.joining.is_some() => self.follow_joining(id),
            (true, None) if machine.membership.retry_at <= now => self.join(id),
            (true, None) => {}
        }
    }

    fn follow_joining(&mut self, id: u64) {
        let now = self.env.now;
        let is_lost = self.env.options.loses_admissions;
        let Some(membership) = self.managers.get_mut(&id).map(|machine| &mut machine.membership)
        else {
            return;
        };
        let Some(joining) = &mut membership.joining else { return };
        match joining.admitted.try_recv() {
            Ok(Ok(_)) if !is_lost => {
                let by = joining.by;
                membership.joining = None;
                self.complete_join(id, by);
            }
            Err(TryRecvError::Empty) if joining.until > now => {}
            _ => {
                membership.joining = None;
                membership.retry_at = now + RETRY_PAUSE;
            }
        }
    }

    /// A manager confirms that the machine joined with its chosen raft ID, and sends the list of members.
    fn complete_join(&mut self, id: u64, by: u64) {
        if let Some(machine) = self.managers.get_mut(&id) {
            machine.membership.raft_id = machine.membership.chosen.take();
        }
        self.start_manager(id);
        self.introduce(id, by);
    }

    /// Copies the list of members from another manager.
    fn introduce(&mut self, id: u64, by: u64) {
        let members = self.process(by).map(|process| process.members().list());
        if let Some(process) = self.process(id) {
            process.members().introduce(members.unwrap_or_default());
        }
    }

    /// A manager that knows no leader but has a member with this raft ID.
    fn recognised_by(&mut self, id: u64, raft_id: u64) -> Option<u64> {
        let by = self.any_manager().filter(|by| *by != id)?;
        let is_through = self.is_through(&[(id, by), (by, id)]);
        let process = self.process(by).filter(|_| is_through)?;
        let is_known = process.members().get(raft_id).is_some();
        (process.status().leader.is_none() && is_known).then_some(by)
    }

    /// Asks the leader to join the group. The leader does the same as the `RaftMembership` service.
    fn join(&mut self, id: u64) {
        let now = self.env.now;
        let admits_anybody = self.env.options.bug == Some(Bug::AdmitAnybody);
        let Some(membership) = self.managers.get_mut(&id).map(|machine| &mut machine.membership)
        else {
            return;
        };
        let chosen = membership.chosen.unwrap_or_else(|| membership.next_raft_id(id));
        membership.chosen = Some(chosen);
        let Some(leader) = self.reach(id) else {
            if let Some(by) = self.recognised_by(id, chosen) {
                self.env.note(format_args!("machine {id} learns that it is member {chosen}"));
                self.complete_join(id, by);
            }
            return;
        };
        let Some(machine) = self.managers.get_mut(&id) else { return };
        machine.membership.retry_at = now + RETRY_PAUSE;
        let Some(process) = self.process(leader) else { return };
        let node = node_id(id);
        if !admits_anybody && !roles::may_join(&process.tables(), &node) {
            return;
        }
        if process.members().is_removed(chosen) {
            if let Some(machine) = self.managers.get_mut(&id) {
                machine.membership.chosen = None;
            }
            return;
        }
        let known = process.members().list().into_iter().find(|member| member.node_id == node);
        if known.as_ref().is_some_and(|member| member.raft_id == chosen) {
            return self.complete_join(id, leader);
        }
        if let Some(lost) = known {
            if process.can_remove(now, lost.raft_id) {
                drop(process.change(MemberChange::Removed { id: lost.raft_id }));
            }
            return self.run_manager(leader, false);
        }
        let admitted = process.change(MemberChange::Added { id: chosen, context: context(chosen) });
        self.env.note(format_args!("machine {id} asks manager {leader} to join as {chosen}"));
        if let Some(machine) = self.managers.get_mut(&id) {
            let until = now + CHANGE_MAX;
            machine.membership.joining = Some(Joining { by: leader, admitted, until });
        }
        self.run_manager(leader, false);
    }

    /// Stops the manager for good, and removes its log.
    fn remove_manager(&mut self, id: u64) {
        self.env.note(format_args!("machine {id} no longer runs a manager"));
        let bug = self.env.options.bug;
        if let Some(machine) = self.managers.get_mut(&id) {
            machine.process = None;
            let disk = std::mem::replace(&mut machine.disk, Disk::new(bug));
            let raft_id = machine.membership.raft_id.take();
            machine.membership.backup = raft_id.map(|raft_id| Backup { raft_id, disk });
            machine.membership.is_known_removed = false;
        }
        self.break_conns(Host::Manager(id), false);
    }
}

/// Changes the desired role of a machine's node. Refuses the same changes as the control service.
pub(crate) fn set_role(
    process: &mut crate::manager::Process,
    now: Duration,
    machine: u64,
    role: Role,
) -> Result<(), Error> {
    let node = node_id(machine);
    let tables = process.tables();
    let Some(stored) = tables.get::<Node>(&node) else { return Ok(()) };
    if roles::desired(stored) == role.to_proto() as i32 {
        return Ok(());
    }
    let member = process.members().list().into_iter().find(|member| member.node_id == node);
    let can_go = |member: RaftMember| process.can_remove(now, member.raft_id);
    if role == Role::Worker && !member.is_some_and(can_go) {
        return Ok(());
    }
    let mut changed = Node::clone(stored);
    changed.spec.get_or_insert_default().desired_role = role.to_proto() as i32;
    process.store().propose(|transaction| transaction.update(changed)).map(|_| ())
}
