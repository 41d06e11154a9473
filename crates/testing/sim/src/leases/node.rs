//! A node: the real holder and witness, with a disk, an engine that freezes, and the slot's task.

use std::time::Duration;

use swarm_proto::standby::{Fence, LeaseFile, RenewResponse, WitnessRequest};
use swarm_slot_copies::lease::{Clock, Departure, Holder, Question, RENEWAL_INTERVAL, Witness};

use super::Bug;
use super::world::{Event, SLOT, World, number};

/// How long the engine may take to freeze a container.
const FREEZING: Duration = Duration::from_millis(900);
/// A session delivers its assignments within this time, or breaks.
const ASSIGNMENT_MAX: Duration = Duration::from_secs(1);

/// The engine's two clocks. A lease ends as soon as one of them says so.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Time {
    uptime: Duration,
    wall: Duration,
}

impl Clock for Time {
    type End = Self;

    fn after(&self, left: Duration) -> Self {
        Self { uptime: self.uptime + left, wall: self.wall + left }
    }

    fn left(&self, end: Self) -> Duration {
        self.uptime.left(end.uptime).min(self.wall.left(end.wall))
    }
}

/// What ends with the daemon.
#[derive(Debug)]
pub(super) struct Daemon {
    pub(super) holder: Holder<Time>,
    witness: Witness,
    next_renewal: Duration,
    /// It takes no answers to the questions of an earlier daemon.
    questions: Vec<Question<Time>>,
}

#[derive(Debug, Default)]
pub(super) struct Node {
    pub(super) daemon: Option<Daemon>,
    /// When a daemon that is ending in order has ended.
    pub(super) ends_at: Option<Duration>,
    pub(super) starts_at: Duration,
    pub(super) wall_offset: Duration,
    /// The lease that the engine enforces.
    pub(super) lease: Option<Time>,
    pub(super) has_container: bool,
    /// The task's record survives a power cut, which is the worst case.
    is_assigned: bool,
    /// Assignments arrive in order.
    assigned_at: Duration,
    file: LeaseFile,
}

impl World {
    pub(super) fn is_writing(&self, node: usize) -> bool {
        let Node { has_container, lease, .. } = self.nodes[node];
        has_container
            && lease.is_none_or(|end| !self.time(node).left(end.after(FREEZING)).is_zero())
    }

    pub(super) fn on_node(&mut self, from: usize, node: usize, event: Event) {
        if self.nodes[node].ends_at.take_if(|at| *at <= self.now).is_some() {
            self.nodes[node].daemon = None;
        }
        let Some(mut daemon) = self.nodes[node].daemon.take().or_else(|| self.start(node)) else {
            return;
        };
        let before = daemon.holder.held().get(SLOT).map_or_default(|held| held.end);
        let replies = self.react(&mut daemon, from, node, event);
        self.apply(node, &mut daemon, before);
        self.nodes[node].daemon = Some(daemon);
        replies.into_iter().for_each(|(to, event)| self.send(node, to, event));
    }

    fn time(&self, node: usize) -> Time {
        let uptime = self.uptime(node);
        Time { uptime, wall: uptime + self.nodes[node].wall_offset }
    }

    fn start(&mut self, node: usize) -> Option<Daemon> {
        if self.now < self.nodes[node].starts_at {
            return None;
        }
        self.note(format_args!("node {node} starts"));
        let LeaseFile { held, witnessed, revoked } = self.nodes[node].file.clone();
        Some(Daemon {
            holder: Holder::new(held),
            witness: Witness::new(witnessed, revoked, self.uptime(node)),
            next_renewal: self.now,
            questions: Vec::new(),
        })
    }

    /// Returns the messages to send once the disk is up to date.
    fn react(
        &mut self,
        daemon: &mut Daemon,
        from: usize,
        node: usize,
        event: Event,
    ) -> Vec<(usize, Event)> {
        let now = self.time(node);
        let reply = match event {
            Event::Tick => return self.ask(daemon, node),
            Event::LeaderAnswer(question, answer) => {
                self.hear(daemon, node, question, &answer, Holder::hear_leader);
                None
            }
            Event::WitnessAnswer(question, answer) => {
                self.hear(daemon, node, question, &answer, Holder::hear_witness);
                None
            }
            Event::WitnessRequest(question) => {
                let request = WitnessRequest { fences: question.fences.clone() };
                let answer = daemon.witness.renew(&from.to_string(), request, now.uptime);
                if !answer.granted.is_empty() {
                    self.report.witnessed += 1;
                    self.note(format_args!("witness {node} grants to {from}"));
                }
                Some(Event::WitnessAnswer(question, answer))
            }
            Event::Assignment { is_assigned, sent } if self.now < sent + ASSIGNMENT_MAX => {
                let node = &mut self.nodes[node];
                if sent >= node.assigned_at {
                    node.is_assigned = is_assigned;
                    node.assigned_at = sent;
                }
                None
            }
            Event::Witness(fence) => {
                daemon.witness.accept(&fence);
                None
            }
            Event::Snapshot(fence @ Fence { term, .. }) => {
                daemon.holder.confirm(fence, &now).is_ok().then_some(Event::Fenced { term })
            }
            Event::Revoke(fence) => {
                let left = daemon.witness.revoke(&fence, now.uptime);
                self.note(format_args!(
                    "witness {node} revokes {}, with {left:?} left",
                    fence.term
                ));
                Some(Event::Revoked { term: fence.term, left })
            }
            _ => None,
        };
        reply.map(|reply| (from, reply)).into_iter().collect()
    }

    fn ask(&mut self, daemon: &mut Daemon, node: usize) -> Vec<(usize, Event)> {
        let now = self.time(node);
        let is_release = daemon.holder.departure() == Departure::Leaving;
        if daemon.holder.held().is_empty() || (self.now < daemon.next_renewal && !is_release) {
            return Vec::new();
        }
        daemon.next_renewal = self.now + RENEWAL_INTERVAL;
        let mut requests = Vec::new();
        let leaders: Vec<_> = self.managers.keys().copied().collect();
        if let Some(leader) = self.random.pick(&leaders) {
            let question = daemon.holder.ask_leader(&now);
            daemon.questions.push(question.clone());
            requests.push((leader, Event::Request { question, is_release }));
        }
        let questions = daemon.holder.ask_witnesses(&now);
        for question in questions.into_iter().filter(|_| !self.has(Bug::SkipsWitness)) {
            daemon.questions.push(question.clone());
            requests
                .push((number(&question.fences[0].witness_id), Event::WitnessRequest(question)));
        }
        requests
    }

    fn hear(
        &self,
        daemon: &mut Daemon,
        node: usize,
        mut question: Question<Time>,
        answer: &RenewResponse,
        hear: fn(&mut Holder<Time>, &Question<Time>, &RenewResponse, &Time),
    ) {
        let Some(index) = daemon.questions.iter().rposition(|it| *it == question) else { return };
        daemon.questions.swap_remove(index);
        let now = self.time(node);
        if self.has(Bug::CountsFromAnswer) && !answer.granted.is_empty() {
            question = daemon.holder.ask_leader(&now);
        }
        hear(&mut daemon.holder, &question, answer, &now);
    }

    /// Takes the daemon's decisions to the disk, the engine and the task. `before` is the lease's end before the event.
    fn apply(&mut self, index: usize, daemon: &mut Daemon, before: Time) {
        let now = self.time(index);
        let forgets = self.has(Bug::ForgetsRevocation);
        let node = &mut self.nodes[index];
        if daemon.holder.held().get(SLOT).is_some_and(|held| held.is_ended()) {
            node.has_container = false;
            node.lease = Some(Time::default());
            if !node.is_assigned {
                daemon.holder.forget_ended(SLOT, &now);
            }
        }
        let held = daemon.holder.held().get(SLOT);
        node.file = LeaseFile {
            held: held.map(|held| held.fence.clone()).into_iter().collect(),
            witnessed: daemon.witness.duties(),
            revoked: if forgets { Vec::new() } else { daemon.witness.revoked() },
        };
        // The lease of the previous daemon runs on until it is renewed.
        node.lease = held.map(|held| node.lease.filter(|_| held.end == before).unwrap_or(held.end));
        let has_lease = node.lease.is_none_or(|end| !now.left(end).is_zero());
        let may_run = node.is_assigned && daemon.holder.departure() != Departure::Stopped;
        let had_container = node.has_container;
        node.has_container = may_run && (had_container || has_lease);
        if node.has_container && !had_container {
            self.note(format_args!("node {index} starts the task"));
        }
    }
}
