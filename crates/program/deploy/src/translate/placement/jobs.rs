//! Keeps a job from running before its data has reached its node.
//!
//! The managers hold a service back until it has its data. A job would get a new, empty volume, which then blocks the move.

use swarm_client::objects::NodeId;

use super::search::mentions;
use super::{names_node, shared_volumes, users};
use crate::site::Site;
use crate::translate::{Draft, Translation};

/// `constraints` are those that all services of the group get.
pub(super) fn check(it: &mut Translation, group: &[&mut Draft], constraints: &[String]) {
    let Some(site) = it.site.filter(|_| names_node(constraints)) else { return };
    for job in group.iter().filter(|draft| draft.mode.is_job() && draft.source.replicas() > 0) {
        let is_at_risk = |volume: &&String| {
            !is_preceded(job, group, volume)
                && is_on_its_way(site, volume, &users(group, volume), constraints)
        };
        if let Some(volume) = shared_volumes(job).find(is_at_risk) {
            it.notes.refuse(
                &job.key("volumes"),
                format!(
                    "the job would run before the data of {volume} is on its node; give it \"deploy: {{replicas: 0}}\" \
                     until the other services run with that data"
                ),
            );
        }
    }
}

/// Whether a job is deployed only after a service runs with the volume.
fn is_preceded(job: &Draft, group: &[&mut Draft], volume: &str) -> bool {
    group.iter().any(|other| {
        job.source.depends_on.contains_key(&other.result.key)
            && !other.mode.is_job()
            && other.source.replicas() > 0
            && other.needs.volumes.contains(volume)
    })
}

/// Whether the managers have yet to bring a volume to the node that the constraints name, or wait for it.
fn is_on_its_way(site: &Site, volume: &str, services: &[&str], constraints: &[String]) -> bool {
    let node = |id: &String| site.swarm().node(&NodeId(id.clone()));
    let is_chosen = |id: &String| node(id).is_some_and(|node| mentions(constraints, "==", node));
    let in_use = site.nodes_in_use(volume);
    if !in_use.is_empty() {
        return !in_use.into_iter().any(is_chosen);
    }
    site.inherited_record(volume, services).is_some_and(|record| {
        let home = &record.node_id;
        let is_in_place = is_chosen(home) && site.copies(volume).contains_key(home);
        node(home).is_none() || (site.may_have(home, volume) && !is_in_place)
    })
}
