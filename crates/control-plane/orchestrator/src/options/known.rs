//! The check of each feature's labels.

use swarm_proto::v1::ServiceSpec;
use swarm_task_rules::labels::Feature;

use super::label::{Labels, OptionError};
use super::{
    after, backoff, backup, cron, drain, loss, node_history, rebalance, rerun, scale, task, volumes,
};

type Check = fn(&ServiceSpec, &Labels) -> Result<(), OptionError>;

/// The features that managers check, each with its check.
pub(super) fn checked() -> impl Iterator<Item = (Feature, Check)> {
    Feature::ALL.iter().filter_map(|feature| Some((*feature, check_of(*feature)?)))
}

fn check_of(feature: Feature) -> Option<Check> {
    Some(match feature {
        Feature::Access => task::check_access,
        Feature::Api => task::check_api,
        Feature::Readiness => task::check_readiness,
        Feature::Primary => task::check_primary,
        Feature::StopDelay => task::check_stop_delay,
        Feature::After => after::check,
        Feature::Backoff => backoff::check,
        Feature::Cron => cron::check,
        // Only constraints read the group, and any value will do.
        Feature::Group => task::check_patient,
        Feature::Namespaces => task::check_namespaces,
        Feature::Drain => drain::check,
        Feature::Loss => loss::check,
        Feature::Rebalance => rebalance::check,
        Feature::Rerun => rerun::check,
        Feature::Scale => scale::check,
        Feature::Volumes => volumes::check,
        Feature::Backup => backup::check_wish,
        Feature::NodeHistory => |_, labels| node_history::check(labels),
        // These labels are the user's own until the proxy is enabled, and then the crate `sites` checks them.
        Feature::Http => return None,
        // Users don't type this label, and only the value `true` has an effect.
        Feature::Folders => return None,
        // The managers check these together with the service's other ports.
        Feature::Loopback => return None,
        // The leader checks these when it creates the job, since they refer to another service.
        Feature::OneOff => return None,
        // The leader sets these.
        Feature::Repository => return None,
        // A client of a later version may know more kinds of findings.
        Feature::Status => return None,
    })
}
