//! The fetches of one image: which run, from where, and which wait.
//!
//! One node asks the registry while the others wait. Each holder then serves a few nodes, which become holders
//! themselves, so the image spreads in a tree.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use swarm_proto::id::{ImageId, NodeId};
use swarm_proto::images::{Holder, Source};

/// How many nodes a holder serves at once. More would only share its link.
const READERS_MAX: usize = 2;
/// How often a holder sends an image while other nodes are about to have it too.
const SENDS_MAX: u32 = 3;
/// How long a fetch makes others wait. For pulls it doubles with each one that runs beside it, so that a slow link to
/// the registry is not shared by ever more of them.
const TURN: Duration = Duration::from_secs(120);

/// Identifies one request for a source.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub(crate) u64);

/// How often each node has been asked to send an image, by the IDs of the node and the image.
pub(crate) type Sends = BTreeMap<(NodeId, ImageId), u32>;

/// One request for a source.
#[derive(Debug)]
pub(crate) struct Claim {
    pub(crate) node_id: NodeId,
    pub(crate) excluded_node_ids: Vec<String>,
    pub(crate) may_use_registry: bool,
    /// Until then it waits for a holder to appear, if it has no other source; `None` for ever.
    pub(crate) hopes_until: Option<Instant>,
    /// See `Source::last_digest`.
    pub(crate) last_digest: String,
    /// See `Source::standby_image_id`.
    pub(crate) standby_image_id: String,
    pub(crate) state: ClaimState,
}

#[derive(Debug)]
pub(crate) enum ClaimState {
    Waiting,
    Reading {
        holder: Holder,
        since: Instant,
    },
    Pulling {
        since: Instant,
    },
    /// It was told that there is no source.
    Failed,
}

/// The requests for one image, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Claims {
    pub(crate) all: BTreeMap<Ticket, Claim>,
    /// How many pulls have ended. If they failed, each doubles the number of nodes that pull at once, so that a broken
    /// registry does not fail the nodes one by one.
    ended_pulls: u32,
}

/// The fetches that are under way.
#[derive(Default)]
struct Running {
    /// The number of readers of each holder.
    readers: BTreeMap<NodeId, usize>,
    pulls: Vec<Instant>,
}

impl Claims {
    pub(crate) fn remove(&mut self, ticket: Ticket) {
        if self.all.remove(&ticket).is_some_and(|it| matches!(it.state, ClaimState::Pulling { .. }))
        {
            self.ended_pulls = self.ended_pulls.saturating_add(1);
        }
    }

    pub(crate) fn has_waiting(&self) -> bool {
        self.all.values().any(|claim| matches!(claim.state, ClaimState::Waiting))
    }

    /// Gives sources to the requests whose turn it is. `is_up` tells whether a node is.
    pub(crate) fn answer(
        &mut self,
        holders: &BTreeMap<NodeId, Holder>,
        sends: &mut Sends,
        is_up: impl Fn(&str) -> bool,
        now: Instant,
    ) -> Vec<(Ticket, Source)> {
        // A request stays open until its node ends it. A node that is down, or that already reports the image, must not
        // keep others waiting until then.
        let mut running =
            self.running(|node_id| is_up(node_id) && !holders.contains_key(node_id), now);
        let pulls_max = 2_usize.saturating_pow(self.ended_pulls);
        let mut free = running.free(holders, sends);
        let mut answers = Vec::new();
        let waiting = self.all.iter_mut().filter(|(_, it)| matches!(it.state, ClaimState::Waiting));
        for (ticket, claim) in waiting {
            let suits = |id: &String| *id != claim.node_id && !claim.excluded_node_ids.contains(id);
            // A holder that has done its share leaves the work to the readers, which are about to become holders.
            // Without readers, no new holder is in sight, so the limit does not apply.
            let is_rested =
                |holder: &Holder| running.readers.is_empty() || sent(sends, holder) < SENDS_MAX;
            let choice = free.iter().position(|holder| suits(&holder.node_id) && is_rested(holder));
            if let Some(holder) = choice.map(|position| free.remove(position)) {
                *sends
                    .entry((holder.node_id.as_str().into(), holder.image_id.clone().into()))
                    .or_default() += 1;
                let readers = running.readers.entry(holder.node_id.as_str().into()).or_default();
                *readers += 1;
                if *readers < READERS_MAX {
                    // The holder goes to the back, so that the other holders get a reader before this one gets another.
                    free.push(holder);
                }
                claim.state = ClaimState::Reading { holder: holder.clone(), since: now };
                answers
                    .push((*ticket, Source { holder: Some(holder.clone()), ..Source::default() }));
                continue;
            }
            // A busy holder will be free again, and a reader will become a holder. Waiting for either spares the
            // registry a pull, and keeps a node without a registry from giving up too early.
            if holders.values().any(|holder| suits(&holder.node_id)) || !running.readers.is_empty()
            {
                continue;
            }
            let blocking_pulls = running.blocking_pulls(now);
            let has_no_hope = claim.hopes_until.is_some_and(|until| until <= now);
            if claim.may_use_registry && blocking_pulls < pulls_max {
                running.pulls.push(now);
                claim.state = ClaimState::Pulling { since: now };
            } else if !claim.may_use_registry && blocking_pulls == 0 && has_no_hope {
                // The node gives up only when no other node's pull can still produce a holder.
                claim.state = ClaimState::Failed;
            } else {
                continue;
            }
            // Both cases get an answer without a holder. The node knows whether it may ask the registry.
            let source = Source {
                holder: None,
                last_digest: claim.last_digest.clone(),
                standby_image_id: claim.standby_image_id.clone(),
            };
            answers.push((*ticket, source));
        }
        answers
    }

    /// The fetches of the nodes for which `is_fetching` is true.
    fn running(&self, is_fetching: impl Fn(&str) -> bool, now: Instant) -> Running {
        let mut running = Running::default();
        for claim in self.all.values() {
            match &claim.state {
                // A transfer goes on after its turn, but no longer counts, so that slow readers can't block a holder.
                ClaimState::Reading { holder, since }
                    if now < *since + TURN && is_fetching(&claim.node_id) =>
                {
                    *running.readers.entry(holder.node_id.as_str().into()).or_default() += 1;
                }
                // The turn of a pull depends on the number of pulls, so `blocking_pulls` applies that limit.
                ClaimState::Pulling { since } if is_fetching(&claim.node_id) => {
                    running.pulls.push(*since)
                }
                _ => {}
            }
        }
        running
    }
}

impl Running {
    /// The holders that can take another reader: the least used first, and workers before managers.
    fn free<'a>(&self, holders: &'a BTreeMap<NodeId, Holder>, sends: &Sends) -> Vec<&'a Holder> {
        let readers = |holder: &Holder| self.readers.get(&holder.node_id).copied().unwrap_or(0);
        let mut free: Vec<_> = holders.values().filter(|it| readers(it) < READERS_MAX).collect();
        free.sort_by_cached_key(|holder| (readers(holder), sent(sends, holder), holder.is_trusted));
        free
    }

    fn blocking_pulls(&self, now: Instant) -> usize {
        let others = u32::try_from(self.pulls.len().saturating_sub(1)).unwrap_or(u32::MAX);
        let turn = TURN.saturating_mul(2_u32.saturating_pow(others));
        self.pulls.iter().filter(|since| now.duration_since(**since) < turn).count()
    }
}

fn sent(sends: &Sends, holder: &Holder) -> u32 {
    sends
        .get(&(holder.node_id.as_str().into(), holder.image_id.clone().into()))
        .copied()
        .unwrap_or(0)
}
