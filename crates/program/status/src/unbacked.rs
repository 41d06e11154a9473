//! Names the data that has no backup. That is no finding, since the user may well want it so.

use swarm_client::objects::Service;
use swarm_proto::reports::Observations;
use swarm_slot_copies::leader::is_data_path;
use swarm_task_rules::labels::repository::{SCHEDULE, Wish};
use swarm_task_rules::labels::volumes::VOLUMES;

use crate::finding::listed;
use crate::findings::backup_contents::{is_below_volume, is_bind, latest_backups};
use crate::snapshot::Lists;

/// Sentences about the data of those services that `is_wanted` selects. A stock leader knows no backups, and gets none.
pub fn unbacked_data(lists: &Lists, is_wanted: impl Fn(&Service) -> bool) -> Vec<String> {
    let Some(observations) = &lists.observations else { return Vec::new() };
    let (mut without_job, mut left_out) = (Vec::new(), Vec::new());
    for service in lists.services.iter().filter(|it| is_wanted(it) && wants_backup(it)) {
        let (names, list) = match leftovers(observations, service) {
            Some(names) => (names, &mut left_out),
            None => (data_mounts(service), &mut without_job),
        };
        if !names.is_empty() {
            list.push(format!("{} ({})", service.spec.name, listed(names)));
        }
    }
    let advice = if observations.repository.is_some() {
        format!(
            "a service with named local volumes gets one with the labels {VOLUMES}=keep and {SCHEDULE}=on"
        )
    } else {
        "\"swarm volume repository set\" starts daily backups".to_owned()
    };
    let sentence = |services: Vec<String>, end: &str| {
        let services = listed(services.iter().map(String::as_str));
        (!services.is_empty()).then(|| format!("the data of {services} has no backup{end}"))
    };
    let left_out = sentence(left_out, ", since it is in no named volume");
    sentence(without_job, &format!("; {advice}")).into_iter().chain(left_out).collect()
}

fn wants_backup(service: &Service) -> bool {
    let labels = service.spec.labels.clone().into_iter().collect();
    service.job_status.is_none() && Wish::of(&labels) != Some(Wish::Off)
}

/// What the backups of a service lack, beyond what is a finding; `None` if no job backs it up.
fn leftovers<'a>(observations: &'a Observations, service: &Service) -> Option<Vec<&'a str>> {
    let latest = latest_backups(observations.backups.iter(), service);
    let names = latest.iter().flat_map(|backup| {
        let binds = backup.uncovered_names.iter().filter(|name| is_bind(name));
        let is_unmentioned =
            |path: &&String| backup.doubt.is_empty() && !is_below_volume(backup, path);
        binds.chain(backup.stray_paths.iter().filter(is_unmentioned))
    });
    (!latest.is_empty()).then(|| names.map(String::as_str).collect())
}

fn data_mounts(service: &Service) -> Vec<&str> {
    let mounts = service.spec.task_template.container.mounts.iter();
    let with_data = mounts.filter(|it| !it.is_read_only && !it.source.is_empty()).filter(|it| {
        match it.kind.as_str() {
            "volume" | "cluster" => true,
            "bind" => is_data_path(&it.source),
            _ => false,
        }
    });
    with_data.map(|mount| mount.source.as_str()).collect()
}
