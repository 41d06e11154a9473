//! Volumes, secrets and configs, and a service's mounts.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::{Named, is_default, values};

#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct Volume {
    pub(crate) name: String,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) external: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) labels: Named<String>,
    pub(crate) driver: Option<String>,
    pub(crate) driver_opts: Option<Named<String>>,
}

/// A secret or a config.
#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct StoredFile {
    /// Empty for the copy of a bound file, which is named after its key.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) name: String,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) external: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) labels: Named<String>,
    pub(crate) driver: Option<String>,
    pub(crate) driver_opts: Option<Named<String>>,
    pub(crate) template_driver: Option<String>,
    pub(crate) file: Option<PathBuf>,
    #[serde(skip_serializing)]
    pub(crate) environment: Option<String>,
    #[serde(skip_serializing)]
    pub(crate) content: Option<String>,
}

#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct Mount {
    #[serde(rename = "type")]
    pub(crate) kind: MountKind,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) source: String,
    pub(crate) target: String,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) read_only: bool,
    pub(crate) bind: Option<BindOptions>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) volume: VolumeOptions,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) tmpfs: TmpfsOptions,
}

#[derive(Clone, Copy, Default, PartialEq, Deserialize, Serialize)]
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

#[derive(Clone, Default, Deserialize, Serialize)]
pub(crate) struct BindOptions {
    pub(crate) propagation: Option<Propagation>,
    pub(crate) create_host_path: Option<bool>,
    /// This key and the next mean nothing once a volume or a config has taken the place of the bind.
    pub(crate) selinux: Option<String>,
    pub(crate) recursive: Option<String>,
}

#[derive(Clone, Copy, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Propagation {
    Private,
    Rprivate,
    Shared,
    Rshared,
    Slave,
    Rslave,
}

#[derive(Clone, Default, PartialEq, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct VolumeOptions {
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) nocopy: bool,
    pub(crate) subpath: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) labels: Named<String>,
}

#[derive(Clone, Default, PartialEq, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct TmpfsOptions {
    #[serde(deserialize_with = "values::size")]
    pub(crate) size: Option<i64>,
    pub(crate) mode: Option<values::FileMode>,
    /// The other options of the short syntax, each as its name and perhaps a value.
    #[serde(skip_deserializing)]
    pub(crate) options: Vec<Vec<String>>,
}

impl Volume {
    /// `None` for the driver `local`.
    pub(crate) fn driver(&self) -> Option<&str> {
        self.driver.as_deref().filter(|driver| *driver != "local")
    }
}

impl Mount {
    /// A bind with propagation passes on the mounts of its machine, so no copy of its files can replace it.
    pub(crate) fn has_propagation(&self) -> bool {
        self.bind.as_ref().is_some_and(|options| options.propagation.is_some())
    }
}
