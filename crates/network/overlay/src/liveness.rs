//! Notices dead nodes and ended tasks without a manager. Pure: the time and the frames that arrive are arguments.
//!
//! ```text
//! probes ──> silence: which tunnels don't answer? ──┐
//! questions ──> words: which tasks have ended? ─────┴──> Suspensions ──> plan
//! ```
//!
//! At rest, a node sends the same few frames in each round, however many nodes there are. It watches its successors in a
//! ring of node numbers, and visits one other node in turn. When it finds a fault, it tells all nodes to look for
//! themselves. `docs/decisions/0007-suspended-backends.md` has the reasons.

mod carrier;
mod signatures;
mod silence;
mod stand_ins;
#[cfg(test)]
mod tests;
mod words;

use std::collections::{BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use swarm_proto::id::NetworkId;
use swarm_proto::liveness::message::Kind;
use swarm_wireguard::PrivateKey;

use crate::node_number::NodeNumber;
use crate::probe::Received;
use crate::suspensions::Suspensions;
use crate::view::{Changes, OverlayView};
pub(crate) use carrier::Carrier;
use signatures::Signatures;
use silence::Silence;
use words::Words;

/// The time between two rounds. With the time that a verdict takes, it must stay well below 2 s.
pub(crate) const ROUND: Duration = Duration::from_millis(250);

/// How many nodes of a new network are visited in one round. A daemon that restarts has forgotten its suspensions, and
/// must not wait for the usual turn. More would exceed WireGuard's limit of handshakes.
const FIRST_VISITS_PER_ROUND: usize = 32;

/// What one step reads and changes.
pub(crate) struct Step<'a> {
    pub(crate) now: Instant,
    pub(crate) view: &'a OverlayView,
    /// The networks that can carry frames, by ID.
    pub(crate) carriers: &'a [Carrier<'a>],
    pub(crate) suspensions: &'a mut Suspensions,
    /// The parts that must be planned again.
    pub(crate) changes: &'a mut Changes,
    pub(crate) outbox: Vec<Outgoing>,
}

/// A frame to send.
#[derive(Debug)]
pub(crate) struct Outgoing {
    /// The position of its network among the carriers.
    pub(crate) carrier: usize,
    pub(crate) to: NodeNumber,
    pub(crate) content: Content,
}

#[derive(Debug)]
pub(crate) enum Content {
    Probe,
    RoutineProbe,
    Message(Kind),
}

#[derive(Debug)]
pub(crate) struct Monitor {
    silence: Silence,
    words: Words,
    next_round: Instant,
    /// The networks that were carriers in the last round.
    known: BTreeSet<NetworkId>,
    first_visits: VecDeque<(NetworkId, NodeNumber)>,
}

impl Monitor {
    /// Without a key, the node neither gives nor takes a word. The seed must be random.
    pub(crate) fn new(now: Instant, key: Option<PrivateKey>, seed: u64) -> Self {
        Self {
            silence: Silence::default(),
            words: Words::new(Signatures::new(key), seed),
            next_round: now,
            known: BTreeSet::new(),
            first_visits: VecDeque::new(),
        }
    }

    /// When [`Monitor::tick`] has something to do.
    pub(crate) fn wakeup(&self) -> Instant {
        self.silence.wakeup().map_or(self.next_round, |due| due.min(self.next_round))
    }

    /// Handles a frame that has arrived through a network.
    pub(crate) fn receive(
        &mut self,
        step: &mut Step<'_>,
        carrier: usize,
        from: NodeNumber,
        received: Received,
    ) {
        let path = step.carriers[carrier].path;
        match received {
            Received::Echo(_) => self.silence.answered(step, (path, from)),
            Received::Probe { is_routine } => self.silence.probed(step, (path, from), is_routine),
            Received::Message(Kind::Suspicion(suspicion)) => self.silence.verify(step, &suspicion),
            Received::Message(Kind::Notice(_)) => {
                self.words.ask_soon(&step.carriers[carrier], from)
            }
            Received::Message(Kind::Question(question)) => {
                self.words.answer(step, carrier, from, question)
            }
            // That is for the module `links`.
            Received::Message(Kind::Switch(_)) => {}
            Received::Message(Kind::Answer(answer)) => {
                self.words.believe(step, carrier, from, &answer)
            }
        }
    }

    /// Must follow all frames that have arrived, so that a stalled node blames no other.
    pub(crate) fn tick(&mut self, step: &mut Step<'_>) {
        self.silence.repeat(step);
        if step.now >= self.next_round {
            self.next_round = step.now + ROUND;
            self.visit_new_networks(step);
            self.silence.round(step);
            self.words.round(step);
        }
    }

    fn visit_new_networks(&mut self, step: &mut Step<'_>) {
        let carriers = step.carriers;
        self.known.retain(|id| carriers.iter().any(|carrier| carrier.id == id.as_str()));
        for carrier in carriers {
            if !self.known.contains(carrier.id) {
                self.known.insert(carrier.id.into());
                let hosts =
                    carrier.ring().filter(|node| carrier.backends_on(*node).next().is_some());
                self.first_visits.extend(hosts.map(|node| (carrier.id.into(), node)));
            }
        }
        for (id, node) in
            self.first_visits.drain(..self.first_visits.len().min(FIRST_VISITS_PER_ROUND))
        {
            if let Some(carrier) = carriers.iter().find(|carrier| carrier.id == id.as_str()) {
                self.silence.probe(step, (carrier.path, node), false);
                self.words.ask_soon(carrier, node);
            }
        }
    }
}

impl Step<'_> {
    fn send(&mut self, carrier: usize, to: NodeNumber, message: Kind) {
        self.outbox.push(Outgoing { carrier, to, content: Content::Message(message) });
    }

    /// Sends a message to all nodes of a network that may hear it.
    fn broadcast(&mut self, position: usize, message: &Kind) {
        let carrier = &self.carriers[position];
        for node in
            carrier.ring().filter(|node| carrier.expects_answer(*node) || carrier.is_ingress)
        {
            if !self.suspensions.silent.contains(&(carrier.path, node)) {
                self.send(position, node, message.clone());
            }
        }
    }
}
