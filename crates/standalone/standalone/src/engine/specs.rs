//! What an engine reports about itself.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::text::{parse_rfc3339, shown};

/// An engine's specifications, from its answers to `/info` and `/version`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Specs {
    /// The engine's own identifier.
    pub(crate) id: String,
    /// The engine's hostname.
    pub(crate) name: String,
    pub(crate) labels: BTreeMap<String, String>,
    pub(crate) cpus: i64,
    /// In bytes.
    pub(crate) memory: i64,
    pub(crate) version: String,
    /// The URL of the store where the engine keeps networks that span engines; empty if it has none.
    #[serde(skip)]
    pub(crate) cluster_store: String,
    /// The engine's clock when it was asked.
    pub(crate) system_time: Option<SystemTime>,
    /// The manager's clock at the same moment.
    asked_at: Option<SystemTime>,
}

/// Upper limit for an engine's memory, in bytes, and for its processors. It keeps sums from overflowing.
const AMOUNT_MAX: i64 = 1 << 46;

/// An engine whose clock differs from the manager's by this much is logged.
const CLOCKS_APART: Duration = Duration::from_secs(2);
/// Maximum length of a name, and of a label's key and value. The rest is neither kept nor shown.
const NAME_CHARS_MAX: usize = 253;
const LABEL_CHARS_MAX: usize = 1024;
/// Labels that describe the engine, with the fields of `/info` that they come from.
const OWN_LABELS: [(&str, &str); 4] = [
    ("storagedriver", "Driver"),
    ("kernelversion", "KernelVersion"),
    ("operatingsystem", "OperatingSystem"),
    ("ostype", "OSType"),
];

/// Why an engine can't be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Unusable {
    #[error(
        "cannot get resources for this engine, make sure {addr} is a Docker Engine, not a Swarm manager"
    )]
    NoResources { addr: String },
    #[error(
        "Engine (ID: {id}, Addr: {addr}) contains an invalid label ({label}) not formatted as \"key=value\"."
    )]
    InvalidLabel { id: String, addr: String, label: String },
}

impl Specs {
    /// Converts a time of the engine's clock to the manager's clock.
    pub(crate) fn in_own_time(&self, time: SystemTime) -> SystemTime {
        let (Some(theirs), Some(ours)) = (self.system_time, self.asked_at) else { return time };
        let moved = match ours.duration_since(theirs) {
            Ok(behind) => time.checked_add(behind),
            Err(ahead) => time.checked_sub(ahead.duration()),
        };
        moved.unwrap_or(time)
    }

    /// Takes into account that the engine read its clock at some time between `sent_at` and its answer. A slow answer
    /// is no sign that the clocks differ.
    pub(super) fn requested_at(mut self, sent_at: SystemTime) -> Self {
        if let (Some(theirs), Some(answered_at)) = (self.system_time, self.asked_at) {
            self.asked_at = Some(theirs.max(sent_at).min(answered_at));
        }
        self
    }

    /// Clears the time at which the specifications were read.
    pub(super) fn forget_time(&mut self) {
        (self.system_time, self.asked_at) = (None, None);
    }

    /// Reads the `/info` answer of the engine at `addr`.
    pub(crate) fn read(addr: &str, info: &Value) -> Result<Self, Unusable> {
        let text = |name: &str| info.get(name).and_then(Value::as_str).unwrap_or_default();
        let number = |name: &str| info.get(name).and_then(Value::as_i64).unwrap_or_default();
        let cpus = number("NCPU").min(AMOUNT_MAX);
        let memory = number("MemTotal").min(AMOUNT_MAX);
        if cpus <= 0 || memory <= 0 || text("ServerVersion").starts_with("swarm/") {
            return Err(Unusable::NoResources { addr: addr.to_owned() });
        }
        let id = shown(text("ID"), NAME_CHARS_MAX);
        let own = OWN_LABELS
            .map(|(label, field)| (label.to_owned(), shown(text(field), LABEL_CHARS_MAX)));
        let mut labels: BTreeMap<String, String> =
            own.into_iter().filter(|(_, value)| !value.is_empty()).collect();
        for label in info.get("Labels").and_then(Value::as_array).into_iter().flatten() {
            let label = shown(label.as_str().unwrap_or_default(), 2 * LABEL_CHARS_MAX);
            let Some((key, value)) = label.split_once('=') else {
                return Err(Unusable::InvalidLabel { id, addr: addr.to_owned(), label });
            };
            if key == "node" {
                tracing::warn!(
                    "Engine (ID: {id}, Addr: {addr}) contains a label ({label}) with key of \"node\" which cannot be used in Swarm."
                );
                continue;
            }
            if let Some(own) = labels.get(key) {
                tracing::warn!(
                    "Node (ID: {id}, Addr: {addr}) already contains a label ({own}) with key ({key}), and Engine's label ({value}) cannot override it."
                );
                continue;
            }
            labels.insert(shown(key, LABEL_CHARS_MAX), shown(value, LABEL_CHARS_MAX));
        }
        let name = shown(text("Name"), NAME_CHARS_MAX);
        let version = shown(text("ServerVersion"), NAME_CHARS_MAX);
        let cluster_store = shown(text("ClusterStore"), LABEL_CHARS_MAX);
        let system_time = parse_rfc3339(text("SystemTime"));
        if system_time.is_some_and(|time| distance(time, SystemTime::now()) >= CLOCKS_APART) {
            tracing::warn!(
                "Engine (ID: {id}, Addr: {addr}) has unsynchronized systime with swarm, please synchronize it."
            );
        }
        let asked_at = Some(SystemTime::now());
        Ok(Self { id, name, labels, cpus, memory, version, cluster_store, system_time, asked_at })
    }
}

fn distance(one: SystemTime, other: SystemTime) -> Duration {
    one.duration_since(other).unwrap_or_else(|error| error.duration())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_slow_answer_is_no_difference_of_clocks() {
        let at = |second| SystemTime::UNIX_EPOCH + Duration::from_secs(second);
        for (theirs, expect) in [(12, 100), (5, 105), (30, 90)] {
            let specs =
                Specs { system_time: Some(at(theirs)), asked_at: Some(at(20)), ..Specs::default() };
            assert_eq!(specs.requested_at(at(10)).in_own_time(at(100)), at(expect), "{theirs}");
        }
    }

    #[test]
    fn labels_are_the_engines_and_its_own() {
        let info = json!({
            "ID": "X", "Name": "a", "NCPU": 2, "MemTotal": 1024, "Driver": "overlay2", "OSType": "linux",
            "KernelVersion": "", "ServerVersion": "20.10.24",
            "Labels": ["region=us=1", "node=x", "ostype=other"],
        });
        let specs = Specs::read("a:1", &info).expect("an engine");
        let labels: Vec<_> =
            specs.labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
        assert_eq!(labels, ["ostype=linux", "region=us=1", "storagedriver=overlay2"]);
        let hour = Duration::from_secs(3600);
        let behind = Specs {
            system_time: Some(SystemTime::UNIX_EPOCH),
            asked_at: Some(SystemTime::UNIX_EPOCH + hour),
            ..specs
        };
        let time = SystemTime::UNIX_EPOCH + hour;
        assert_eq!(behind.in_own_time(time), time + hour);
        for (info, expect) in [
            (
                json!({"Name": "m"}),
                "cannot get resources for this engine, make sure a:1 is a Docker",
            ),
            (json!([]), "cannot get resources"),
            (
                json!({"ID": "X", "NCPU": 1, "MemTotal": 1, "Labels": ["foo"]}),
                "Engine (ID: X, Addr: a:1) contains an invalid label (foo) not formatted",
            ),
        ] {
            let refused = Specs::read("a:1", &info).expect_err("refused").to_string();
            assert!(refused.starts_with(expect), "{refused}");
        }
    }
}
