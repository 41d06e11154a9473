//! A service. Its larger parts have files of their own.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use swarm_task_rules::labels::Feature;

use super::{
    Attachment, Bytes, Cpus, Deploy, DeviceRequest, Duration, FileMode, Mount, Named, Nameserver,
    Port, Syntax, Text, is_default,
};

#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct Service {
    // The keys that a stack has too. `specification` gives each its place in the API.
    pub(crate) image: Option<String>,
    pub(crate) command: Option<Vec<String>>,
    pub(crate) entrypoint: Option<Vec<String>>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) environment: Named<Option<String>>,
    /// Those of the containers.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) labels: Named<String>,
    pub(crate) working_dir: Option<String>,
    pub(crate) user: Option<String>,
    pub(crate) group_add: Vec<Text>,
    pub(crate) init: Option<bool>,
    pub(crate) tty: Option<bool>,
    pub(crate) stdin_open: Option<bool>,
    pub(crate) read_only: Option<bool>,
    pub(crate) stop_signal: Option<String>,
    pub(crate) stop_grace_period: Option<Duration>,
    pub(crate) healthcheck: Option<Healthcheck>,
    pub(crate) logging: Option<Logging>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) sysctls: Named<String>,
    #[serde(skip_serializing_if = "Named::is_empty")]
    pub(crate) ulimits: Named<Syntax<i64, Ulimit>>,
    pub(crate) cap_add: Vec<String>,
    pub(crate) cap_drop: Vec<String>,
    pub(crate) security_opt: Vec<String>,
    pub(crate) volumes: Vec<Mount>,
    pub(crate) secrets: Vec<FileReference>,
    pub(crate) configs: Vec<FileReference>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) networks: Named<Option<Attachment>>,
    pub(crate) ports: Vec<Port>,
    pub(crate) hostname: Option<String>,
    pub(crate) extra_hosts: Vec<String>,
    pub(crate) dns: Vec<Nameserver>,
    pub(crate) dns_search: Vec<String>,
    pub(crate) deploy: Deploy,

    // The keys that only Compose has. `translate` expresses them with those above.
    /// Compose builds the image, so it uses all keys in here.
    #[serde(skip_serializing)]
    pub(crate) build: Option<Value>,
    #[serde(skip_serializing)]
    pub(crate) pull_policy: String,
    #[serde(skip_serializing)]
    pub(crate) depends_on: Named<Dependency>,
    #[serde(skip_serializing)]
    pub(crate) restart: String,
    #[serde(skip_serializing)]
    pub(crate) scale: Option<u64>,
    #[serde(skip_serializing)]
    pub(crate) cpus: Option<Cpus>,
    #[serde(skip_serializing)]
    pub(crate) cpu_quota: Option<f64>,
    #[serde(skip_serializing)]
    pub(crate) cpu_period: Option<f64>,
    #[serde(skip_serializing)]
    pub(crate) mem_limit: Option<Bytes>,
    #[serde(skip_serializing)]
    pub(crate) mem_reservation: Option<Bytes>,
    #[serde(skip_serializing)]
    pub(crate) pids_limit: Option<i64>,
    #[serde(skip_serializing)]
    pub(crate) privileged: bool,
    /// Older versions of Compose write the short syntax.
    #[serde(skip_serializing)]
    pub(crate) devices: Vec<Syntax<String, Device>>,
    #[serde(skip_serializing)]
    pub(crate) gpus: Vec<DeviceRequest>,
    #[serde(skip_serializing)]
    pub(crate) runtime: String,
    #[serde(skip_serializing)]
    pub(crate) volumes_from: Vec<String>,
    #[serde(skip_serializing)]
    pub(crate) tmpfs: Vec<String>,
    #[serde(skip_serializing)]
    pub(crate) shm_size: Option<Bytes>,
    #[serde(skip_serializing)]
    pub(crate) network_mode: String,
    /// The key of the service in `network_mode: service:KEY`. The mode itself is then `none`.
    #[serde(skip)]
    pub(crate) network_of: Option<String>,
    #[serde(skip_serializing)]
    pub(crate) pid: String,
    #[serde(skip_serializing)]
    pub(crate) ipc: String,
    #[serde(skip_serializing)]
    pub(crate) links: Vec<String>,
    #[serde(skip_serializing)]
    pub(crate) container_name: Option<String>,
}

#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct Healthcheck {
    pub(crate) disable: Option<bool>,
    pub(crate) test: Vec<String>,
    pub(crate) interval: Option<Duration>,
    pub(crate) timeout: Option<Duration>,
    pub(crate) start_period: Option<Duration>,
    pub(crate) start_interval: Option<Duration>,
    pub(crate) retries: Option<u32>,
}

#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct Logging {
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) driver: String,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) options: Named<String>,
}

/// Compose leaves out a limit of zero.
#[derive(Clone, Copy, Default, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct Ulimit {
    pub(crate) soft: i64,
    pub(crate) hard: i64,
}

/// A service's use of a secret or a config.
#[derive(Clone, Default, PartialEq, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct FileReference {
    pub(crate) source: String,
    pub(crate) target: Option<String>,
    pub(crate) uid: Option<String>,
    pub(crate) gid: Option<String>,
    pub(crate) mode: Option<FileMode>,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Dependency {
    pub(crate) condition: Condition,
    pub(crate) restart: bool,
}

#[derive(Clone, Default, PartialEq, Deserialize)]
pub(crate) enum Condition {
    #[serde(rename = "service_completed_successfully")]
    Completed,
    #[serde(rename = "service_started")]
    Started,
    #[default]
    #[serde(rename = "service_healthy")]
    Healthy,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Device {
    pub(crate) source: String,
    pub(crate) target: String,
    pub(crate) permissions: String,
}

impl Service {
    /// Empty if the service has only a build.
    pub(crate) fn image(&self) -> &str {
        self.image.as_deref().unwrap_or_default()
    }

    pub(crate) fn replicas(&self) -> u64 {
        self.deploy.replicas.or(self.scale).unwrap_or(1)
    }

    /// The keys of the services whose namespaces it shares.
    pub(crate) fn partners(&self) -> impl Iterator<Item = &str> {
        let others =
            [&self.pid, &self.ipc].into_iter().filter_map(|mode| mode.strip_prefix("service:"));
        others.chain(self.network_of.as_deref())
    }

    pub(crate) fn has_partners(&self) -> bool {
        self.partners().next().is_some()
    }

    /// A service in the network of another one has no networks of its own.
    pub(super) fn split_network_mode(&mut self) {
        if let Some(key) = self.network_mode.strip_prefix("service:") {
            self.network_of = Some(key.to_owned());
            self.network_mode = "none".to_owned();
        }
    }

    /// Moves our own labels from `labels` to `deploy.labels`, unless they are set there too. Compose's users write
    /// `labels`, which a stack gives to the containers, where they would have no effect.
    pub(super) fn lift_labels(&mut self) {
        for (name, value) in self.labels.extract_if(.., |name, _| is_our_label(name)) {
            self.deploy.labels.entry(name).or_insert(value);
        }
    }
}

impl Syntax<i64, Ulimit> {
    pub(crate) fn long(&self) -> Ulimit {
        match *self {
            Self::Short(both) => Ulimit { soft: both, hard: both },
            Self::Long(limit) => limit,
        }
    }
}

fn is_our_label(name: &str) -> bool {
    Feature::ALL.iter().any(|feature| feature.reserves(name))
}

/// Splits an entry of `security_opt` into its name and its value, between which stands `=` or `:`.
pub(crate) fn security_option(entry: &str) -> (&str, &str) {
    entry.split_once('=').or_else(|| entry.split_once(':')).unwrap_or((entry, ""))
}
