//! Applies the rules of [`swarm_task_rules::level`] to the swarm's state, and finds the features that are in use.

use swarm_proto::NodeLevel;
use swarm_proto::v1::{Node, Service, ServiceSpec, Volume};
use swarm_store::{Object as _, Tables};
use swarm_task_rules::labels::{DataJob, primary};
use swarm_task_rules::level::{self, FeatureUse, LevelError, ManagerFeature};
use tonic::Status;

use crate::{links, overlays};

/// Refuses `action` if its feature is above the swarm's level.
pub(crate) fn check_feature(
    tables: &Tables,
    feature: ManagerFeature,
    action: &'static str,
) -> Result<(), Status> {
    let nodes = tables.iter::<Node>().map(|node| &**node);
    level::check_feature(nodes, feature, action).map_err(refusal)
}

/// Refuses the labels `swarm.primary.*` if a change adds them above the swarm's level.
pub(crate) fn check_primaries(
    tables: &Tables,
    spec: &ServiceSpec,
    current: Option<&Service>,
) -> Result<(), Status> {
    let had_labels = primary::is_selected_in(current.and_then(Service::annotations));
    if had_labels || !primary::is_selected_in(spec.annotations.as_ref()) {
        return Ok(());
    }
    check_feature(tables, ManagerFeature::Primaries, "select a primary")
}

/// Refuses a new manager below the level in use.
pub(crate) fn check_manager(tables: &Tables, who: &str, level: NodeLevel) -> Result<(), Status> {
    level::check_manager(who, level, uses(tables)).map_err(refusal)
}

/// At least one use of each [`ManagerFeature`] that the swarm has.
fn uses(tables: &Tables) -> Vec<FeatureUse> {
    let mut uses = Vec::new();
    let mut add = |feature, evidence| uses.push(FeatureUse { feature, evidence });
    if swarm_sites::service::find(tables).is_some() {
        add(ManagerFeature::Proxy, "the HTTP proxy is enabled".to_owned());
    }
    if swarm_repository::is_set(tables) {
        add(ManagerFeature::Backups, "the swarm has a repository of backups".to_owned());
    }
    if links::are_encrypted(tables) {
        add(ManagerFeature::EncryptedLinks, "the swarm encrypts links between nodes".to_owned());
    }
    if let Some(volume) = tables.iter::<Volume>().next() {
        let evidence = format!("the swarm has the cluster volume {}", volume.name());
        add(ManagerFeature::ClusterVolumes, evidence);
    }
    for service in tables.iter::<Service>() {
        let name = service.name();
        if primary::is_selected_in(service.annotations()) {
            add(ManagerFeature::Primaries, format!("service {name} selects a primary"));
        }
        if DataJob::of(service.annotations()).is_some() {
            add(ManagerFeature::Backups, format!("service {name} backs up or restores data"));
        }
    }
    uses.extend(overlays::unshared_uses(tables));
    uses
}

fn refusal(error: LevelError) -> Status {
    Status::failed_precondition(error.to_string())
}
