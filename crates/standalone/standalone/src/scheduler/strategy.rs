//! Ranks the engines that pass the filters. Mirrors docker/swarm's `scheduler/strategy`.

use std::borrow::Borrow;

use super::node::Node;
use super::ranking::{Key, Ranking};
use super::request::Request;

/// Weight of one point of health, relative to one percent of reserved resources.
const HEALTH_FACTOR: i64 = 10;

/// Which engine to prefer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Strategy {
    /// The emptiest engine.
    Spread,
    /// The fullest engine that still has enough resources.
    BinPack,
    /// A random engine.
    Random,
}

impl Strategy {
    /// All strategies by name. `binpacking` is what versions before 1.0 called `binpack`.
    pub(crate) const NAMES: [(&'static str, Self); 4] = [
        ("spread", Self::Spread),
        ("binpack", Self::BinPack),
        ("random", Self::Random),
        ("binpacking", Self::BinPack),
    ];

    /// Returns the strategy with this name.
    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::NAMES.iter().find(|(own, _)| *own == name).map(|(_, strategy)| *strategy)
    }

    /// As `docker info` shows it.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Spread => "spread",
            Self::BinPack => "binpack",
            Self::Random => "random",
        }
    }

    /// Ranks the engines that have enough resources for the container, best first.
    pub(super) fn rank<'n, T: Borrow<Node>>(
        self,
        nodes: Vec<&'n T>,
        request: &Request,
    ) -> Ranking<'n, T> {
        let keyed = |item: &'n T| Some((self.key(item.borrow(), request)?, item));
        nodes.into_iter().filter_map(keyed).collect()
    }

    fn key<'n>(self, node: &'n Node, request: &Request) -> Option<Key<'n>> {
        // An engine that fails counts as fuller with spread, and as emptier with binpack, so it ranks lower.
        let health = HEALTH_FACTOR * node.health;
        let containers = i64::try_from(node.containers.len()).unwrap_or(i64::MAX);
        Some(match self {
            Self::Spread => (load(node, request)? - health, containers, &node.name),
            Self::BinPack => (-(load(node, request)? + health), -containers, &node.name),
            Self::Random => (rand::random(), rand::random(), &node.name),
        })
    }
}

/// The sum of the engine's processor and memory percentages with the container; `None` if that does not fit.
fn load(node: &Node, request: &Request) -> Option<i64> {
    let cpus = score(node.used_cpus, request.cpus, node.total_cpus)?;
    let memory = score(node.used_memory, request.memory, node.total_memory)?;
    Some(cpus + memory)
}

/// Percentage of a resource that would be in use. A container that reserves nothing counts every engine as full.
fn score(used: i64, wanted: i64, total: i64) -> Option<i64> {
    if wanted <= 0 {
        return Some(100);
    }
    let score =
        i128::from(used).saturating_add(i128::from(wanted)) * 100 / i128::from(total.max(1));
    i64::try_from(score).ok().filter(|score| *score <= 100 && wanted <= total)
}
