//! A CDI specification file, in JSON or YAML. Pure.
//!
//! An unknown edit makes the file invalid, since a container would otherwise get its device only in part.

use std::path::PathBuf;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer};

use crate::hooks::Stage;

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct SpecFile {
    cdi_version: String,
    /// `vendor/class`.
    pub(super) kind: String,
    pub(super) devices: Vec<Device>,
    /// Applied once if the container has any of the devices.
    #[serde(default)]
    pub(super) container_edits: ContainerEdits,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Device {
    pub(super) name: String,
    pub(super) container_edits: ContainerEdits,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct ContainerEdits {
    pub(super) env: Option<Vec<String>>,
    pub(super) device_nodes: Option<Vec<DeviceNode>>,
    pub(super) mounts: Option<Vec<Mount>>,
    pub(super) hooks: Option<Vec<Hook>>,
    #[serde(alias = "additionalGIDs")]
    pub(super) additional_gids: Option<Vec<u32>>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct DeviceNode {
    pub(super) path: PathBuf,
    pub(super) host_path: Option<PathBuf>,
    #[serde(rename = "type")]
    pub(super) kind: Option<String>,
    pub(super) major: Option<u32>,
    pub(super) minor: Option<u32>,
    #[serde(default, deserialize_with = "file_mode")]
    pub(super) file_mode: Option<u32>,
    pub(super) permissions: Option<String>,
    pub(super) uid: Option<u32>,
    pub(super) gid: Option<u32>,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Mount {
    pub(super) host_path: PathBuf,
    pub(super) container_path: PathBuf,
    #[serde(rename = "type")]
    pub(super) kind: Option<String>,
    pub(super) options: Option<Vec<String>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Hook {
    pub(super) hook_name: Stage,
    pub(super) path: PathBuf,
    pub(super) args: Option<Vec<String>>,
    pub(super) env: Option<Vec<String>>,
    pub(super) timeout: Option<u32>,
}

/// Why a specification file can't be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SpecFileError {
    #[error(transparent)]
    Read(std::io::Error),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error(transparent)]
    Yaml(#[from] serde_norway::Error),
    #[error("unknown cdiVersion {0:?}")]
    UnknownVersion(String),
    #[error("invalid kind {0:?}: expected vendor/class")]
    InvalidKind(String),
    #[error("invalid device name {0:?}")]
    InvalidDeviceName(String),
    #[error("invalid environment variable {0:?}")]
    InvalidVariable(String),
}

/// Reads and checks a file's text.
pub(crate) fn parse(text: &str, is_json: bool) -> Result<SpecFile, SpecFileError> {
    let file: SpecFile =
        if is_json { serde_json::from_str(text)? } else { serde_norway::from_str(text)? };
    if !["0.", "1."].iter().any(|major| file.cdi_version.starts_with(major)) {
        return Err(SpecFileError::UnknownVersion(file.cdi_version));
    }
    if !file.kind.split_once('/').is_some_and(|(vendor, class)| is_name(vendor) && is_name(class)) {
        return Err(SpecFileError::InvalidKind(file.kind));
    }
    if let Some(device) = file.devices.iter().find(|device| !is_name(&device.name)) {
        return Err(SpecFileError::InvalidDeviceName(device.name.clone()));
    }
    let edits =
        file.devices.iter().map(|device| &device.container_edits).chain([&file.container_edits]);
    let variables: Vec<&String> = edits.flat_map(|edits| edits.env.iter().flatten()).collect();
    if let Some(variable) =
        variables.iter().find(|variable| variable.find('=').is_none_or(|at| at == 0))
    {
        return Err(SpecFileError::InvalidVariable((*variable).clone()));
    }
    Ok(file)
}

/// Reads a mode. For Go's YAML library `0666` is an octal number, and for ours it is a text.
fn file_mode<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u32>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Mode {
        Number(u32),
        Text(String),
    }
    match Option::deserialize(deserializer)? {
        None => Ok(None),
        Some(Mode::Number(mode)) => Ok(Some(mode)),
        Some(Mode::Text(text)) => match u32::from_str_radix(&text, 8) {
            Ok(mode) if text.starts_with('0') => Ok(Some(mode)),
            _ => Err(D::Error::custom(format!("invalid fileMode {text:?}"))),
        },
    }
}

fn is_name(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "_-.:".contains(c))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mode_with_a_leading_zero_is_octal() {
        for (text, expect) in
            [("0666", Some(0o666)), ("0o640", Some(0o640)), ("438", Some(438)), ("rw", None)]
        {
            let node =
                serde_norway::from_str::<DeviceNode>(&format!("{{path: /a, fileMode: {text}}}"));
            assert_eq!(node.ok().and_then(|node| node.file_mode), expect, "{text}");
        }
    }

    #[test]
    fn reads_yaml_and_names_what_is_wrong() {
        let text = "---\r\ncdiVersion: 0.5.0\r\nkind: a.org/gpu\r\ndevices:\r\n- name: 0\r\n  containerEdits:\r\n    env: [A=1]\r\n";
        assert_eq!(parse(text, false).expect("a file").devices[0].name, "0");
        for (right, wrong, expect) in [
            ("0.5.0", "2.0.0", "unknown cdiVersion"),
            ("a.org/gpu", "gpu", "invalid kind"),
            ("name: 0", "name: a=b", "invalid device name"),
            ("A=1", "A", "invalid environment variable"),
            ("env:", "intelRdt:", "intelRdt"),
        ] {
            let error = parse(&text.replace(right, wrong), false).expect_err(wrong).to_string();
            assert!(error.contains(expect), "{error}");
        }
    }
}
