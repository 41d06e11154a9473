//! `swarm.privileged`, `swarm.devices` and `swarm.gpus`: what a task asks of its machine, and whether a node allows it.

use swarm_proto::v1::{Task, TaskPolicy};

pub use super::features::access::GPUS;
use super::features::access::{DEVICES, PRIVILEGED};
use super::{Invalid, LabelProblem, Labels, value};

/// The entry in a node's list of devices that allows [`GPUS`].
const ANY_GPU: &str = "gpus";
/// The scheduler compares each device with the list of each node. A directory counts as one.
pub(crate) const DEVICES_MAX: usize = 64;

/// What a task asks of its machine.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Access {
    /// As `docker run --privileged`.
    pub is_privileged: bool,
    /// As `docker run --device`.
    pub devices: Vec<Device>,
    /// As `docker run --gpus`.
    pub gpus: Option<Gpus>,
}

/// A device for a task.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Device {
    /// A device node, or a directory of them.
    Path {
        /// The path on the machine.
        source: String,
        /// The path in the container.
        target: String,
        /// Some of `r`, `w` and `m`.
        permissions: String,
    },
    /// A name of the Container Device Interface: `vendor/class=name`.
    Cdi(String),
}

/// Which of a node's GPUs a task gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Gpus {
    /// All of them, shared with other tasks.
    All,
    /// Those that the scheduler has reserved for it as generic resources.
    Reserved,
}

impl Access {
    /// What the task asks for; nothing if its labels are invalid.
    pub fn of(task: &Task) -> Self {
        let labels = task.service_annotations.as_ref().map(|annotations| &annotations.labels);
        labels.and_then(|labels| Self::read(labels).ok()).unwrap_or_default()
    }

    /// Parses the labels.
    ///
    /// # Errors
    /// The first invalid label.
    pub fn read(labels: &Labels) -> Result<Self, Invalid> {
        let is_privileged =
            value(labels, PRIVILEGED, |text| text.parse().map_err(|_| LabelProblem::NotBoolean))?;
        let gpus = value(labels, GPUS, |text| match text {
            "all" => Ok(Gpus::All),
            "reserved" => Ok(Gpus::Reserved),
            _ => Err(LabelProblem::UnknownGpus),
        })?;
        let devices = value(labels, DEVICES, devices)?.unwrap_or_default();
        Ok(Self { is_privileged: is_privileged.unwrap_or_default(), devices, gpus })
    }

    /// The first thing that the policy does not allow, such as `device /dev/fuse`.
    pub fn denied_by(&self, policy: &TaskPolicy) -> Option<String> {
        // A privileged container has all devices anyway.
        if policy.allows_privileged {
            return None;
        }
        if self.is_privileged {
            return Some("privileged mode".to_owned());
        }
        let is_allowed =
            |name: &str| policy.allowed_devices.iter().any(|pattern| matches(pattern, name));
        if self.gpus.is_some() && !is_allowed(ANY_GPU) {
            return Some("GPUs".to_owned());
        }
        let mut names = self.devices.iter().map(|device| match device {
            Device::Path { source: name, .. } | Device::Cdi(name) => name,
        });
        names.find(|name| !is_allowed(name)).map(|name| format!("device {name}"))
    }
}

/// Whether generic resources of this kind are GPUs. Administrators choose the names, such as `gpu` and `NVIDIA-GPU`.
pub fn is_gpu(kind: &str) -> bool {
    kind.to_ascii_lowercase().contains("gpu")
}

/// Checks an entry of a node's list of allowed devices.
///
/// # Errors
/// What is expected instead.
pub fn check_pattern(pattern: &str) -> Result<(), &'static str> {
    let name = pattern.strip_suffix('*').map_or(pattern.to_owned(), |start| format!("{start}x"));
    if !name.contains('*') && (pattern == ANY_GPU || is_path(&name) || is_cdi_name(&name)) {
        return Ok(());
    }
    Err(
        "expected a path, a name like vendor.com/class=name, or \"gpus\"; a path or name may end with *",
    )
}

fn matches(pattern: &str, name: &str) -> bool {
    pattern.strip_suffix('*').map_or(pattern == name, |start| name.starts_with(start))
}

fn devices(text: &str) -> Result<Vec<Device>, LabelProblem> {
    if text.split(',').count() > DEVICES_MAX {
        return Err(LabelProblem::TooManyDevices);
    }
    text.split(',').map(|entry| device(entry.trim()).ok_or(LabelProblem::InvalidDevice)).collect()
}

fn device(text: &str) -> Option<Device> {
    if is_cdi_name(text) {
        return Some(Device::Cdi(text.to_owned()));
    }
    let (source, target, permissions) = match text.split(':').collect::<Vec<_>>()[..] {
        [source] => (source, source, "rwm"),
        [source, permissions] if is_permissions(permissions) => (source, source, permissions),
        [source, target] => (source, target, "rwm"),
        [source, target, permissions] => (source, target, permissions),
        _ => return None,
    };
    (is_path(source) && is_path(target) && is_permissions(permissions)).then(|| Device::Path {
        source: source.to_owned(),
        target: target.to_owned(),
        permissions: permissions.to_owned(),
    })
}

/// Paths are compared as text, so each must have one spelling, and must not lead out of an allowed directory.
fn is_path(text: &str) -> bool {
    let is_plain =
        |part: &str| !matches!(part, "" | "." | "..") && !part.contains(char::is_control);
    text.strip_prefix('/').is_some_and(|rest| rest.split('/').all(is_plain))
}

fn is_cdi_name(text: &str) -> bool {
    let is_word = |word: &str| {
        !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || "-_.:".contains(c))
    };
    let parts =
        text.split_once('/').and_then(|(vendor, rest)| Some((vendor, rest.split_once('=')?)));
    parts.is_some_and(|(vendor, (class, name))| [vendor, class, name].into_iter().all(is_word))
}

fn is_permissions(text: &str) -> bool {
    let is_single = |letter| "rwm".contains(letter) && text.matches(letter).count() == 1;
    !text.is_empty() && text.chars().all(is_single)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::labels::labels;

    #[test]
    fn reads_devices_as_docker_run_does() {
        let path = |source: &str, target: &str, permissions: &str| Device::Path {
            source: source.into(),
            target: target.into(),
            permissions: permissions.into(),
        };
        let text = "devices=/dev/a, /dev/b:r,/dev/c:/d,/dev/e:/f:mw,acme.com/fpga=0:1";
        let expect = [
            path("/dev/a", "/dev/a", "rwm"),
            path("/dev/b", "/dev/b", "r"),
            path("/dev/c", "/d", "rwm"),
            path("/dev/e", "/f", "mw"),
            Device::Cdi("acme.com/fpga=0:1".into()),
        ];
        assert_eq!(Access::read(&labels(text)).expect("valid").devices, expect);
    }

    #[test]
    fn refuses_invalid_values() {
        let many = format!("devices={}", ["/dev/a"; DEVICES_MAX + 1].join(","));
        for text in [
            "privileged=yes",
            "gpus=2",
            "devices=",
            "devices=fuse",
            "devices=/",
            "devices=/dev/dri/../mem",
            "devices=/dev//mem",
            "devices=/dev/a:b",
            "devices=/dev/a:/b:rr",
            "devices=/dev/a:/b:r:w",
            &many,
        ] {
            assert!(Access::read(&labels(text)).is_err(), "{text}");
        }
    }

    #[test]
    fn a_node_allows_what_it_lists() {
        let allowed_devices =
            ["/dev/fuse", "/dev/ttyUSB*", "acme.com/fpga=*"].map(Into::into).into();
        let some =
            TaskPolicy { allows_privileged: false, allowed_devices, ..TaskPolicy::default() };
        let all = TaskPolicy { allows_privileged: true, ..TaskPolicy::default() };
        for (text, expect) in [
            ("privileged=false", None),
            ("devices=/dev/fuse,/dev/ttyUSB0:/dev/mem,acme.com/fpga=1", None),
            ("privileged=true", Some("privileged mode")),
            ("gpus=all", Some("GPUs")),
            ("devices=/dev/fuse,/dev/mem:/dev/fuse", Some("device /dev/mem")),
            ("devices=/dev/fuse2", Some("device /dev/fuse2")),
            ("devices=/dev", Some("device /dev")),
        ] {
            let access = Access::read(&labels(text)).expect(text);
            assert_eq!(access.denied_by(&some).as_deref(), expect, "{text}");
            assert_eq!(access.denied_by(&all), None, "{text}");
        }
    }

    #[test]
    fn checks_the_entries_of_a_node() {
        for pattern in ["gpus", "/dev/fuse", "/dev/dri/*", "/dev/ttyUSB*", "acme.com/fpga=*"] {
            assert_eq!(check_pattern(pattern), Ok(()), "{pattern}");
        }
        for pattern in ["", "*", "fuse", "/dev/*/x", "/dev/dri/", "/dev/../x"] {
            assert!(check_pattern(pattern).is_err(), "{pattern}");
        }
    }
}
