//! A member's settings, and the limits and election timeouts that follow from them.

use raft::{Config, ReadOnlyOption};

/// The maximum size of the entries in one append message: far below gRPC's limit of 4 MiB per message.
const MESSAGE_BYTES_MAX: u64 = 1 << 20;
/// The maximum number of append messages in flight to one follower. Together with the size above, it bounds the
/// transport's queue.
const MESSAGES_IN_FLIGHT_MAX: usize = 64;
/// The maximum size of the entries to apply at once, so that heartbeats are sent between batches.
const APPLY_BYTES_MAX: u64 = 4 << 20;
/// The maximum size of uncommitted proposals. Beyond it the leader refuses more, to bound its memory.
const UNCOMMITTED_BYTES_MAX: u64 = 64 << 20;

/// A member's settings.
#[derive(Debug, Clone)]
pub struct MemberOptions {
    /// Its raft ID, never 0.
    pub id: u64,
    /// Ticks without a leader before the member may start an election.
    pub election_ticks: usize,
    /// Ticks between the heartbeats of an idle leader whose followers all agree to that. Any other leader sends one at
    /// each tick. It must be well below `election_ticks`.
    pub idle_heartbeat_ticks: usize,
    /// Election timeouts are in the range `election_ticks..election_ticks_max`.
    pub election_ticks_max: usize,
    /// The minimum term of this member's first campaign: the time of its start in milliseconds, so that each start uses
    /// a higher term.
    ///
    /// Raft treats two entries with the same index and term as identical, and prefers the log whose last term is
    /// higher. Suppose that all members are rolled back to copies of their disks. If a restarted member simply took the
    /// next term, the group would use its terms a second time, and a member with a newer copy could overwrite what was
    /// written since.
    pub first_term: u64,
    /// If set, election timeouts are derived from this seed and the term instead of the process's random numbers.
    /// Simulations use this to be deterministic.
    pub election_seed: Option<u64>,
}

impl MemberOptions {
    /// SwarmKit's settings: an election after 10 to 20 ticks, and a heartbeat in each tick.
    pub fn new(id: u64) -> Self {
        Self {
            id,
            election_ticks: 10,
            idle_heartbeat_ticks: 1,
            election_ticks_max: 20,
            first_term: 0,
            election_seed: None,
        }
    }

    pub(super) fn config(&self, applied: u64) -> Config {
        Config {
            id: self.id,
            election_tick: self.election_ticks,
            heartbeat_tick: 1,
            max_election_tick: self.election_ticks_max,
            applied,
            max_size_per_msg: MESSAGE_BYTES_MAX,
            max_inflight_msgs: MESSAGES_IN_FLIGHT_MAX,
            check_quorum: true,
            pre_vote: true,
            read_only_option: ReadOnlyOption::Safe,
            max_uncommitted_size: UNCOMMITTED_BYTES_MAX,
            max_committed_size_per_ready: APPLY_BYTES_MAX,
            // Proposals that are appended together are sent together. The transport splits messages that are too large.
            batch_append: true,
            // Followers learn of a commit with the next append or heartbeat, which halves the number of messages.
            // Nothing waits for it: reads ask for the index that they need.
            skip_bcast_commit: true,
            ..Config::default()
        }
    }
}

/// Deterministic election timeouts, see [`MemberOptions::election_seed`].
pub(super) struct Timeouts {
    seed: u64,
    ticks_min: u64,
    ticks_max: u64,
}

impl Timeouts {
    pub(super) fn of(options: &MemberOptions) -> Option<Self> {
        let ticks_min = options.election_ticks as u64;
        let ticks_max = options.election_ticks_max as u64;
        options.election_seed.map(|seed| Self { seed, ticks_min, ticks_max })
    }

    /// The timeout of a member in a term, spread with SplitMix64's mixing function.
    pub(super) fn ticks(&self, id: u64, term: u64) -> u64 {
        let mut mixed = self.seed ^ id.rotate_left(32) ^ term.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        self.ticks_min + (mixed ^ (mixed >> 31)) % (self.ticks_max - self.ticks_min).max(1)
    }
}
