//! Decides where a followed log resumes after its subscription broke, and which of the lines that follow are new.
//!
//! A SwarmKit subscription starts at one time for all tasks, so it repeats lines that the client already has. They are
//! recognised by their times, which are in order within a task's log. No clock and no I/O: times are arguments, counted
//! from 1970.

use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use swarm_proto::timestamp::{from_system_time, to_system_time};
use swarm_proto::v1::{LogMessage, LogSubscriptionOptions};

/// The longest time that a line may take to reach a waiting client: the time to replace an unresponsive leader, plus
/// the difference between the clocks of nodes.
const LINE_DELAY_MAX: Duration = Duration::from_secs(10);
/// The prefix of the broker's own lines about gaps, which belong to no task.
const GAP: &[u8] = b"warning: incomplete log stream: ";
/// SwarmKit's value of `tail` for all lines.
const TAIL_ALL: i64 = 0;

/// What a client that follows a log has received.
#[derive(Debug)]
pub(super) struct Resumption {
    /// The client's options.
    options: LogSubscriptionOptions,
    /// The start of the current subscription.
    began: Duration,
    /// The last time when the client had received everything and waited for more.
    drained: Duration,
    /// Lines before this time are not sent for tasks without an entry in `shown`.
    floor: Duration,
    is_resumed: bool,
    shown: BTreeMap<String, Shown>,
}

/// What the client has received of one task.
#[derive(Debug)]
struct Shown {
    /// The time of the first line in the current subscription.
    first: Option<Duration>,
    /// The time of the newest line, and the number of lines with this time.
    last: Duration,
    at_last: usize,
    /// While lines are repeated: how many of those with the newest time are still to come.
    repeats: Option<usize>,
    /// When the last line arrived.
    arrived: Duration,
}

impl Resumption {
    /// Starts without any received lines.
    pub(super) fn new(options: LogSubscriptionOptions, now: Duration) -> Self {
        let floor = if options.tail == TAIL_ALL { Duration::ZERO } else { now };
        let shown = BTreeMap::new();
        Self { options, began: now, drained: now, floor, is_resumed: false, shown }
    }

    /// Notes that the client has received everything and waits for more.
    pub(super) fn drained(&mut self, now: Duration) {
        self.drained = now;
    }

    /// Returns whether a line is new to the client, and marks it as received.
    pub(super) fn take(&mut self, message: &LogMessage, now: Duration) -> bool {
        let Some(time) = message.timestamp.as_ref().filter(|_| !message.data.starts_with(GAP))
        else {
            return true;
        };
        let task_id = message.context.as_ref().map(|context| context.task_id.clone());
        let from = if self.is_resumed { self.floor } else { Duration::ZERO };
        let shown = self.shown.entry(task_id.unwrap_or_default()).or_insert_with(|| Shown {
            first: None,
            last: from,
            at_last: 0,
            repeats: Some(0),
            arrived: now,
        });
        shown.arrived = now;
        shown.take(since_1970(time))
    }

    /// The options of the next subscription after one broke.
    pub(super) fn resume(&mut self, now: Duration) -> LogSubscriptionOptions {
        // After a break, nodes need time to reconnect and send what they have. Until then, the log may be incomplete.
        if self.drained >= self.began + LINE_DELAY_MAX {
            self.floor = self.drained - LINE_DELAY_MAX;
            // Forget tasks without lines since then. A busy task's lines may still be queued behind those of others.
            self.shown.retain(|_, shown| shown.arrived >= self.floor);
        }
        self.began = now;
        self.is_resumed = true;
        for shown in self.shown.values_mut() {
            (shown.first, shown.repeats) = (None, Some(shown.at_last));
        }
        let oldest = self.shown.values().map(|shown| shown.last).fold(self.floor, Duration::min);
        let requested = self.options.since.as_ref().map_or_default(since_1970);
        let since = requested.max(oldest);
        let since = (!since.is_zero()).then(|| from_system_time(UNIX_EPOCH + since));
        LogSubscriptionOptions { since, tail: TAIL_ALL, ..self.options.clone() }
    }
}

impl Shown {
    fn take(&mut self, time: Duration) -> bool {
        // A node that reconnects restarts its part of the subscription.
        if self.first == Some(time) && self.last != time {
            self.repeats = Some(self.at_last);
        }
        self.first.get_or_insert(time);
        match &mut self.repeats {
            Some(_) if time < self.last => return false,
            Some(left) if time == self.last && *left > 0 => {
                *left -= 1;
                return false;
            }
            _ => self.repeats = None,
        }
        self.at_last = if time == self.last { self.at_last + 1 } else { 1 };
        self.last = time;
        true
    }
}

fn since_1970(timestamp: &prost_types::Timestamp) -> Duration {
    to_system_time(timestamp).duration_since(UNIX_EPOCH).unwrap_or_default()
}

#[cfg(test)]
mod tests;
