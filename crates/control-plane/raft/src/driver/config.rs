//! A member's configuration.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::core::MemberOptions;
use crate::log::Position;
use crate::sealer::{Plain, Sealer};
use crate::wire::Peer;

/// SwarmKit's `SnapshotInterval`.
const SNAPSHOT_ENTRIES: u64 = 10_000;
/// SwarmKit's `LogEntriesForSlowFollowers`.
const KEEP_ENTRIES: u64 = 500;
/// Entries of a busy cluster are large. For a follower that is further behind, a snapshot works just as well.
const KEEP_BYTES: u64 = 8 << 20;
/// Bounds the log's memory and disk usage, whatever the size of its entries.
const SNAPSHOT_BYTES: u64 = 16 << 20;

/// A complete state, as in a backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Seed {
    /// Its position in the log of the original group. The new log continues from there.
    pub at: Position,
    /// The encoded state for the state machine.
    pub body: Vec<u8>,
}

/// A member's settings.
#[derive(Clone)]
pub struct RaftConfig {
    /// The member's own directory for the log.
    pub dir: PathBuf,
    /// The core's settings, including the member's raft ID.
    pub member: MemberOptions,
    /// The members of a new group, written to an empty log. Empty when joining a group or restarting.
    pub initial_members: Vec<Peer>,
    /// If set, turns the log's group into a new group with only this member before it starts. The value is this
    /// member's data.
    pub reform: Option<Vec<u8>>,
    /// If set, an empty log starts with this state of another group.
    pub seed: Option<Seed>,
    /// Whether this member has written a log before. If so, an empty log is refused.
    pub must_have_log: bool,
    /// The length of a tick.
    pub tick: Duration,
    /// Takes a snapshot after this many entries, unless the state machine has its own interval.
    pub snapshot_entries: u64,
    /// Also takes a snapshot after this many bytes of entries, or after more if the state is large.
    pub snapshot_bytes: u64,
    /// Keeps this many entries before a snapshot for followers that are slightly behind. A leader keeps up to
    /// `snapshot_entries` if a follower lacks them.
    pub keep_entries: u64,
    /// But keeps no more than this many bytes of them.
    pub keep_bytes: u64,
    /// Encrypts the log and the snapshots.
    pub sealer: Arc<dyn Sealer>,
    /// Runs first on the member's thread, for example to set its priority.
    pub on_start: Option<fn()>,
}

impl RaftConfig {
    /// SwarmKit's settings with a tick of 100 ms, without encryption and initial members.
    pub fn new(id: u64, dir: impl Into<PathBuf>) -> Self {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let first_term = u64::try_from(now.as_millis()).unwrap_or_default();
        Self {
            dir: dir.into(),
            member: MemberOptions { first_term, ..MemberOptions::new(id) },
            initial_members: Vec::new(),
            reform: None,
            seed: None,
            must_have_log: false,
            tick: Duration::from_millis(100),
            snapshot_entries: SNAPSHOT_ENTRIES,
            snapshot_bytes: SNAPSHOT_BYTES,
            keep_entries: KEEP_ENTRIES,
            keep_bytes: KEEP_BYTES,
            sealer: Arc::new(Plain),
            on_start: None,
        }
    }

    /// Starts a new group with this member alone.
    #[must_use]
    pub fn founding(mut self, context: Vec<u8>) -> Self {
        self.initial_members = vec![Peer { id: self.member.id, context }];
        self
    }

    /// Requires an existing log: a member that lost its log would break the promises recorded in it.
    #[must_use]
    pub fn going_on(mut self) -> Self {
        self.must_have_log = true;
        self
    }

    /// Removes all other members of the log's group. `context` is this member's data.
    #[must_use]
    pub fn reforming(mut self, context: Vec<u8>) -> Self {
        self.reform = Some(context);
        self
    }

    /// Starts an empty log with this state. Use it together with [`RaftConfig::reforming`].
    #[must_use]
    pub fn seeded(mut self, seed: Seed) -> Self {
        self.seed = Some(seed);
        self
    }
}
