//! A project in the form of `docker compose config --format json`.
//!
//! The fields are the keys that need a translation. Every other key lands in a `rest`, so that none is lost unnoticed.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;

use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};
use swarm_task_rules::labels::Feature;

pub(crate) type Keys = Map<String, Value>;
pub(crate) type Named<T> = BTreeMap<String, T>;

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Project {
    pub(crate) name: String,
    #[serde(deserialize_with = "read_services")]
    pub(crate) services: Named<Service>,
    pub(crate) networks: Named<Network>,
    pub(crate) volumes: Named<Volume>,
    pub(crate) secrets: Named<StoredFile>,
    pub(crate) configs: Named<StoredFile>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Service {
    pub(crate) image: Option<String>,
    pub(crate) build: Option<Value>,
    pub(crate) pull_policy: String,
    pub(crate) command: Option<Vec<String>>,
    pub(crate) entrypoint: Option<Vec<String>>,
    pub(crate) environment: Named<Option<String>>,
    pub(crate) ulimits: Keys,
    pub(crate) depends_on: Named<Dependency>,
    pub(crate) restart: String,
    pub(crate) scale: Option<u64>,
    pub(crate) deploy: Deploy,
    pub(crate) cpus: Option<Value>,
    pub(crate) cpu_quota: Option<f64>,
    pub(crate) cpu_period: Option<f64>,
    pub(crate) mem_limit: Option<Value>,
    pub(crate) mem_reservation: Option<Value>,
    pub(crate) pids_limit: Option<Value>,
    pub(crate) privileged: bool,
    pub(crate) devices: Vec<Device>,
    pub(crate) gpus: Vec<DeviceRequest>,
    pub(crate) runtime: String,
    pub(crate) volumes: Vec<Mount>,
    pub(crate) volumes_from: Vec<String>,
    pub(crate) tmpfs: Vec<String>,
    pub(crate) shm_size: Option<Value>,
    pub(crate) secrets: Vec<Keys>,
    pub(crate) configs: Vec<Keys>,
    pub(crate) network_mode: String,
    pub(crate) networks: Named<Option<Attachment>>,
    pub(crate) links: Vec<String>,
    pub(crate) container_name: Option<String>,
    pub(crate) hostname: Option<String>,
    pub(crate) extra_hosts: Vec<String>,
    pub(crate) ports: Vec<Port>,
    #[serde(flatten)]
    pub(crate) rest: Keys,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Dependency {
    pub(crate) condition: Condition,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Deploy {
    pub(crate) mode: Option<Mode>,
    pub(crate) replicas: Option<u64>,
    pub(crate) labels: Named<String>,
    pub(crate) resources: Resources,
    pub(crate) placement: Placement,
    #[serde(flatten)]
    pub(crate) rest: Keys,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Resources {
    pub(crate) limits: Amounts,
    pub(crate) reservations: Amounts,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Amounts {
    pub(crate) cpus: Option<Value>,
    pub(crate) memory: Option<Value>,
    pub(crate) pids: Option<Value>,
    pub(crate) devices: Vec<DeviceRequest>,
    #[serde(flatten)]
    pub(crate) rest: Keys,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct DeviceRequest {
    pub(crate) driver: String,
    pub(crate) count: i64,
    pub(crate) device_ids: Vec<String>,
    pub(crate) capabilities: Vec<String>,
    #[serde(flatten)]
    pub(crate) rest: Keys,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Placement {
    pub(crate) constraints: Vec<String>,
    #[serde(flatten)]
    pub(crate) rest: Keys,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Mount {
    #[serde(rename = "type")]
    pub(crate) kind: MountKind,
    pub(crate) source: String,
    pub(crate) target: String,
    pub(crate) read_only: bool,
    pub(crate) bind: Option<Keys>,
    pub(crate) volume: Keys,
    pub(crate) tmpfs: Keys,
    #[serde(flatten)]
    pub(crate) rest: Keys,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Attachment {
    pub(crate) aliases: Vec<String>,
    #[serde(flatten)]
    pub(crate) rest: Keys,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Port {
    pub(crate) host_ip: Option<IpAddr>,
    pub(crate) target: u16,
    pub(crate) published: String,
    pub(crate) protocol: String,
    pub(crate) mode: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Network {
    pub(crate) name: String,
    pub(crate) external: bool,
    pub(crate) driver: String,
    pub(crate) driver_opts: Keys,
    pub(crate) ipam: Ipam,
    #[serde(flatten)]
    pub(crate) rest: Keys,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Ipam {
    pub(crate) config: Vec<Keys>,
    #[serde(flatten)]
    pub(crate) rest: Keys,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Volume {
    pub(crate) name: String,
    pub(crate) external: bool,
    #[serde(flatten)]
    pub(crate) rest: Keys,
}

/// A secret or a config.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct StoredFile {
    pub(crate) name: String,
    pub(crate) external: bool,
    pub(crate) file: Option<PathBuf>,
    pub(crate) environment: Option<String>,
    pub(crate) content: Option<String>,
    #[serde(flatten)]
    pub(crate) rest: Keys,
}

#[derive(Default, PartialEq, Deserialize)]
pub(crate) enum Condition {
    #[serde(rename = "service_completed_successfully")]
    Completed,
    /// Started or healthy. A swarm has no use for the difference, since a task gets no traffic before it is healthy.
    #[default]
    #[serde(other)]
    Running,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Deserialize, serde::Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Mode {
    #[default]
    Replicated,
    Global,
    ReplicatedJob,
    GlobalJob,
}

#[derive(Clone, Copy, Default, PartialEq, Deserialize, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum MountKind {
    #[default]
    Volume,
    Bind,
    Tmpfs,
    Cluster,
    #[serde(other)]
    Other,
}

#[derive(Deserialize)]
#[serde(untagged)]
pub(crate) enum Device {
    /// The form of older versions of Compose.
    Short(String),
    Long {
        source: String,
        #[serde(default)]
        target: String,
        #[serde(default)]
        permissions: String,
    },
}

impl Project {
    /// The name of a service, or of another object, in the swarm.
    pub(crate) fn scoped(&self, key: &str) -> String {
        format!("{}_{key}", self.name)
    }
}

impl Service {
    pub(crate) fn replicas(&self) -> u64 {
        self.deploy.replicas.or(self.scale).unwrap_or(1)
    }

    /// Moves our own labels from `labels` to `deploy.labels`, unless they are set there too. Compose's users write
    /// `labels`, which a stack gives to the containers, where they would have no effect.
    fn lift_labels(&mut self) {
        let Some(Value::Object(labels)) = self.rest.get_mut("labels") else { return };
        let is_ours = |name: &str| Feature::ALL.iter().any(|feature| feature.reserves(name));
        for (name, value) in labels.iter().filter(|(name, _)| is_ours(name)) {
            self.deploy.labels.entry(name.clone()).or_insert_with(|| text_of(value));
        }
        labels.retain(|name, _| !is_ours(name));
    }
}

fn read_services<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Named<Service>, D::Error> {
    let mut services = Named::<Service>::deserialize(deserializer)?;
    services.values_mut().for_each(Service::lift_labels);
    Ok(services)
}

impl Mode {
    pub(crate) fn is_job(self) -> bool {
        matches!(self, Self::ReplicatedJob | Self::GlobalJob)
    }

    pub(crate) fn is_global(self) -> bool {
        matches!(self, Self::Global | Self::GlobalJob)
    }
}

/// Compose writes some numbers as strings, and its versions differ in which.
pub(crate) fn text_of(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}
