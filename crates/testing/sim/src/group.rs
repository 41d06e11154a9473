//! The managers' group: its members' configuration, and one member's view of the others.

use std::collections::BTreeMap;
use std::time::Duration;

use prost::Message as _;
use swarm_manager::{roles, timing};
use swarm_proto::v1::RaftMember;
use swarm_raft::{Members, RaftConfig, RaftNode};

use crate::env::Env;
use crate::membership::{machine_of, node_id};

/// A member that was not heard for this long counts as unreachable, as in the managers' transport.
const ACTIVE_MAX: Duration = Duration::from_secs(3);

/// A member's data.
pub(crate) fn context(id: u64) -> Vec<u8> {
    let node_id = node_id(machine_of(id));
    RaftMember { raft_id: id, node_id, ..RaftMember::default() }.encode_to_vec()
}

/// The group as one member sees it.
pub(crate) struct Peers<'a> {
    pub(crate) node: &'a RaftNode,
    pub(crate) members: &'a Members,
    pub(crate) heard: &'a BTreeMap<u64, Duration>,
}

impl Peers<'_> {
    fn is_active(&self, now: Duration, raft_id: u64) -> bool {
        raft_id == self.node.status().id
            || self.heard.get(&raft_id).is_some_and(|heard| *heard + ACTIVE_MAX >= now)
    }

    pub(crate) fn can_remove(&self, now: Duration, raft_id: u64) -> bool {
        let voters = self.node.status().voters;
        roles::can_remove(&voters, raft_id, |voter| self.is_active(now, voter))
    }

    /// A member that could take over the leadership.
    pub(crate) fn successor(&self, now: Duration) -> Option<u64> {
        let status = self.node.status();
        let others = status.voters.iter().copied().filter(|voter| *voter != status.id);
        others.into_iter().find(|voter| self.is_active(now, *voter))
    }
}

/// The settings that differ from real groups: frequent snapshots, and sometimes frequent split votes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct GroupOptions {
    pub(crate) snapshot_entries: u64,
    pub(crate) keep_entries: u64,
    pub(crate) tick: Duration,
    pub(crate) election_ticks: usize,
    pub(crate) election_ticks_spread: usize,
}

impl GroupOptions {
    /// Draws the options of a group. A rough run has the timing of real managers, since that is what it checks.
    pub(crate) fn draw(env: &mut Env) -> Self {
        let usual = Self {
            snapshot_entries: 20 + env.random.below(200) as u64,
            keep_entries: env.random.below(30) as u64,
            tick: Duration::from_millis(100),
            election_ticks: 10,
            // In some groups, timeouts are so similar that elections often have several candidates.
            election_ticks_spread: if env.random.chance(400) { 2 } else { 10 },
        };
        if !env.options.is_rough {
            return usual;
        }
        Self {
            tick: timing::TICK,
            election_ticks: timing::ELECTION_TICKS.into(),
            election_ticks_spread: (timing::ELECTION_TICKS_MAX - timing::ELECTION_TICKS).into(),
            ..usual
        }
    }

    /// Whether elections often have several candidates.
    pub(crate) fn has_split_votes(self) -> bool {
        self.election_ticks_spread < 5
    }
}

/// A member's configuration.
pub(crate) fn config(id: u64, group: GroupOptions) -> RaftConfig {
    let mut config = RaftConfig::new(id, "");
    config.tick = group.tick;
    config.member.idle_heartbeat_ticks = timing::IDLE_HEARTBEAT_TICKS.into();
    config.member.election_ticks = group.election_ticks;
    config.member.election_ticks_max = config.member.election_ticks + group.election_ticks_spread;
    config.snapshot_entries = group.snapshot_entries;
    config.keep_entries = group.keep_entries;
    config
}
