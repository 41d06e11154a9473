//! Why a node cannot take a task, and the text for it. The order and texts are those of SwarmKit's filters; affinity to
//! other services and cluster volumes come last.

use std::collections::BTreeSet;

use swarm_proto::v1::TaskReason;
use swarm_proto::{Circumstance, ReasonKind};

use crate::reason::Conflict;
use crate::volumes::Obstacle;

/// Why a node lacks a feature that is above its level.
pub(crate) const STOCK_OR_OLDER: &str = "Docker Engine or older version";

/// Why a node cannot take a task, in the order of the checks.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Refusal {
    NotReady,
    Resources,
    /// The node lacks this feature, for this reason.
    Lacks(&'static str, String),
    /// The node's administrator does not allow this privilege or device.
    NotAllowed(String),
    /// Another node has the local volumes of the task.
    DataElsewhere,
    /// The node does not suit these services, which will need the task's local volumes.
    DataConstraint(String),
    Plugin,
    Constraint,
    Platform,
    /// The node has no image of this name, and can't be sent one for this reason.
    LocalImage(String, &'static str),
    DiskFull,
    HostPort,
    MaxReplicas,
    /// The node runs tasks of these services, which the task must not run beside.
    Apart(String),
    /// The node runs another task of the same service, which the task must not run beside.
    ApartFromOwn,
    /// The node runs a task of this service, which must not run beside the task.
    ApartBy(String),
    /// The node runs no task of these services, which the task must run beside.
    NotBeside(String),
    /// The task cannot have a cluster volume for the mount with this source.
    Volume(String, Obstacle),
}

impl Refusal {
    /// The reason for a task that the nodes refuse in these ways.
    pub(crate) fn reason(refusals: &[Self]) -> TaskReason {
        let circumstances = BTreeSet::from_iter(refusals.iter().filter_map(Self::circumstance));
        Self::kind(refusals).with(circumstances)
    }

    pub(crate) fn circumstance(&self) -> Option<Circumstance> {
        match self {
            Self::Resources => Some(Circumstance::ResourcesTaken),
            Self::DiskFull => Some(Circumstance::DiskFull),
            Self::HostPort => Some(Circumstance::HostPortTaken),
            Self::MaxReplicas => Some(Circumstance::ReplicaLimit),
            Self::ApartFromOwn => Some(Circumstance::BesideOwnService),
            Self::Volume(_, Obstacle::InUse) => Some(Circumstance::VolumeInUse),
            _ => None,
        }
    }

    /// A node that lacks only room comes closest.
    fn kind(refusals: &[Self]) -> ReasonKind {
        if refusals
            .iter()
            .any(|it| matches!(it, Self::HostPort | Self::MaxReplicas | Self::ApartFromOwn))
        {
            ReasonKind::NodesTaken
        } else if refusals.contains(&Self::Resources) {
            ReasonKind::InsufficientResources
        } else {
            ReasonKind::NoNode
        }
    }

    pub(crate) fn text(&self, count: usize) -> String {
        self.text_for(&if count == 1 { "1 node".to_owned() } else { format!("{count} nodes") })
    }

    pub(crate) fn text_for(&self, nodes: &str) -> String {
        match self {
            Self::NotReady => format!("{nodes} not available for new tasks"),
            Self::Resources => format!("{} on {nodes}", Conflict::Resources),
            Self::Lacks(feature, reason) => format!("{feature} not available on {nodes}: {reason}"),
            Self::NotAllowed(what) => format!("{what} not allowed on {nodes}"),
            Self::DataElsewhere => format!("its data is not on {nodes}"),
            Self::DataConstraint(services) => {
                format!(
                    "its volumes are needed by {services}, whose constraints are not satisfied on {nodes}"
                )
            }
            Self::Plugin => format!("missing plugin on {nodes}"),
            Self::Constraint => format!("scheduling constraints not satisfied on {nodes}"),
            Self::Platform => format!("unsupported platform on {nodes}"),
            Self::LocalImage(name, reason) => {
                format!("image {name} is in no registry and can't be sent to {nodes}: {reason}")
            }
            Self::DiskFull => format!("disk is full on {nodes}"),
            Self::HostPort => format!("{} on {nodes}", Conflict::HostPort),
            Self::MaxReplicas => Conflict::MaxReplicas.to_string(),
            Self::Apart(services) => format!("kept apart from {services} on {nodes}"),
            Self::ApartFromOwn => format!("{} on {nodes}", Conflict::OwnService),
            Self::ApartBy(service) => format!("kept apart by service {service} on {nodes}"),
            Self::NotBeside(services) => format!("not beside {services} on {nodes}"),
            Self::Volume(source, why) => {
                format!("cannot fulfill requested CSI volume mounts on {nodes}: {source}: {why}")
            }
        }
    }
}
