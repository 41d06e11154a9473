//! Finds the tunnels through which no probe is answered.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use swarm_proto::endpoints::endpoint_record::State;
use swarm_proto::liveness::Suspicion;
use swarm_proto::liveness::message::Kind;

use super::stand_ins::StandIns;
use super::{Carrier, Content, Outgoing, ROUND, Step};
use crate::definition::Path;
use crate::node_number::NodeNumber;
use crate::suspensions::{Target, is_backend};
use crate::view::Part;

/// The pause after the first probe without an answer, and after each further one.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const PAUSE: Duration = Duration::from_millis(50);
/// A tunnel is silent after so many probes, which take 0.6 s. With a fifth of all packets lost, that is wrong once in
/// 76,000 times.
const PROBES_UNTIL_SILENT: usize = 11;
/// The quick probes continue for a while, so that a wrong verdict is corrected at once.
const PROBES_MAX: usize = 25;

/// How many living successors a node watches, and how many nodes it passes that it can't probe. The second number bounds
/// how many nodes watch any one.
const WATCHED: usize = 2;
const PASSED_MAX: usize = 16;

/// A suspicion is sent in so many rounds, since it may be lost.
const SUSPICIONS: u8 = 3;
/// So many numbers fit into the smallest MTU.
const NODES_PER_MESSAGE: usize = 128;

#[derive(Debug, Default)]
pub(super) struct Silence {
    unanswered: BTreeMap<Target, Probing>,
    /// The nodes that the others are told of, with the number of rounds left.
    suspected: BTreeMap<NodeNumber, u8>,
    suspected_at: Option<Instant>,
    /// The last tunnel that had its turn.
    visited: Option<Target>,
    /// Makes the probes of different rounds take different networks.
    rounds: usize,
    /// While no answer is late, every other round probes only the silent tunnels, which halves the traffic at rest.
    is_pausing: bool,
    stand_ins: StandIns,
}

#[derive(Debug)]
struct Probing {
    sent: usize,
    due: Instant,
    /// Whether the other nodes are told if the tunnel is silent. It is false if they have their own reason to look.
    tells_others: bool,
}

impl Silence {
    pub(super) fn wakeup(&self) -> Option<Instant> {
        self.unanswered.values().map(|probing| probing.due).chain(self.stand_ins.wakeup()).min()
    }

    pub(super) fn answered(&mut self, step: &mut Step<'_>, target: Target) {
        self.unanswered.remove(&target);
        if step.suspensions.silent.remove(&target) {
            tracing::info!(node.number = target.1.0, path = ?target.0, "a node answers again");
            outdate(step, target);
        }
    }

    /// Notes a probe of another node. One that is not routine may mean that it gets no answers.
    pub(super) fn probed(&mut self, step: &Step<'_>, target: Target, is_routine: bool) {
        if !is_routine {
            self.stand_ins.doubt(target, step.now);
        } else if target.1 < step.view.own && self.is_answering(step, target) {
            self.stand_ins.listen(target, step.now + ROUND * 2 + FIRST_PAUSE);
        }
    }

    fn is_answering(&self, step: &Step<'_>, target: Target) -> bool {
        !self.unanswered.contains_key(&target) && !step.suspensions.silent.contains(&target)
    }

    /// Counts a frame that has stood in for a probe, and is late, as the first probe without an answer.
    fn take_over(&mut self, step: &Step<'_>, target: Target) {
        if self.is_answering(step, target) {
            self.unanswered.insert(target, Probing { sent: 1, due: step.now, tells_others: true });
        }
    }

    /// Probes the nodes that another one suspects.
    pub(super) fn verify(&mut self, step: &mut Step<'_>, suspicion: &Suspicion) {
        for node in suspicion.nodes.iter().copied().map(NodeNumber::of) {
            self.verify_node(step, node);
        }
    }

    fn verify_node(&mut self, step: &mut Step<'_>, node: NodeNumber) {
        for target in [(Path::Plain, node), (Path::Encrypted, node)] {
            if !step.suspensions.silent.contains(&target) && has_backends(step, target) {
                self.probe(step, target, false);
            }
        }
    }

    /// Sends a probe, unless one is under way. It is repeated until it is answered, except to a tunnel that is silent.
    pub(super) fn probe(&mut self, step: &mut Step<'_>, target: Target, tells_others: bool) {
        self.begin(step, target, tells_others, Content::Probe);
    }

    fn begin(&mut self, step: &mut Step<'_>, target: Target, tells_others: bool, content: Content) {
        if let Some(probing) = self.unanswered.get_mut(&target) {
            probing.tells_others |= tells_others;
        } else if Self::send(step, target, self.rounds, content)
            && !step.suspensions.silent.contains(&target)
        {
            self.unanswered
                .insert(target, Probing { sent: 1, due: step.now + FIRST_PAUSE, tells_others });
        }
    }

    /// Repeats the probes that are due. Probes are counted instead of time, which passes for a stalled node too.
    pub(super) fn repeat(&mut self, step: &mut Step<'_>) {
        let now = step.now;
        for target in self.stand_ins.take_late(now) {
            self.take_over(step, target);
        }
        let late = self.unanswered.iter().filter(|(_, it)| it.sent == 1 && it.due <= now);
        for twin in
            late.filter_map(|(target, _)| self.stand_ins.twin_of(*target)).collect::<Vec<_>>()
        {
            self.take_over(step, twin);
        }
        let due: Vec<_> = self.unanswered.extract_if(.., |_, probing| probing.due <= now).collect();
        let mut has_news = false;
        for (target, Probing { sent, tells_others, .. }) in due {
            if sent >= PROBES_MAX || !Self::send(step, target, sent, Content::Probe) {
                continue;
            }
            self.unanswered
                .insert(target, Probing { sent: sent + 1, due: now + PAUSE, tells_others });
            if sent == PROBES_UNTIL_SILENT && step.suspensions.silent.insert(target) {
                tracing::info!(node.number = target.1.0, path = ?target.0, "a node does not answer on the data path");
                outdate(step, target);
                self.verify_node(step, target.1);
                if tells_others {
                    self.suspected.insert(target.1, SUSPICIONS);
                    has_news = true;
                }
            }
        }
        if has_news && self.suspected_at.is_none_or(|at| now >= at + ROUND) {
            self.tell_others(step);
        }
    }

    pub(super) fn round(&mut self, step: &mut Step<'_>) {
        let carriers = step.carriers;
        let is_gone = |target: &Target| !carriers.iter().any(|carrier| carries(carrier, *target));
        for target in step.suspensions.silent.extract_if(.., is_gone).collect::<Vec<_>>() {
            outdate(step, target);
        }
        self.is_pausing = !self.is_pausing && self.unanswered.is_empty();
        self.rounds = self.rounds.wrapping_add(usize::from(!self.is_pausing));
        let watched: BTreeSet<Target> = rings(carriers)
            .filter(|_| !self.is_pausing)
            .flat_map(|(_, carrier)| self.successors(step, carrier))
            .collect();
        if !self.is_pausing {
            self.stand_ins.watch(carriers, &watched);
        }
        // A silent node without tasks waits for its turn.
        let is_awaited = |target: &Target| {
            has_backends(step, *target) || carriers.iter().any(|it| is_starting(it, *target))
        };
        let silent = step.suspensions.silent.iter().copied().filter(is_awaited);
        let targets: BTreeSet<Target> = silent.chain(watched.iter().copied()).collect();
        let visited = if self.is_pausing { None } else { self.next_visit(carriers, &targets) };
        for target in targets.into_iter().chain(visited) {
            let is_routine = watched.contains(&target) && self.is_answering(step, target);
            if !is_routine {
                // Every node visits a node that has long been down, and they must not all tell each other.
                let tells_others = watched.contains(&target) || has_backends(step, target);
                self.probe(step, target, tells_others);
            } else if !self.stand_ins.covers(target) {
                self.begin(step, target, true, Content::RoutineProbe);
            }
        }
        if !self.suspected.is_empty() && self.suspected_at != Some(step.now) {
            self.tell_others(step);
        }
    }

    /// The next nodes of a ring that answer. Each one that is late adds two more, so that a row of dead nodes is found in
    /// few rounds.
    fn successors(&self, step: &Step<'_>, carrier: &Carrier<'_>) -> Vec<Target> {
        let mut successors = Vec::new();
        let mut wanted = WATCHED;
        let mut passed = 0;
        for target in carrier.ring().map(|node| (carrier.path, node)) {
            if !carries(carrier, target) {
                passed += 1;
            } else if !step.suspensions.silent.contains(&target) {
                wanted += WATCHED * usize::from(self.unanswered.contains_key(&target));
                successors.push(target);
            }
            if successors.len() >= wanted || passed > PASSED_MAX {
                break;
            }
        }
        successors
    }

    /// The tunnel whose turn it is, among those that the round has not covered. This finds a cut between two nodes.
    fn next_visit(
        &mut self,
        carriers: &[Carrier<'_>],
        covered: &BTreeSet<Target>,
    ) -> Option<Target> {
        let own = carriers.first()?.view.own;
        let after = |(path, node): Target| {
            let later = carriers.iter().filter(|carrier| carrier.path >= path);
            later
                .filter_map(|carrier| {
                    let from = if carrier.path == path { node } else { NodeNumber(0) };
                    Some((carrier.path, carrier.node_after(from)?))
                })
                .min()
        };
        let next = |target| after(target).or_else(|| after((Path::Plain, NodeNumber(0))));
        let turns =
            std::iter::successors(next(self.visited.unwrap_or((Path::Plain, own))), |target| {
                next(*target)
            });
        // The node itself may be on both paths.
        let found = turns
            .take(covered.len() + 3)
            .find(|target| target.1 != own && !covered.contains(target));
        self.visited = found.or(self.visited);
        found
    }

    fn tell_others(&mut self, step: &mut Step<'_>) {
        let carriers = step.carriers;
        for (position, carrier) in rings(carriers) {
            let nodes = self.suspected.keys().filter(|node| carrier.expects_answer(**node));
            let nodes: Vec<u32> = nodes.map(|node| node.0.into()).collect();
            for nodes in nodes.chunks(NODES_PER_MESSAGE) {
                step.broadcast(position, &Kind::Suspicion(Suspicion { nodes: nodes.to_vec() }));
            }
        }
        self.suspected.retain(|_, left| {
            *left -= 1;
            *left > 0
        });
        self.suspected_at = Some(step.now);
    }

    /// Returns false if no network leads there. One network that is broken on the other node must not silence them all.
    fn send(step: &mut Step<'_>, target: Target, attempt: usize, content: Content) -> bool {
        let positions = (0..step.carriers.len()).filter(|at| carries(&step.carriers[*at], target));
        let positions: Vec<usize> = positions.collect();
        let Some(turn) = attempt.checked_rem(positions.len()) else { return false };
        step.outbox.push(Outgoing { carrier: positions[turn], to: target.1, content });
        true
    }
}

/// The networks whose rings are watched, with their positions. One that has all nodes is enough for the plain path.
fn rings<'a>(carriers: &'a [Carrier<'a>]) -> impl Iterator<Item = (usize, &'a Carrier<'a>)> {
    let has_all = carriers.iter().any(Carrier::reaches_all);
    carriers.iter().enumerate().filter(move |(_, carrier)| {
        carrier.reaches_all() || !has_all || carrier.path == Path::Encrypted
    })
}

fn carries(carrier: &Carrier<'_>, (path, node): Target) -> bool {
    carrier.path == path && carrier.expects_answer(node)
}

/// Whether a task is about to serve at the other end.
fn is_starting(carrier: &Carrier<'_>, (path, node): Target) -> bool {
    carries(carrier, (path, node))
        && carrier
            .network
            .endpoints_on(node)
            .any(|record| record.state() == State::Starting && !is_backend(record))
}

fn has_backends(step: &Step<'_>, (path, node): Target) -> bool {
    step.carriers
        .iter()
        .any(|carrier| carrier.path == path && carrier.backends_on(node).next().is_some())
}

/// Marks the services with a backend behind a tunnel.
fn outdate(step: &mut Step<'_>, (path, node): Target) {
    for (id, network) in &step.view.networks {
        // A network that has begun to ask for encryption counts for the plain path, as its router does.
        if (network.definition.is_encrypted() || path == Path::Plain)
            && network.has_endpoints_on(node)
        {
            let services = network
                .endpoints_on(node)
                .map(|record| Part::Service(record.service_id.as_str().into()));
            step.changes.add(id, services);
        }
    }
}
