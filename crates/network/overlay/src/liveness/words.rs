//! Asks other nodes which of their tasks have ended, and answers their questions.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use swarm_proto::endpoints::EndpointRecord;
use swarm_proto::id::NetworkId;
use swarm_proto::liveness::message::Kind;
use swarm_proto::liveness::{Answer, Backend, Notice, Question};
use swarm_proto::network::recipient;

use super::signatures::Signatures;
use super::{Carrier, Step};
use crate::node_number::NodeNumber;

/// So many backends and a signature fit into the smallest MTU.
const BACKENDS_PER_QUESTION: usize = 28;
/// A question is asked in so many rounds until it is answered. An older daemon never answers.
const ATTEMPTS: u8 = 8;
/// An answer counts for so many rounds after its question.
const ANSWER_ROUNDS_MAX: u64 = 4;
/// The rounds after a task's end in which the others get a notice. A leader usually tells them before the first.
const NOTICE_ROUNDS: std::ops::RangeInclusive<u64> = 1..=6;
/// A task that has ended is asked about once in so many rounds, since it may become ready again.
const RECHECK_ROUNDS: u64 = 2;
/// A node without a notice is asked once in so many rounds. That matters only if all of its notices were lost.
const VISIT_ROUNDS: u64 = 8;

/// A network's ID, and a node on it.
type Host = (NetworkId, NodeNumber);

#[derive(Debug)]
pub(super) struct Words {
    signatures: Signatures,
    round: u64,
    nonce: u64,
    /// The nodes to ask in the next round, with the number of attempts left.
    due: BTreeMap<Host, u8>,
    /// By nonce.
    open: BTreeMap<u64, Asked>,
    /// The round in which each task of this node was first seen to have ended, while the managers still send to it.
    own_ended: BTreeMap<(NetworkId, Ipv4Addr), u64>,
    /// The last node that had its turn.
    visited: Option<Host>,
}

#[derive(Debug)]
struct Asked {
    host: Host,
    backends: Vec<Backend>,
    round: u64,
}

impl Words {
    pub(super) fn new(signatures: Signatures, seed: u64) -> Self {
        Self {
            signatures,
            round: 0,
            nonce: seed,
            due: BTreeMap::new(),
            open: BTreeMap::new(),
            own_ended: BTreeMap::new(),
            visited: None,
        }
    }

    pub(super) fn ask_soon(&mut self, carrier: &Carrier<'_>, node: NodeNumber) {
        if carrier.backends_on(node).next().is_some() {
            self.due.insert((carrier.id.into(), node), ATTEMPTS);
        }
    }

    pub(super) fn answer(
        &mut self,
        step: &mut Step<'_>,
        position: usize,
        from: NodeNumber,
        question: Question,
    ) {
        let carrier = &step.carriers[position];
        let asked = question.backends.into_iter().take(BACKENDS_PER_QUESTION);
        let ended = asked.filter(|backend| !is_served_here(carrier, *backend)).collect();
        let answer = Answer { nonce: question.nonce, ended, signature: Vec::new() };
        if let Some(answer) = self.signatures.sign(carrier, from, answer) {
            step.send(position, from, Kind::Answer(answer));
        }
    }

    /// Suspends or resumes the backends that a question was about. A node's word counts only for its own.
    pub(super) fn believe(
        &mut self,
        step: &mut Step<'_>,
        position: usize,
        from: NodeNumber,
        answer: &Answer,
    ) {
        let carrier = &step.carriers[position];
        let is_awaited = self
            .open
            .get(&answer.nonce)
            .is_some_and(|asked| asked.host.0.as_str() == carrier.id && asked.host.1 == from);
        if !is_awaited || !self.signatures.is_from(carrier, from, answer) {
            return;
        }
        let Some(asked) = self.open.remove(&answer.nonce) else { return };
        if !self.open.values().any(|other| other.host == asked.host && other.round == asked.round) {
            self.due.remove(&asked.host);
        }
        let ended = step.suspensions.ended.entry(carrier.id.into()).or_default();
        for record in
            carrier.backends_on(from).filter(|record| asked.backends.contains(&backend(record)))
        {
            let address = record.address.into();
            let is_changed = if answer.ended.contains(&backend(record)) {
                ended.insert(address, record.clone()).is_none()
            } else {
                ended.remove(&address).is_some()
            };
            if is_changed {
                step.changes.add(carrier.id, carrier.network.parts_of(address));
            }
        }
    }

    pub(super) fn round(&mut self, step: &mut Step<'_>) {
        self.round += 1;
        self.open.retain(|_, asked| self.round - asked.round <= ANSWER_ROUNDS_MAX);
        self.give_notice(step);
        let mut hosts: BTreeSet<Host> = self.due.keys().cloned().collect();
        self.due.retain(|_, left| {
            *left -= 1;
            *left > 0
        });
        if self.round.is_multiple_of(RECHECK_ROUNDS) {
            for (id, ended) in &step.suspensions.ended {
                hosts
                    .extend(ended.values().map(|record| (id.clone(), NodeNumber::of(record.node))));
            }
        }
        if self.round.is_multiple_of(VISIT_ROUNDS) {
            hosts.extend(self.next_visit(step.carriers));
        }
        hosts.into_iter().for_each(|host| self.ask(step, host));
    }

    fn ask(&mut self, step: &mut Step<'_>, host: Host) {
        let Some(position) = step.carriers.iter().position(|carrier| carrier.id == host.0.as_str())
        else {
            return;
        };
        let backends: Vec<Backend> =
            step.carriers[position].backends_on(host.1).map(backend).collect();
        for backends in backends.chunks(BACKENDS_PER_QUESTION).filter(|_| host.1 != step.view.own) {
            self.nonce = self.nonce.wrapping_add(1);
            self.open.insert(
                self.nonce,
                Asked { host: host.clone(), backends: backends.to_vec(), round: self.round },
            );
            step.send(
                position,
                host.1,
                Kind::Question(Question { nonce: self.nonce, backends: backends.to_vec() }),
            );
        }
    }

    /// Tells the other nodes to ask, if a task here has ended and the managers have not taken it out.
    fn give_notice(&mut self, step: &mut Step<'_>) {
        let before = std::mem::take(&mut self.own_ended);
        for (position, carrier) in step.carriers.iter().enumerate() {
            let mut has_news = false;
            let own = carrier.backends_on(step.view.own);
            for record in own.filter(|record| !is_served_here(carrier, backend(record))) {
                let key = (carrier.id.into(), record.address.into());
                let since = before.get(&key).copied().unwrap_or(self.round);
                has_news |= NOTICE_ROUNDS.contains(&(self.round - since));
                self.own_ended.insert(key, since);
            }
            if has_news {
                step.broadcast(position, &Kind::Notice(Notice {}));
            }
        }
    }

    /// The node whose turn it is. This makes up for lost notices, and serves a node that alone has no manager.
    fn next_visit(&mut self, carriers: &[Carrier<'_>]) -> Option<Host> {
        let first = carriers.first()?;
        let (id, node) = self.visited.take().unwrap_or_else(|| (first.id.into(), first.view.own));
        let later = carriers.iter().filter(|carrier| carrier.id >= id.as_str());
        let starts = later
            .map(|carrier| (carrier, if carrier.id == id.as_str() { node } else { NodeNumber(0) }));
        let mut starts = starts.chain(carriers.iter().map(|carrier| (carrier, NodeNumber(0))));
        self.visited =
            starts.find_map(|(carrier, from)| Some((carrier.id.into(), carrier.node_after(from)?)));
        self.visited.clone()
    }
}

fn backend(record: &EndpointRecord) -> Backend {
    Backend { address: record.address, recipient: recipient(&record.service_id) }
}

/// Whether a container of this node takes the connections for a backend.
fn is_served_here(carrier: &Carrier<'_>, asked: Backend) -> bool {
    let address = asked.address.into();
    let recorded =
        || carrier.network.endpoints.get(&address).map(|record| backend(record).recipient);
    carrier.locals.get(&address).is_some_and(|local| {
        local.is_ready != Some(false)
            && local.recipient.or_else(recorded).is_none_or(|own| own == asked.recipient)
    })
}
