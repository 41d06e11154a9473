//! A container's mounts. Each carries the settings of its volume, which a node creates on first use.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{Definition, InvalidValue, read, with_stack_label};
use crate::project::{MountKind, Named};

#[derive(Default, Deserialize)]
#[serde(default)]
struct Keys {
    volumes: Vec<Mount>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Mount {
    #[serde(rename = "type")]
    kind: MountKind,
    source: Option<String>,
    target: String,
    read_only: bool,
    volume: VolumeOptions,
    bind: Option<BindOptions>,
    tmpfs: Option<TmpfsOptions>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct VolumeOptions {
    nocopy: bool,
    subpath: Option<String>,
    labels: Named<String>,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all(serialize = "PascalCase"))]
struct BindOptions {
    propagation: Option<Propagation>,
    #[serde(rename(serialize = "CreateMountpoint"))]
    create_host_path: Option<bool>,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
enum Propagation {
    Private,
    Rprivate,
    Shared,
    Rshared,
    Slave,
    Rslave,
}

#[derive(Deserialize, Serialize)]
struct TmpfsOptions {
    #[serde(rename(serialize = "SizeBytes"))]
    size: Option<i64>,
    #[serde(rename(serialize = "Mode"))]
    mode: Option<u32>,
    #[serde(rename(serialize = "Options"))]
    options: Option<Vec<Vec<String>>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Volume {
    name: String,
    external: bool,
    labels: Named<String>,
    driver: Option<String>,
    driver_opts: Option<Named<String>>,
}

pub(super) fn all(definition: &Definition) -> Result<Vec<Value>, InvalidValue> {
    definition.read::<Keys>()?.volumes.iter().map(|mount| one(definition, mount)).collect()
}

fn one(definition: &Definition, mount: &Mount) -> Result<Value, InvalidValue> {
    let mut result = json!({
        "Type": mount.kind,
        "Source": mount.source,
        "Target": mount.target,
        "ReadOnly": mount.read_only,
        "BindOptions": mount.bind,
        "TmpfsOptions": mount.tmpfs,
    });
    match (mount.kind, &mount.source) {
        (MountKind::Volume, Some(key)) => {
            let volume = volume(definition, key)?;
            result["Source"] = json!(volume.name);
            result["VolumeOptions"] = volume_options(definition, mount, volume);
        }
        (MountKind::Volume, None) if !mount.volume.labels.is_empty() => {
            result["VolumeOptions"] =
                json!({"NoCopy": mount.volume.nocopy, "Labels": mount.volume.labels});
        }
        (MountKind::Cluster, Some(source)) => {
            // A group of volumes belongs to no stack.
            if !source.starts_with("group:") {
                result["Source"] = volume(definition, source)?.name.into();
            }
            result["ClusterOptions"] = json!({});
        }
        (MountKind::Bind | MountKind::Cluster, None) => {
            return Err(definition.invalid("volumes", format!("{} needs a source", mount.target)));
        }
        (MountKind::Tmpfs, Some(_)) => {
            let problem = format!("the tmpfs {} can't have a source", mount.target);
            return Err(definition.invalid("volumes", problem));
        }
        _ => {}
    }
    Ok(result)
}

fn volume(definition: &Definition, key: &str) -> Result<Volume, InvalidValue> {
    match definition.stack.volumes.get(key) {
        Some(volume) => read(&format!("volumes.{key}"), volume),
        None => Err(definition.invalid("volumes", format!("the file has no volume {key}"))),
    }
}

fn volume_options(definition: &Definition, mount: &Mount, volume: Volume) -> Value {
    let mut options = json!({"NoCopy": mount.volume.nocopy, "Subpath": mount.volume.subpath});
    if !volume.external {
        options["Labels"] = json!(with_stack_label(definition.stack, volume.labels));
        if volume.driver.is_some() || volume.driver_opts.is_some() {
            options["DriverConfig"] = json!({"Name": volume.driver, "Options": volume.driver_opts});
        }
    }
    options
}
