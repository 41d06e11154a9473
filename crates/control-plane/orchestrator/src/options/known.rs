//! All labels with a meaning, by the kind of object that they belong to, and the check of each feature.

use swarm_proto::v1::ServiceSpec;
use swarm_task_rules::labels::{access, api, readiness, stop_delay, volumes};

use super::label::{Labels, OptionError};
use super::{after, backoff, cron, drain, loss, node_history, rebalance, scale};

/// Checks the labels of a feature.
pub(super) type Check = fn(&ServiceSpec, &Labels) -> Result<(), OptionError>;

/// The labels of one feature.
pub(super) struct Family {
    pub(super) labels: &'static [&'static str],
    pub(super) check: Check,
}

/// All labels for one kind of object.
pub(super) struct Kind {
    pub(super) name: &'static str,
    pub(super) families: &'static [Family],
}

pub(super) const SERVICES: Kind = Kind {
    name: "services",
    families: &[
        Family { labels: &access::LABELS, check: super::task::check_access },
        Family { labels: &api::LABELS, check: super::task::check_api },
        Family { labels: &readiness::LABELS, check: super::task::check_readiness },
        Family { labels: &stop_delay::LABELS, check: super::task::check_stop_delay },
        Family { labels: &after::LABELS, check: after::check },
        Family { labels: &backoff::LABELS, check: backoff::check },
        Family { labels: &cron::LABELS, check: cron::check },
        Family { labels: &drain::LABELS, check: drain::check },
        Family { labels: &loss::LABELS, check: loss::check },
        Family { labels: &rebalance::LABELS, check: rebalance::check },
        Family { labels: &scale::LABELS, check: scale::check },
        Family { labels: &volumes::LABELS, check: super::volumes::check },
    ],
};

pub(super) const NODES: Kind = Kind {
    name: "nodes",
    families: &[Family {
        labels: &node_history::LABELS,
        check: |_, labels| node_history::check(labels),
    }],
};

impl Kind {
    pub(super) const ALL: [Self; 2] = [SERVICES, NODES];

    pub(super) fn labels(&self) -> impl Iterator<Item = &'static str> {
        self.families.iter().flat_map(|family| family.labels).copied()
    }
}
