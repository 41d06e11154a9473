//! The types of single fields.

use std::ops::Deref;
use std::time::{Duration, SystemTime};

use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;
use swarm_base::calendar::parse_rfc3339;

macro_rules! ids {
    ($($name:ident),*) => {$(
        #[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Deserialize, Serialize)]
        pub struct $name(pub String);
    )*};
}

ids!(NodeId, ServiceId, TaskId, NetworkId, ContainerId);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Membership {
    Active,
    Pending,
    Error,
    Locked,
    #[default]
    #[serde(other)]
    Inactive,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeRole {
    Manager,
    #[default]
    #[serde(other)]
    Worker,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Availability {
    Drain,
    Pause,
    #[default]
    #[serde(other)]
    Active,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeState {
    Ready,
    Down,
    Disconnected,
    #[default]
    #[serde(other)]
    Unknown,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DiskLevel {
    Filling,
    #[serde(alias = "exhausted")]
    Full,
    #[default]
    #[serde(other)]
    NearlyFull,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ConsumerKind {
    Log,
    Container,
    Volume,
    Images,
    BuildCache,
    #[default]
    #[serde(other)]
    Other,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reachability {
    Unreachable,
    #[default]
    #[serde(other)]
    Other,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UpdateState {
    Updating,
    Paused,
    RollbackStarted,
    RollbackPaused,
    RollbackCompleted,
    #[default]
    #[serde(other)]
    Settled,
}

/// In the order of a task's life.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TaskState {
    #[default]
    New,
    Allocated,
    Pending,
    Assigned,
    Accepted,
    Preparing,
    Ready,
    Starting,
    Running,
    Complete,
    Shutdown,
    Failed,
    Rejected,
    Remove,
    #[serde(other)]
    Orphaned,
}

/// A length of time as the API writes it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub struct Nanoseconds(u64);

impl Nanoseconds {
    pub fn duration(self) -> std::time::Duration {
        std::time::Duration::from_nanos(self.0)
    }
}

/// A missing time is earlier than all others.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(from = "String")]
pub struct Time(pub Option<SystemTime>);

impl From<String> for Time {
    fn from(text: String) -> Self {
        Self(parse_rfc3339(&text))
    }
}

impl Time {
    /// Zero if `earlier` is later, or a time is missing.
    pub fn since(self, earlier: Self) -> Duration {
        self.0
            .zip(earlier.0)
            .and_then(|(now, earlier)| now.duration_since(earlier).ok())
            .unwrap_or_default()
    }
}

/// An object that also keeps the fields which `T` lacks.
#[derive(Debug, Default)]
pub struct WithJson<T> {
    parsed: T,
    text: Box<RawValue>,
}

impl<T> WithJson<T> {
    pub fn json(&self) -> Value {
        serde_json::from_str(self.text.get()).unwrap_or_default()
    }
}

impl<T> Deref for WithJson<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.parsed
    }
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for WithJson<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let text = Box::<RawValue>::deserialize(from)?;
        Ok(Self { parsed: serde_json::from_str(text.get()).map_err(D::Error::custom)?, text })
    }
}
