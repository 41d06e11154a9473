//! A container as the manager remembers it between events.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Instant, SystemTime};

use serde_json::{Map, Value};

use super::Verbatim;
use crate::container_config::Wishes;
use crate::scheduler::{Container, Image, bindings};
use crate::text::parse_rfc3339;

/// The state of a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Run {
    Created,
    Running,
    Paused,
    Restarting,
    Exited,
    Dead,
}

impl Run {
    /// Its name in `docker ps --filter status=`.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Created => "created",
            Self::Running => "running",
            Self::Paused => "paused",
            Self::Restarting => "restarting",
            Self::Exited => "exited",
            Self::Dead => "dead",
        }
    }

    /// Whether the container has a process.
    pub(crate) fn is_up(self) -> bool {
        matches!(self, Self::Running | Self::Paused | Self::Restarting)
    }

    fn read(state: &Value) -> Self {
        let is = |name: &str| state.get(name).and_then(Value::as_bool).unwrap_or_default();
        let started = state.get("StartedAt").and_then(Value::as_str).unwrap_or_default();
        if is("Paused") {
            Self::Paused
        } else if is("Restarting") {
            Self::Restarting
        } else if is("Running") {
            Self::Running
        } else if is("Dead") {
            Self::Dead
        } else if started.is_empty() || started.starts_with("0001-") {
            Self::Created
        } else {
            Self::Exited
        }
    }
}

/// An engine's answer as text. As a parsed value it would take several times the memory.
#[derive(Debug, Clone)]
pub(crate) struct Document(Box<str>);

impl Document {
    fn of(value: &Value) -> Self {
        Self(value.to_string().into())
    }

    /// The answer's text.
    pub(crate) fn text(&self) -> &str {
        &self.0
    }

    /// Parses the text.
    pub(crate) fn read(&self) -> Value {
        // The text was written from a valid value.
        serde_json::from_str(&self.0).unwrap_or_default()
    }
}

/// The times and results of a container's last run, as the engine reports them.
#[derive(Debug, Clone, Default)]
pub(crate) struct RunState {
    pub(crate) exit_code: i64,
    pub(crate) started_at: String,
    pub(crate) finished_at: String,
    /// Empty if the container has no health check.
    pub(crate) health: String,
}

impl RunState {
    /// When the container last started or ended, by the engine's clock.
    pub(super) fn since(&self) -> Option<SystemTime> {
        parse_rfc3339(&self.started_at).max(parse_rfc3339(&self.finished_at))
    }

    fn read(state: &Value) -> Self {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        Self {
            exit_code: state["ExitCode"].as_i64().unwrap_or_default(),
            started_at: text(&state["StartedAt"]),
            finished_at: text(&state["FinishedAt"]),
            health: text(&state["Health"]["Status"]),
        }
    }
}

/// A container with the engine's answers about it.
#[derive(Debug, Clone)]
pub(crate) struct Record {
    /// The container as the scheduler sees it.
    pub(crate) container: Arc<Container>,
    pub(crate) run: Run,
    /// Whether the container ended because its engine did, and not by itself or because somebody stopped it.
    pub(crate) is_interrupted: bool,
    pub(crate) state: RunState,
    /// Creation time as the engine writes it, which sorts by time.
    pub(crate) created: String,
    /// The image that the container was created from.
    pub(crate) image: String,
    /// The Swarm options in the container's labels.
    pub(crate) wishes: Wishes,
    /// The engine's entry in its list of containers.
    pub(crate) summary: Document,
    /// The engine's full answer. Kept only if the container is to be rescheduled when its engine is lost.
    pub(crate) details: Option<Document>,
    /// Size of the engine's answers about the container.
    pub(crate) bytes: usize,
    /// When this manager asked the engine; none if it has the record from elsewhere.
    pub(super) asked_at: Option<Instant>,
}

/// Upper limit for reserved memory, in bytes, and for reserved processors. It keeps sums from overflowing.
const AMOUNT_MAX: i64 = 1 << 46;

impl Record {
    /// Creates the record of a container that is known only from the engine's list.
    pub(crate) fn unread(summary: impl Into<Verbatim>) -> Self {
        let summary = summary.into();
        let is = |state: &str| summary["State"] == state;
        let details = serde_json::json!({
            "Id": summary["Id"],
            "Config": {"Labels": summary["Labels"]},
            "State": {"Running": is("running"), "Paused": is("paused"), "Dead": is("dead")},
        });
        Self::read(summary, details, 1, 0)
    }

    /// Reads an engine's two answers about a container. `cpus` is the number of the engine's processors, and `bytes`
    /// the length of the second answer.
    pub(crate) fn read(
        summary: impl Into<Verbatim>,
        details: Value,
        cpus: i64,
        bytes: usize,
    ) -> Self {
        let summary = summary.into();
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let config = &details["Config"];
        let labels = text_map(config["Labels"].as_object());
        // Labels that can't be parsed were not written for this Swarm.
        let wishes = Wishes::from_labels(&labels).unwrap_or_default();
        let host = &details["HostConfig"];
        let names = summary["Names"].as_array().into_iter().flatten().map(text).collect();
        // A port that the engine chose appears only among the ports that are published now.
        let mut ports = bindings(host.get("PortBindings"));
        ports.extend(bindings(details["NetworkSettings"].get("Ports")));
        ports.retain(|port| !port.host_port.is_empty());
        let exposed = config["ExposedPorts"].as_object();
        let container = Container {
            id: text(&details["Id"]),
            names,
            memory: amount(&host["Memory"]),
            cpus: shares_to_cpus(amount(&host["CpuShares"]), cpus).clamp(0, AMOUNT_MAX),
            is_host_network: host["NetworkMode"] == "host",
            exposed_ports: exposed.into_iter().flat_map(Map::keys).cloned().collect(),
            bindings: ports,
            labels,
        };
        Self {
            container: Arc::new(container),
            run: Run::read(&details["State"]),
            is_interrupted: false,
            state: RunState::read(&details["State"]),
            created: text(&details["Created"]),
            image: text(&summary["Image"]),
            details: wishes.is_rescheduled().then(|| Document::of(&details)),
            wishes,
            summary: Document(summary.text().into()),
            // A list entry is less than half as long as the full answer about a container.
            bytes: bytes + bytes / 2,
            asked_at: None,
        }
    }

    /// Whether the container runs, or would run if its engine had not ended.
    pub(crate) fn should_run(&self) -> bool {
        self.run.is_up() || self.is_interrupted
    }

    /// The container's own name, without the slash. Links give it further names, such as `/web/db`.
    pub(crate) fn name(&self) -> &str {
        let names = self.container.names.iter().map(|name| name.trim_start_matches('/'));
        names.into_iter().find(|name| !name.contains('/')).unwrap_or_default()
    }

    /// Sort key to choose between a container and its replacement. A running container wins over one that can't be
    /// started, however new that one is.
    pub(crate) fn worth(&self) -> (bool, &str) {
        (self.run.is_up(), &self.created)
    }
}

fn amount(value: &Value) -> i64 {
    value.as_i64().unwrap_or_default().clamp(0, AMOUNT_MAX)
}

/// In Swarm's API, a share is a whole processor. For an engine, 1024 shares are all of its processors.
pub(crate) fn cpus_to_shares(cpus: i64, engine_cpus: i64) -> i64 {
    let engine_cpus = engine_cpus.max(1);
    (cpus.saturating_mul(1024) + engine_cpus - 1) / engine_cpus
}

fn shares_to_cpus(shares: i64, engine_cpus: i64) -> i64 {
    shares.saturating_mul(engine_cpus) / 1024
}

fn text_map(object: Option<&Map<String, Value>>) -> BTreeMap<String, String> {
    let object = object.into_iter().flatten();
    object.filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned()))).collect()
}

/// An image with its entry in the engine's list.
#[derive(Debug, Clone)]
pub(crate) struct ImageRecord {
    /// The image as the scheduler sees it.
    pub(crate) image: Arc<Image>,
    /// The entry in the engine's list.
    pub(crate) summary: Arc<Verbatim>,
}

impl ImageRecord {
    /// Reads an entry of an engine's image list.
    pub(crate) fn read(summary: Verbatim) -> Self {
        let texts = |name: &str| -> Vec<String> {
            let list = summary[name].as_array().into_iter().flatten();
            let list = list.filter_map(|text| text.as_str().map(str::to_owned));
            list.filter(|text| !text.starts_with("<none>")).collect()
        };
        let image = Image {
            id: summary["Id"].as_str().unwrap_or_default().to_owned(),
            tags: texts("RepoTags"),
            digests: texts("RepoDigests"),
        };
        Self { image: Arc::new(image), summary: Arc::new(summary) }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn states_are_what_ps_filters_by() {
        let at = "2026-01-01T00:00:00Z";
        for (state, expect) in [
            (json!({"Running": true, "StartedAt": at}), "running"),
            (json!({"Running": true, "Paused": true, "StartedAt": at}), "paused"),
            (json!({"Running": true, "Restarting": true, "StartedAt": at}), "restarting"),
            (json!({"Dead": true, "StartedAt": at}), "dead"),
            (json!({"StartedAt": "0001-01-01T00:00:00Z"}), "created"),
            (json!({"StartedAt": at}), "exited"),
            (json!(null), "created"),
        ] {
            assert_eq!(Run::read(&state).name(), expect, "{state}");
        }
    }

    #[test]
    fn shares_are_processors() {
        for (cpus, engine, shares) in [(1, 4, 256), (4, 4, 1024), (1, 3, 342), (0, 4, 0)] {
            assert_eq!(cpus_to_shares(cpus, engine), shares);
            assert_eq!(shares_to_cpus(shares, engine), cpus);
        }
    }

    #[test]
    fn records_hold_what_the_scheduler_needs() {
        let details = json!({
            "Id": "0a", "Created": "2026",
            "Config": {"Labels": {"com.docker.swarm.constraints": "[\"node==a\"]"}, "ExposedPorts": {"80/tcp": {}}},
            "HostConfig": {"Memory": 5, "CpuShares": 512, "NetworkMode": "host",
                "PortBindings": {"80/tcp": [{"HostIp": "", "HostPort": ""}]}},
            "NetworkSettings": {"Ports": {"80/tcp": [{"HostIp": "0.0.0.0", "HostPort": "32768"}]}},
            "State": {"Running": true},
        });
        let record = Record::read(json!({"Names": ["/web"]}), details, 4, 100);
        let container = &record.container;
        assert_eq!((container.memory, container.cpus, container.is_host_network), (5, 2, true));
        assert_eq!(container.bindings.len(), 1);
        assert_eq!(container.bindings[0].host_port, "32768");
        assert_eq!(record.wishes.constraints, ["node==a"]);
    }
}
