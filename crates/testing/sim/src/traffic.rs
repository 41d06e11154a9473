//! Carries messages between machines: effects become events after the network's delay, or never.

use std::time::Duration;

use prost::Message as _;
use swarm_manager::raft_senders::{Listener, RaftSender, Refusal};
use swarm_proto::raftpb::Message;

use crate::chunks;
use crate::env::{Call, Effect};
use crate::membership::{machine_of, node_id};
use crate::net::{ConnId, Host};
use crate::world::{Event, World};

const BUSY_PER_MILLE: usize = 100;

impl World {
    pub(crate) fn deliver(&mut self, to: u64, body: &[u8]) {
        let Ok(message) = Message::decode(body) else { return };
        let from = message.from();
        let now = self.env.now;
        let sender = self.managers.get(&machine_of(from));
        let is_expired = sender.is_some_and(|machine| machine.membership.is_expired);
        let Some(process) = self.member(to) else { return };
        let tables = process.tables();
        let status = process.status();
        let listener = Listener { members: process.members(), tables: &tables, status: &status };
        let speaker = RaftSender { node_id: &node_id(machine_of(from)), is_expired };
        match listener.takes(speaker, &message) {
            Ok(true) => {
                process.step(now, from, body);
                // A busy member takes the message together with its next input.
                if !self.env.random.chance(BUSY_PER_MILLE) {
                    self.run_manager(machine_of(to), false);
                }
            }
            Err(Refusal::RemovedMember) => {
                if let Some(machine) = self.managers.get_mut(&machine_of(from))
                    && machine.membership.raft_id == Some(from)
                {
                    machine.membership.is_known_removed = true;
                }
            }
            Err(Refusal::Unconfirmed) => self.refresh_members(machine_of(to)),
            Ok(false) | Err(_) => {}
        }
    }

    pub(crate) fn deliver_call(&mut self, conn: ConnId, call: Call) {
        let Some(found) = self.net.conn(conn).cloned() else { return };
        let Some(machine) = self.managers.get_mut(&found.manager) else { return };
        if machine.boot != found.manager_boot {
            return;
        }
        if let Some(process) = &mut machine.process {
            process.call(&mut self.env, conn, &format!("w{}", found.worker), call);
            self.run_manager(found.manager, false);
        }
    }

    /// Breaks all connections of a machine. The other sides notice it at once, or only after a timeout.
    pub(crate) fn break_conns(&mut self, host: Host, is_silent: bool) {
        for conn in self.net.conns_of(host) {
            self.break_conn(conn, is_silent);
        }
    }

    fn break_conn(&mut self, id: ConnId, is_silent: bool) {
        let Some(conn) = self.net.drop_conn(id) else { return };
        let worker = conn.worker;
        let worker_max = if is_silent { 6000 } else { 20 };
        let pause = self.env.random.millis(1, worker_max);
        self.after(pause, Event::LostByWorker { worker, boot: conn.worker_boot, conn: id });
        let manager = conn.manager;
        let manager_max = if is_silent { 20_000 } else { 20 };
        let pause = self.env.random.millis(1, manager_max);
        self.after(pause, Event::LostByManager { manager, boot: conn.manager_boot, conn: id });
    }

    /// Executes the effects that processes have requested.
    pub(crate) fn execute_effects(&mut self) {
        while !self.env.effects.is_empty() {
            for effect in std::mem::take(&mut self.env.effects) {
                self.effect(effect);
            }
        }
    }

    fn effect(&mut self, effect: Effect) {
        match effect {
            Effect::Raft { from, to, body, is_snapshot } => self.send(from, to, &body, is_snapshot),
            Effect::Call { conn, call } => match self.stream(conn, true) {
                Some(at) => self.at(at, Event::Call { conn, call }),
                None => self.break_conn(conn, true),
            },
            Effect::Answer { conn, answer } => match self.stream(conn, false) {
                Some(at) => self.at(at, Event::Answer { conn, answer }),
                None => self.break_conn(conn, true),
            },
            Effect::Close { conn } => self.break_conn(conn, false),
            Effect::Done { request, outcome } => self.done(request, outcome),
            Effect::Timer { worker, boot, after, timer } => {
                self.after(after, Event::Timer { worker, boot, timer });
            }
        }
    }

    fn stream(&mut self, conn: ConnId, to_manager: bool) -> Option<Duration> {
        let random = &mut self.env.random;
        let transit = self.env.roughness.map(|roughness| roughness.transit(random));
        self.net.stream(self.env.now, random, conn, to_manager, transit.unwrap_or_default())
    }

    /// When the copies of a Raft message arrive; empty if it is lost.
    fn arrivals(&mut self, from: u64, to: u64, body: &[u8]) -> Vec<Duration> {
        let a = Host::Manager(machine_of(from));
        let b = Host::Manager(machine_of(to));
        let arrivals = self.net.datagram(self.env.now, &mut self.env.random, a, b);
        let Some(roughness) = self.env.roughness.filter(|_| !arrivals.is_empty()) else {
            return arrivals;
        };
        // The lane decides when the message arrives. The network's faults only lose or repeat it.
        let outbox = self.member(from).map(|process| process.outbox().clone());
        let time = outbox.and_then(|outbox| outbox.carry(&mut self.env, roughness, to, body));
        time.map_or_else(Vec::new, |time| vec![self.env.now + time; arrivals.len()])
    }

    fn send(&mut self, from: u64, to: u64, body: &[u8], is_snapshot: bool) {
        if let Ok(message) = Message::decode(body) {
            let checked = self.env.checks.leaders.see_message(&message);
            self.env.checks.expect(checked);
        }
        let arrivals = self.arrivals(from, to, body);
        let received = chunks::transfer(&mut self.env, body);
        if is_snapshot {
            let sent = !arrivals.is_empty() && !received.is_empty();
            self.env.note(format_args!("manager {from} sends {to} a snapshot (arrives: {sent})"));
            let time = Duration::from_millis(20) + self.env.round_trip();
            self.after(time, Event::SnapshotSent { from, to, sent });
        }
        self.maybe_restart_voter(machine_of(from), body);
        for at in arrivals {
            for body in &received {
                self.at(at, Event::Raft { to, body: body.clone() });
            }
        }
    }
}
