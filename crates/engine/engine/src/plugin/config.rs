//! A managed plugin's `config.json`, and the kinds of plugins.
//!
//! Lists are optional, since Docker shows an absent list as `null` and an empty one as `[]`.

use std::path::{Component, Path};

use serde::{Deserialize, Serialize};
use swarm_base::error::{Error, Result};
use swarm_oci::spec::capabilities;

/// What a plugin provides.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Volumes of one node.
    Volume,
    /// A log driver.
    Log,
    /// Cluster volumes.
    Csi,
}

impl Kind {
    /// The kind that a capability of a managed plugin, or an interface of another one, stands for.
    pub(crate) fn of(capability: &str) -> Option<Self> {
        match capability.to_ascii_lowercase().as_str() {
            "volumedriver" => Some(Self::Volume),
            "logdriver" => Some(Self::Log),
            "csicontroller" | "csinode" => Some(Self::Csi),
            _ => None,
        }
    }

    /// The name of the plugin's interface.
    pub(crate) fn interface(self) -> &'static str {
        match self {
            Self::Volume => "VolumeDriver",
            Self::Log => "LogDriver",
            Self::Csi => "CSINode",
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Config {
    pub(crate) args: Arguments,
    description: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    docker_version: String,
    documentation: String,
    pub(crate) entrypoint: Option<Vec<String>>,
    pub(crate) env: Option<Vec<Variable>>,
    pub(crate) interface: Interface,
    pub(crate) ipc_host: bool,
    pub(crate) linux: Linux,
    pub(crate) mounts: Option<Vec<Mount>>,
    pub(crate) network: Network,
    pub(crate) pid_host: bool,
    pub(crate) propagated_mount: String,
    /// Docker shows the user, but runs every plugin as root.
    user: User,
    pub(crate) work_dir: String,
    #[serde(rename = "rootfs", skip_serializing_if = "Option::is_none")]
    pub(crate) rootfs: Option<Rootfs>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Arguments {
    description: String,
    pub(crate) name: String,
    pub(crate) settable: Option<Vec<String>>,
    pub(crate) value: Option<Vec<String>>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Variable {
    description: String,
    pub(crate) name: String,
    pub(crate) settable: Option<Vec<String>>,
    pub(crate) value: Option<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Interface {
    #[serde(skip_serializing_if = "String::is_empty")]
    protocol_scheme: String,
    pub(crate) socket: String,
    /// Each is `PREFIX.CAPABILITY/VERSION`.
    types: Option<Vec<String>>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Linux {
    pub(crate) allow_all_devices: bool,
    pub(crate) capabilities: Option<Vec<String>>,
    pub(crate) devices: Option<Vec<Device>>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Device {
    description: String,
    pub(crate) name: String,
    pub(crate) path: Option<String>,
    pub(crate) settable: Option<Vec<String>>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Mount {
    description: String,
    pub(crate) destination: String,
    pub(crate) name: String,
    pub(crate) options: Option<Vec<String>>,
    pub(crate) settable: Option<Vec<String>>,
    pub(crate) source: Option<String>,
    #[serde(rename = "Type")]
    pub(crate) kind: String,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Network {
    #[serde(rename = "Type")]
    pub(crate) kind: String,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct User {
    #[serde(rename = "GID", skip_serializing_if = "Option::is_none")]
    gid: Option<u32>,
    #[serde(rename = "UID", skip_serializing_if = "Option::is_none")]
    uid: Option<u32>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Rootfs {
    pub(crate) diff_ids: Vec<String>,
    #[serde(rename = "type")]
    pub(crate) kind: String,
}

impl Config {
    /// Parses a config, and refuses one that this engine can't run.
    pub(crate) fn parse(bytes: &[u8]) -> Result<Self> {
        let config: Self = swarm_http::json::from_bytes(bytes)
            .map_err(|e| Error::invalid(format!("failed to parse config: {e}")).with_source(e))?;
        config.check()?;
        Ok(config)
    }

    /// The capabilities of the interface, such as `volumedriver`.
    pub(crate) fn capabilities(&self) -> impl Iterator<Item = &str> {
        self.interface.types.iter().flatten().filter_map(|kind| capability(kind))
    }

    pub(crate) fn provides(&self, kind: Kind) -> bool {
        self.capabilities().any(|capability| Kind::of(capability) == Some(kind))
    }

    fn check(&self) -> Result<()> {
        for kind in self.interface.types.iter().flatten() {
            if capability(kind).and_then(Kind::of).is_none() {
                return Err(Error::unsupported(format_args!("the plugin type {kind:?}")));
            }
        }
        let socket = &self.interface.socket;
        if !Path::new(socket).components().all(|part| matches!(part, Component::Normal(_))) {
            let why = "must be a path below /run/docker/plugins";
            return Err(Error::invalid(format!("the plugin's socket {socket:?} {why}")));
        }
        for mount in self.mounts.iter().flatten() {
            if !["", "none", "bind", "tmpfs"].contains(&mount.kind.as_str()) {
                let kind = &mount.kind;
                return Err(Error::unsupported(format_args!("a plugin's mount of type {kind:?}")));
            }
        }
        let added = self.linux.capabilities.as_deref().unwrap_or_default();
        capabilities::effective(false, added, &[]).map(drop)
    }
}

fn capability(kind: &str) -> Option<&str> {
    kind.strip_prefix("docker.")?.split('/').next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refuses_what_it_cannot_run() {
        for (config, error) in [
            (r#"{"interface":{"types":["docker.volumedriver/1.0"],"socket":"a.sock"}}"#, ""),
            (r#"{"Interface":{"Types":["docker.csinode/1.0"]},"Mounts":null}"#, ""),
            (r#"{"interface":{"types":["docker.authz/1.0"]}}"#, "\"docker.authz/1.0\" is not supp"),
            (r#"{"interface":{"socket":"../docker.sock"}}"#, "must be a path below"),
            (r#"{"interface":{"socket":"/run/docker.sock"}}"#, "must be a path below"),
            (r#"{"mounts":[{"type":"nfs"}]}"#, "mount of type \"nfs\""),
            (r#"{"linux":{"capabilities":["CAP_MAGIC"]}}"#, "CAP_MAGIC"),
            (r#"{"entrypoint":7}"#, "failed to parse config"),
        ] {
            let found = Config::parse(config.as_bytes()).err().map(|e| e.to_string());
            assert_eq!(found.is_some(), !error.is_empty(), "{config}: {found:?}");
            assert!(found.unwrap_or_default().contains(error), "{config}");
        }
    }
}
