//! The dispatcher's settings. Most values are SwarmKit's.

use std::time::Duration;
use swarm_proto::id::NodeId;

/// Time limits of sessions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Timing {
    /// How often agents send heartbeats. The cluster's setting overrides it.
    pub heartbeat_period: Duration,
    /// Periods for stock agents vary randomly by this much in both directions, to spread their heartbeats.
    pub heartbeat_epsilon: Duration,
    /// A node is dead after this many periods without a heartbeat.
    pub grace_multiplier: u32,
    /// The timeout for our own agents, and for nodes whose session stream broke. If the cluster's period is longer than
    /// [`Timing::heartbeat_period_default`], the timeout grows with it.
    pub suspect_grace: Duration,
    /// The timeout of a node that has announced a restart of its daemon. A slow machine needs many seconds for one.
    pub restart_grace: Duration,
    /// In small clusters, our own agents send this many heartbeats per timeout.
    pub swift_heartbeats_per_grace: u32,
    /// The maximum rate of heartbeats from our own agents. In large clusters each agent sends them less often, but at
    /// least twice per timeout.
    pub swift_heartbeats_per_second: u32,
    /// The cluster's default period.
    pub heartbeat_period_default: Duration,
    /// After a change of leader, no node is declared dead until this much time has passed since the last node
    /// registered.
    pub registration_gap: Duration,
    /// If no other node has been heard for this long, and there are several, this manager may be isolated itself.
    pub isolation_silence: Duration,
    /// The extra time that silent nodes then get. With the normal timeout, that makes SwarmKit's 15 s.
    pub isolation_grace: Duration,
    /// The time that a busy leader gets for each node whose datagrams arrive while its calls do not.
    pub reconnect_grace: Duration,
    /// If a deadline is noticed later than this, the manager itself was stalled.
    pub stall_max: Duration,
    /// A node may register [`Timing::rate_limit_attempts`] times within this period.
    pub rate_limit_period: Duration,
    /// See [`Timing::rate_limit_period`].
    pub rate_limit_attempts: u32,
    /// How long a node is down before its tasks are marked as lost.
    pub orphan_after: Duration,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            heartbeat_period: Duration::from_secs(5),
            heartbeat_epsilon: Duration::from_millis(500),
            grace_multiplier: 3,
            suspect_grace: Duration::from_secs(3),
            restart_grace: Duration::from_secs(25),
            swift_heartbeats_per_grace: 6,
            swift_heartbeats_per_second: 1000,
            heartbeat_period_default: Duration::from_secs(5),
            registration_gap: Duration::from_secs(1),
            isolation_silence: Duration::from_millis(1500),
            isolation_grace: Duration::from_secs(12),
            reconnect_grace: Duration::from_millis(100),
            stall_max: Duration::from_secs(1),
            rate_limit_period: Duration::from_secs(8),
            rate_limit_attempts: 3,
            orphan_after: Duration::from_secs(24 * 60 * 60),
        }
    }
}

impl Timing {
    /// The base period for our own agents (`is_swift`) or stock ones, in a cluster of this many nodes.
    pub(crate) fn period(&self, is_swift: bool, nodes: usize) -> Duration {
        if !is_swift {
            return self.heartbeat_period;
        }
        let grace = self.grace(true);
        let many = nodes as f64 / f64::from(self.swift_heartbeats_per_second);
        Duration::from_secs_f64(many).clamp(grace / self.swift_heartbeats_per_grace, grace / 2)
    }

    /// The heartbeat timeout of an agent.
    pub(crate) fn grace(&self, is_swift: bool) -> Duration {
        if is_swift {
            self.suspect_grace().min(self.grace_of(self.heartbeat_period))
        } else {
            self.grace_of(self.heartbeat_period)
        }
    }

    /// The timeout of a node after its session stream broke. It grows with the configured period, since a longer period
    /// means that the user wants longer timeouts.
    pub(crate) fn suspect_grace(&self) -> Duration {
        let usual = self.heartbeat_period_default.as_secs_f64();
        let scale = (self.heartbeat_period.as_secs_f64() / usual).max(1.0);
        self.suspect_grace.mul_f64(scale)
    }

    /// Our agents use their connection at least this often.
    pub(crate) fn call_interval_max(&self) -> Duration {
        self.grace(true) * 3
    }

    /// How long datagrams count for a node after its call was due, if the calls of so many nodes are `overdue`. For
    /// one node, with the interval before and the timeout after, that makes SwarmKit's 15 s. With many, the likely cause
    /// is an overloaded leader, and replacing their tasks would add to its load.
    pub(crate) fn call_delay_max(&self, overdue: usize) -> Duration {
        let others = u32::try_from(overdue.saturating_sub(1)).unwrap_or(u32::MAX);
        self.grace(true) + self.reconnect_grace * others
    }

    /// The timeout after an announced restart. It is never shorter than that of a stock agent.
    pub(crate) fn restart_grace(&self) -> Duration {
        self.restart_grace.max(self.grace(false))
    }

    pub(crate) fn grace_of(&self, period: Duration) -> Duration {
        period * self.grace_multiplier
    }

    /// The timeout after a change of leader, when all nodes have to find the new leader first. Our own agents need a
    /// second for that. They take longer if their heartbeats are rarer: they notice the change later, and don't all
    /// register at once. Stock agents get twice the normal timeout, as in SwarmKit.
    pub(crate) fn unknown_grace(&self, is_swift: bool, nodes: usize) -> Duration {
        if !is_swift {
            return self.grace(false) * 2;
        }
        let extra_period = self.period(true, nodes).saturating_sub(self.period(true, 0));
        self.suspect_grace() + extra_period * 3
    }
}

/// What the dispatcher needs besides the store.
#[derive(Clone, Debug, Default)]
pub struct Config {
    /// This manager's node ID, recorded in the statuses that it writes (`applied_by`).
    pub node_id: NodeId,
    /// Time limits of sessions.
    pub timing: Timing,
}

/// After a message, changes are collected for this long before the next one. The first message after a pause is sent at
/// once. SwarmKit waits 100 ms, which would noticeably delay the start of a service. Grows with the number of nodes,
/// see [`window`].
pub(crate) const ASSIGNMENT_WINDOW: Duration = Duration::from_millis(5);

/// How long changes are collected for this number of sessions. It grows by `least` for every hundred sessions, so that
/// each of a thousand nodes gets the tasks of a large service in a few messages.
pub(crate) fn window(least: Duration, sessions: usize) -> Duration {
    least.saturating_mul(1 + u32::try_from(sessions / 100).unwrap_or(u32::MAX))
}

/// The maximum number of changes in an assignments message (SwarmKit's `modificationBatchLimit`), except for the first
/// one of a stream.
pub(crate) const CHANGES_PER_MESSAGE_MAX: usize = 100;

/// The maximum size of an assignments message. Larger ones would delay heartbeats on the same connection.
pub(crate) const MESSAGE_BYTES_MAX: usize = 1 << 20;

/// Status changes per transaction. The same as in SwarmKit's store, so that its members could follow the log.
pub(crate) const CHANGES_PER_TRANSACTION_MAX: usize = 200;

/// The number of requests that may wait for the writer, one per agent's call. Further calls wait for a free slot.
pub(crate) const WRITES_WAITING_MAX: usize = 1024;

/// The number of messages that may wait for a slow reader. One is enough, since the next one is made from the state at
/// that time.
pub(crate) const STREAM_MESSAGES_WAITING_MAX: usize = 1;

/// The number of DNS names that are kept of a task's status. A task has about three, and every follower gets them.
pub(crate) const DNS_NAMES_MAX: usize = 32;

/// The longest name that DNS can ask for.
pub(crate) const DNS_NAME_BYTES_MAX: usize = 253;
