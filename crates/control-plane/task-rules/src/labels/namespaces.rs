//! `swarm.namespaces.*`: a task shares namespaces with its node, or with the task of another service on that node.

use swarm_proto::v1::Task;

pub use super::features::namespaces::{IPC, LEND, NETWORK, PID};
use super::{Invalid, LabelProblem, Labels, value};

/// Whose namespace a task uses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Namespace {
    /// The node's.
    Host,
    /// Its own, which other tasks may join. Only the namespace for IPC needs this permission.
    Shareable,
    /// That of the running task of the service with this name.
    Service(String),
}

/// `None` stands for a namespace of the task's own.
#[derive(Debug, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Namespaces {
    pub network: Option<Namespace>,
    pub pid: Option<Namespace>,
    pub ipc: Option<Namespace>,
    /// Other tasks may join these. Whoever controls this task can then reach theirs, so only an admin may allow it.
    pub are_lent: bool,
}

impl Namespaces {
    /// Those of a task; none if a label is invalid.
    pub fn of(task: &Task) -> Self {
        let labels = task.service_annotations.as_ref().map(|it| &it.labels);
        labels.and_then(|labels| Self::read(labels).ok()).unwrap_or_default()
    }

    /// Parses the labels.
    ///
    /// # Errors
    /// A value is unknown, or does not suit its namespace.
    pub fn read(labels: &Labels) -> Result<Self, Invalid> {
        let read = |name: &'static str| {
            value(labels, name, |text| match (text, text.strip_prefix("service:")) {
                (_, Some(service)) if !service.is_empty() => {
                    Ok(Namespace::Service(service.to_owned()))
                }
                ("host", _) if name != NETWORK => Ok(Namespace::Host),
                ("shareable", _) if name == IPC => Ok(Namespace::Shareable),
                _ => Err(LabelProblem::UnknownNamespace),
            })
        };
        let are_lent =
            value(labels, LEND, |text| text.parse().map_err(|_| LabelProblem::NotBoolean))?;
        Ok(Self {
            network: read(NETWORK)?,
            pid: read(PID)?,
            ipc: read(IPC)?,
            are_lent: are_lent == Some(true),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::labels::labels;

    #[test]
    fn each_namespace_has_its_own_values() {
        for (text, is_valid) in [
            ("namespaces.network=service:vpn;namespaces.pid=host", true),
            ("namespaces.ipc=shareable", true),
            ("namespaces.pid=shareable", false),
            ("namespaces.network=host", false),
            ("namespaces.ipc=service:", false),
            ("namespaces.pid=container:a", false),
        ] {
            assert_eq!(Namespaces::read(&labels(text)).is_ok(), is_valid, "{text}");
        }
    }
}
