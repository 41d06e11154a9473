//! The Container Device Interface: `--gpus`, and `--device vendor/class=name`.
//!
//! Vendors describe their devices in files (`file`). Each start reads them again, chooses the devices that the container
//! asks for, and applies their `edits`. Mirrors version 1.0 of the specification, and moby's `daemon/cdi.go`.

mod edits;
pub(crate) mod file;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;

use bollard_stubs::models::DeviceRequest;
pub use edits::Edits;
use file::SpecFile;
use oci_spec::runtime::Spec;
use swarm_base::error::{Error, Result};

use crate::hooks::{ContainerHooks, Stage};

/// The kinds that `--gpus` tries first, with the names of Docker's drivers for them.
const GPU_KINDS: [(&str, &str); 2] = [("nvidia", "nvidia.com/gpu"), ("amd", "amd.com/gpu")];
/// The device that stands for all of its kind.
const ALL: &str = "all";

/// The devices of this node.
#[derive(Debug, Default)]
struct Catalog {
    files: Vec<SpecFile>,
    /// The positions of each device's file and of the device in it, by `vendor/class=name`.
    devices: BTreeMap<String, (usize, usize)>,
    /// Why files or devices were left out.
    problems: Vec<String>,
}

/// The names of the devices that these directories describe, and why others were left out.
pub fn devices(directories: &[PathBuf]) -> (Vec<String>, Vec<String>) {
    let catalog = Catalog::read(directories);
    (catalog.devices.into_keys().collect(), catalog.problems)
}

/// The changes to a container that asks for these devices.
pub fn resolve(directories: &[PathBuf], requests: &[DeviceRequest]) -> Result<Edits> {
    if requests.is_empty() {
        return Ok(Edits::default());
    }
    Catalog::read(directories).resolve(requests)
}

/// Runs the hooks for the end of a container, which its runtime would run only if it were asked to delete it.
///
/// Blocks until they have ended.
pub fn run_poststop_hooks(id: &str, bundle: PathBuf) {
    let Ok(spec) = Spec::load(bundle.join("config.json")) else { return };
    if let Err(error) = ContainerHooks::of(&spec, id, bundle).run(Stage::Poststop, None) {
        tracing::warn!(container.id = id, %error, "a poststop hook of a device failed");
    }
}

impl Catalog {
    fn read(directories: &[PathBuf]) -> Self {
        let mut catalog = Self::default();
        for directory in directories {
            let entries = fs::read_dir(directory).into_iter().flatten().flatten();
            let mut files = Vec::new();
            for path in entries.map(|entry| entry.path()).collect::<BTreeSet<_>>() {
                let Some(extension @ ("json" | "yaml")) =
                    path.extension().and_then(|own| own.to_str())
                else {
                    continue;
                };
                let text = swarm_base::read_text(&path).map_err(file::SpecFileError::Read);
                match text.and_then(|text| file::parse(&text, extension == "json")) {
                    Ok(file) => files.push(file),
                    Err(why) => catalog.problems.push(format!("{}: {why}", path.display())),
                }
            }
            catalog.add_directory(files);
        }
        catalog
    }

    /// Replaces devices of earlier directories. A device that one directory defines twice can't be used.
    fn add_directory(&mut self, files: Vec<SpecFile>) {
        let mut seen = BTreeSet::new();
        for file in files {
            for (position, device) in file.devices.iter().enumerate() {
                let name = format!("{}={}", file.kind, device.name);
                if seen.insert(name.clone()) {
                    self.devices.insert(name, (self.files.len(), position));
                } else {
                    self.devices.remove(&name);
                    self.problems
                        .push(format!("the device {name} is defined twice in one directory"));
                }
            }
            self.files.push(file);
        }
    }

    fn resolve(&self, requests: &[DeviceRequest]) -> Result<Edits> {
        let mut names = Vec::new();
        for request in requests {
            names.extend(self.names(request)?);
        }

        let missing: Vec<&str> = names
            .iter()
            .map(String::as_str)
            .filter(|name| !self.devices.contains_key(*name))
            .collect();
        if !missing.is_empty() {
            return Err(self.failure(format!(
                "CDI device injection failed: unresolvable CDI devices {}",
                missing.join(", ")
            )));
        }

        // A file's own edits apply once, before those of the first of its devices.
        let mut edits = Edits::default();
        let mut files = BTreeSet::new();
        for (file, device) in names.iter().filter_map(|name| self.devices.get(name)) {
            if files.insert(file) {
                edits.add(&self.files[*file].container_edits)?;
            }
            edits.add(&self.files[*file].devices[*device].container_edits)?;
        }
        Ok(edits)
    }

    /// The full names of the devices of a request.
    fn names(&self, request: &DeviceRequest) -> Result<Vec<String>> {
        let ids = request.device_ids.clone().unwrap_or_default();
        let driver = request.driver.as_deref().unwrap_or_default();
        let count = request.count.unwrap_or(0);
        if count != 0 && !ids.is_empty() {
            return Err(Error::invalid("cannot set both Count and DeviceIDs on device request"));
        }
        if driver == "cdi" {
            return match count {
                0 => Ok(ids),
                _ => {
                    Err(Error::invalid(format!("unexpected count in CDI device request: {count}")))
                }
            };
        }

        let capabilities = request.capabilities.as_deref().unwrap_or_default();
        let wants_gpu =
            !driver.is_empty() || capabilities.iter().flatten().any(|name| name == "gpu");
        let Some(kind) = self.gpu_kind(driver).filter(|_| wants_gpu) else {
            let sets: Vec<_> =
                capabilities.iter().map(|set| format!("[{}]", set.join(" "))).collect();
            let sets = sets.join(" ");
            return Err(self.failure(format!(
                "could not select device driver {driver:?} with capabilities: [{sets}]"
            )));
        };

        let full = |name: &str| {
            if name.contains('=') { name.to_owned() } else { format!("{kind}={name}") }
        };
        Ok(match usize::try_from(count) {
            Ok(0) => ids.iter().map(|id| full(id)).collect(),
            // One more than there are is enough for the error.
            Ok(count) => (0..count.min(self.devices.len() + 1))
                .map(|index| full(&index.to_string()))
                .collect(),
            // A negative count asks for all devices.
            Err(_) if self.devices.contains_key(&full(ALL)) => vec![full(ALL)],
            Err(_) => {
                self.devices.keys().filter(|name| name.starts_with(&full(""))).cloned().collect()
            }
        })
    }

    /// The kind for a driver. Without one: a well-known kind, or else the first of the class `gpu`.
    fn gpu_kind(&self, driver: &str) -> Option<&str> {
        let kinds = || self.files.iter().map(|file| file.kind.as_str());
        let known = GPU_KINDS.iter().filter(|(name, _)| driver.is_empty() || driver == *name);
        let known = known.filter_map(|(_, kind)| kinds().find(|own| own == kind)).next();
        known.or_else(|| kinds().find(|kind| driver.is_empty() && kind.ends_with("/gpu")))
    }

    /// An error that also names the files that could not be read, since they may be the cause.
    fn failure(&self, message: String) -> Error {
        Error::system([vec![message], self.problems.clone()].concat().join("; "))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    fn file(kind: &str, names: &[&str]) -> SpecFile {
        let devices: Vec<_> =
            names.iter().map(|name| json!({ "name": name, "containerEdits": {} })).collect();
        file::parse(
            &json!({ "cdiVersion": "0.6.0", "kind": kind, "devices": devices }).to_string(),
            true,
        )
        .expect("a file")
    }

    #[test]
    fn requests_become_names() {
        let mut catalog = Catalog::default();
        catalog.add_directory(vec![file("a.org/gpu", &["0"]), file("amd.com/gpu", &["0", "1"])]);
        let gpu = json!([["gpu"]]);
        for (request, expect) in [
            (json!({ "Count": -1, "Capabilities": gpu }), "amd.com/gpu=0 amd.com/gpu=1"),
            (json!({ "Count": 1, "Capabilities": gpu }), "amd.com/gpu=0"),
            (json!({ "DeviceIDs": ["1"], "Capabilities": gpu }), "amd.com/gpu=1"),
            (json!({ "Driver": "cdi", "DeviceIDs": ["a.org/gpu=0"] }), "a.org/gpu=0"),
            (
                json!({ "Driver": "nvidia", "Count": 1, "Capabilities": gpu }),
                r#"could not select device driver "nvidia" with capabilities: [[gpu]]"#,
            ),
        ] {
            let found = catalog.names(&from_value(request).expect("a request"));
            assert_eq!(
                found.map_or_else(|error| error.to_string(), |names| names.join(" ")),
                expect
            );
        }
        let many =
            from_value(json!({ "Count": i64::MAX, "Capabilities": gpu })).expect("a request");
        assert!(catalog.resolve(&[many]).is_err());
    }

    #[test]
    fn later_directories_win_and_duplicates_are_unusable() {
        let mut catalog = Catalog::default();
        catalog.add_directory(vec![file("a.org/x", &["0", "1"])]);
        catalog.add_directory(vec![file("a.org/x", &["0", "1"]), file("a.org/x", &["1"])]);
        assert_eq!(catalog.devices, [("a.org/x=0".to_owned(), (1, 0))].into());
    }
}
