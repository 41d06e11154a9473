//! The options of a run besides its seed, such as its length and an injected bug.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

/// A bug that the simulation injects, to show that the checks detect it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bug {
    /// The disk reports batches as flushed although the last few are not, so that a power cut loses them.
    AcknowledgeBeforeFlush,
    /// A restarted member has forgotten its vote.
    ForgetVote,
    /// The dispatcher accepts some statuses, but drops them.
    DropStatus,
    /// The dispatcher writes statuses as they arrive, even if they are older than the current ones.
    StatusGoesBack,
    /// The dispatcher also sends a task to another node.
    SendToWrongNode,
    /// Any machine can join the managers' group, even after it was demoted.
    AdmitAnybody,
    /// The scheduler does not see which ports tasks publish.
    BlindToPorts,
    /// The tick of a schedule starts a job, but is not recorded. Only has an effect with [`Options::has_labels`].
    ForgetTick,
    /// A new leader's allocator does not see the addresses of tasks.
    BlindToAddresses,
    /// Followers get changes as soon as they are proposed.
    PublishProposed,
    /// Frames that want no acknowledgement are not sent.
    LoseAdditions,
    /// A node is told to stop a task without waiting for the followers.
    StopWithoutDrain,
    /// The allocator is told that the followers have applied everything.
    ReuseAtOnce,
    /// Old versions of configs are deleted although a previous specification needs them. Needs [`Options::has_labels`].
    BlindToPrevious,
    /// Every task reports the load of its whole service. Needs [`Options::has_labels`].
    ReportServiceLoad,
    /// Nodes accept every packet for an address of theirs.
    IgnoreRecipients,
    /// Heartbeats over UDP count although the node has no connection. Needs [`Options::has_night`].
    TrustDatagrams,
    /// Agents don't repeat the statuses that the managers have forgotten. Needs [`Options::has_night`].
    KeepStatuses,
    /// A Raft message waits for the receipt of the one before it. Needs [`Options::is_rough`].
    AwaitEachReceipt,
    /// The transport measures no round trips. Needs [`Options::is_rough`].
    AssumeLocalNetwork,
    /// A receiver takes a cancelled stream of chunks for a complete one. Needs [`Options::has_chunks`].
    CancelStreams,
    /// A manager takes the build that it knows under an image's name for the one that its client has made. Needs
    /// [`Options::has_releases`].
    FindBuildByName,
}

impl Bug {
    /// All bugs.
    pub const ALL: [Self; 22] = [
        Self::AcknowledgeBeforeFlush,
        Self::ForgetVote,
        Self::DropStatus,
        Self::StatusGoesBack,
        Self::SendToWrongNode,
        Self::AdmitAnybody,
        Self::BlindToPorts,
        Self::ForgetTick,
        Self::BlindToAddresses,
        Self::PublishProposed,
        Self::LoseAdditions,
        Self::StopWithoutDrain,
        Self::ReuseAtOnce,
        Self::BlindToPrevious,
        Self::ReportServiceLoad,
        Self::IgnoreRecipients,
        Self::TrustDatagrams,
        Self::KeepStatuses,
        Self::AwaitEachReceipt,
        Self::AssumeLocalNetwork,
        Self::CancelStreams,
        Self::FindBuildByName,
    ];
}

impl FromStr for Bug {
    type Err = anyhow::Error;

    fn from_str(name: &str) -> anyhow::Result<Self> {
        let names = || Self::ALL.map(|bug| format!("{bug:?}")).join(", ");
        let found = Self::ALL.into_iter().find(|bug| format!("{bug:?}") == name);
        found.ok_or_else(|| anyhow::anyhow!("no such bug; known bugs: {}", names()))
    }
}

/// How to run a simulation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Options {
    /// How long faults are injected, in virtual time.
    pub fault_time: Duration,
    /// How long the cluster may take to converge afterwards.
    pub convergence_max: Duration,
    /// The injected bug.
    pub bug: Option<Bug>,
    /// Whether clients use features that Docker doesn't have: schedules, holds, the return of the original tasks, new
    /// data for configs, and scaling by load.
    pub has_labels: bool,
    /// Whether the leader's answers to new managers that join are lost.
    pub loses_admissions: bool,
    /// Whether machines are offline until their certificates expire, and are restored from old backups.
    pub expires_certificates: bool,
    /// Whether a bad night follows: a half-open session, a stopped daemon, a restore, and a node that joins again.
    pub has_night: bool,
    /// Whether the machines are far apart, links lose packets and disks are slow, also after the faults.
    pub is_rough: bool,
    /// Whether entries and snapshots travel in small chunks, on streams that may break.
    pub has_chunks: bool,
    /// Whether a client deploys a stack with releases, and rolls it back.
    pub has_releases: bool,
    /// Whether to print the trace while running.
    pub is_verbose: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            fault_time: Duration::from_secs(60),
            convergence_max: Duration::from_secs(300),
            bug: None,
            has_labels: false,
            loses_admissions: false,
            expires_certificates: false,
            has_night: false,
            is_rough: false,
            has_chunks: false,
            has_releases: false,
            is_verbose: false,
        }
    }
}

/// Formats the options that are not the default as command-line arguments.
impl fmt::Display for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.fault_time != Self::default().fault_time {
            write!(f, " --seconds {}", self.fault_time.as_secs())?;
        }
        if self.has_labels {
            write!(f, " --labels")?;
        }
        if self.loses_admissions {
            write!(f, " --lose-admissions")?;
        }
        if self.expires_certificates {
            write!(f, " --expire")?;
        }
        if self.has_night {
            write!(f, " --night")?;
        }
        if self.is_rough {
            write!(f, " --rough")?;
        }
        if self.has_chunks {
            write!(f, " --chunks")?;
        }
        if self.has_releases {
            write!(f, " --releases")?;
        }
        match self.bug {
            Some(bug) => write!(f, " --bug {bug:?}"),
            None => Ok(()),
        }
    }
}
