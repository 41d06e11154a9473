//! The labels `swarm.*`. [`features`] declares all of them, and the other modules parse those that change how a node
//! runs a task.
//!
//! A task has a copy of its service's labels. Managers read them to validate and place it, and its node to run it.

pub mod access;
pub mod api;
pub mod backup;
mod error;
pub mod features;
pub mod folders;
pub mod hostname;
pub mod http;
pub mod namespaces;
pub mod patient;
pub mod primary;
pub mod probe;
pub mod readiness;
pub mod repository;
pub mod scratch;
pub mod service_name;
pub mod spelling;
pub mod standby;
pub mod stop_delay;
pub mod volumes;

use std::collections::HashMap;

use swarm_proto::v1::Annotations;

pub use access::Access;
pub use backup::DataJob;
pub use error::{Invalid, LabelProblem};
pub use features::Feature;
use features::Replacement;
pub use volumes::VolumePolicy;

/// A service's labels, by name.
pub type Labels = HashMap<String, String>;

/// Whether a label of a service only records what a deployment has worked out.
pub fn is_derived_label(name: &str) -> bool {
    ["com.docker.stack.image", features::after::AFTER].contains(&name)
        || name.starts_with("swarm.deploy.")
}

/// Whether a task that was created with the labels of `old` must be replaced to have those of `new`.
pub fn differ(old: Option<&Annotations>, new: Option<&Annotations>) -> bool {
    fn label<'a>(annotations: Option<&'a Annotations>, name: &str) -> Option<&'a String> {
        annotations?.labels.get(name)
    }
    Feature::ALL.iter().map(|feature| feature.declaration()).any(|feature| {
        match feature.replaces_tasks {
            Replacement::Never => false,
            Replacement::OnChange => {
                feature.labels.iter().any(|name| label(old, name) != label(new, name))
            }
            Replacement::OnToggle(is_on) => is_on(old) != is_on(new),
        }
    })
}

/// Parses a label's value with `read`, which returns the problem if it fails.
fn value<T>(
    labels: &Labels,
    name: &'static str,
    read: impl FnOnce(&str) -> Result<T, LabelProblem>,
) -> Result<Option<T>, Invalid> {
    let value = labels.get(name).map(|text| read(text)).transpose();
    value.map_err(|problem| Invalid { name, problem })
}

/// Parses `name=value` pairs that are separated by `;`.
#[cfg(test)]
fn labels(text: &str) -> Labels {
    let pairs = text.split(';').filter_map(|pair| pair.split_once('='));
    pairs.map(|(name, value)| (format!("swarm.{name}"), value.to_owned())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_these_labels_replace_tasks() {
        let of = |text| Annotations { labels: labels(text), ..Annotations::default() };
        for (old, new, expect) in [
            ("", "hold=1s", false),
            ("privileged=true", "privileged=true;hold=1s", false),
            ("", "privileged=true", true),
            ("devices=/dev/fuse", "", true),
            ("api=read", "", true),
            ("", "volumes=keep", true),
            ("volumes=keep", "volumes=move;volumes.give-up=a", false),
            ("ready.http=80/a", "ready.http=80/b", true),
        ] {
            assert_eq!(differ(Some(&of(old)), Some(&of(new))), expect, "{old} to {new}");
        }
        assert!(!differ(None, Some(&of("hold=1s"))));
    }
}
