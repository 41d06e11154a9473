//! Keeps a feature, and a manager that would break it as the leader, out of the same swarm.
//!
//! 1. The swarm's level is the lowest of its managers. [`check_feature`] refuses a feature above it.
//! 2. [`check_manager`] refuses a new manager below the level that is in use, at a join and at a promotion.
//!
//! What a task needs from its own node is in the table of labels. Nomad and Consul have `ServersMeetMinimumVersion`.

use swarm_proto::NodeLevel;
use swarm_proto::network::Feature;
use swarm_proto::v1::Node;

/// What users are told about a node whose level is retired.
pub const RETIRED: &str = "runs version 0.3.0 or earlier, which this swarm no longer admits: upgrade it to 0.4.0 or later. \
                           Until then it keeps its tasks, but gets no changes";

/// A feature that every manager must have, since any of them may become the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ManagerFeature {
    /// The HTTP proxy, with all options of its routes.
    Proxy,
    /// The labels `swarm.primary.*`.
    Primaries,
    /// The repository of backups, and the jobs that back up or restore.
    Backups,
    /// The choice of encrypted links.
    EncryptedLinks,
    /// Cluster volumes. Docker 20.10 does not store them, and a joining engine does not tell its version.
    ClusterVolumes,
    /// An overlay network that our nodes can't share with Docker Engines through the gossip.
    UnsharedNetwork(Feature),
}

impl ManagerFeature {
    /// The lowest level that has it.
    pub fn level(self) -> NodeLevel {
        match self {
            Self::Proxy
            | Self::Primaries
            | Self::Backups
            | Self::EncryptedLinks
            | Self::ClusterVolumes
            | Self::UnsharedNetwork(_) => NodeLevel::V0_4,
        }
    }

    /// What happens under a leader below that level.
    fn risk(self) -> &'static str {
        match self {
            Self::Proxy => "routes are not updated and certificates not renewed",
            Self::Primaries => "connections reach the replicas too",
            Self::Backups => "no backups or restores are made",
            Self::EncryptedLinks => "the choice of encrypted links is lost",
            Self::ClusterVolumes => "cluster volumes can get lost",
            Self::UnsharedNetwork(Feature::Encryption) => {
                "tasks on nodes whose kernel has no ESP are cut off"
            }
            Self::UnsharedNetwork(Feature::Ipv6) => {
                "overlay networks with IPv6 work on Docker Engines only"
            }
        }
    }
}

/// A feature that a swarm uses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FeatureUse {
    /// The feature.
    pub feature: ManagerFeature,
    /// A clause that says what uses it, such as "service db selects a primary".
    pub evidence: String,
}

/// Why a feature or a manager is refused.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum LevelError {
    #[error(
        "cannot {action}: manager {manager} is a Docker Engine, and if it leads, {}; demote it first",
        .feature.risk()
    )]
    StockManager { action: &'static str, manager: String, feature: ManagerFeature },
    #[error(
        "cannot {action}: manager {manager} runs an older version, and if it leads, {}; upgrade or demote it first",
        .feature.risk()
    )]
    OlderManager { action: &'static str, manager: String, feature: ManagerFeature },
    #[error(
        "{who} cannot become a manager while {}: if it leads, {}; it can be a worker",
        .used.evidence,
        .used.feature.risk()
    )]
    InUse { who: String, used: FeatureUse },
    #[error("{who} {RETIRED}")]
    Retired { who: String },
}

/// Refuses `action`, such as "enable the proxy", if its feature is above the swarm's level.
///
/// A manager that has only just joined has no description yet, and does not count: its join was checked.
pub fn check_feature<'a>(
    nodes: impl IntoIterator<Item = &'a Node>,
    feature: ManagerFeature,
    action: &'static str,
) -> Result<(), LevelError> {
    let managers = nodes.into_iter().filter(|node| node.may_lead() && node.description.is_some());
    let lowest = managers.min_by_key(|node| node.level());
    let Some(node) = lowest.filter(|node| node.level() < feature.level()) else { return Ok(()) };
    let manager = if node.hostname().is_empty() { &node.id } else { node.hostname() }.to_owned();
    Err(if node.is_stock_engine() {
        LevelError::StockManager { action, manager, feature }
    } else {
        LevelError::OlderManager { action, manager, feature }
    })
}

/// Refuses to make a node a manager if its level is below the one in use. `who` names it, as "this node" does.
pub fn check_manager(
    who: &str,
    level: NodeLevel,
    uses: impl IntoIterator<Item = FeatureUse>,
) -> Result<(), LevelError> {
    if level.is_retired() {
        return Err(LevelError::Retired { who: who.to_owned() });
    }
    match uses.into_iter().find(|used| level < used.feature.level()) {
        Some(used) => Err(LevelError::InUse { who: who.to_owned(), used }),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::{NodeDescription, NodeRole, NodeSpec};

    use super::*;

    /// The word is the node's name too, such as `manager:docker`.
    fn node(word: &str) -> Node {
        let (role, kind) = word.split_once(':').expect("a role and a kind");
        let mut description = NodeDescription { hostname: word.into(), ..Default::default() };
        if kind != "docker" {
            description.data_path = Some(Box::default());
            description.task_policy = Some(Box::default());
        }
        if kind == "current" || kind == "0.4.0" {
            description.state_level();
        }
        if kind == "0.4.0" {
            description.level = 0;
        }
        let role_if = |is_manager| if is_manager { NodeRole::Manager } else { NodeRole::Worker };
        let desired_role = role_if(role == "manager" || role == "promoted").into();
        Node {
            role: role_if(role == "manager" || role == "demoted").into(),
            spec: Some(NodeSpec { desired_role, ..NodeSpec::default() }),
            description: (kind != "new").then_some(description),
            ..Node::default()
        }
    }

    #[track_caller]
    fn assert_verdict(result: Result<(), LevelError>, expected: &str) {
        let text = result.err().map_or_default(|error| error.to_string());
        assert!(text.starts_with(expected) && text.is_empty() == expected.is_empty(), "{text:?}");
    }

    #[test]
    fn a_feature_needs_its_level_of_every_node_that_may_lead() {
        for (others, expected) in [
            ("manager:0.4.0 manager:new", ""),
            ("worker:docker worker:0.3.0", ""),
            ("manager:docker", "cannot go: manager manager:docker is a Docker Engine, and if it"),
            ("promoted:docker", "cannot go: manager promoted:docker is a Docker Engine"),
            ("demoted:docker", "cannot go: manager demoted:docker is a Docker Engine"),
            ("manager:0.3.0", "cannot go: manager manager:0.3.0 runs an older version"),
            ("manager:0.3.0 manager:docker", "cannot go: manager manager:docker is"),
        ] {
            let words = others.split(' ').chain(["manager:current"]);
            let nodes = Vec::from_iter(words.map(node));
            assert_verdict(check_feature(&nodes, ManagerFeature::Proxy, "go"), expected);
        }
    }

    #[test]
    fn a_new_manager_needs_the_level_in_use() {
        let used = FeatureUse { feature: ManagerFeature::Backups, evidence: "b runs".into() };
        let in_use =
            "n cannot become a manager while b runs: if it leads, no backups or restores are made";
        for (level, is_used, expected) in [
            (NodeLevel::DOCKER, false, ""),
            (NodeLevel::DOCKER, true, in_use),
            (NodeLevel::V0_3, false, "n runs version 0.3.0 or earlier"),
            (NodeLevel::V0_4, true, ""),
            (NodeLevel::CURRENT, true, ""),
        ] {
            assert_verdict(check_manager("n", level, is_used.then(|| used.clone())), expected);
        }
    }
}
