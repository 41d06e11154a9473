//! Judges the update of a service by what it changes. Pure.
//!
//! A deployer may go from any specification to one that the deployer could have created. A service that has more, from
//! an admin or from an earlier grant, keeps that for as long as its tasks stay what they are.

use std::collections::HashSet;

use super::denial::Denial;
use super::images::{KeptImage, have_one_tag, image_of};
use super::rules::Rules;
use crate::access::difference::{self, IMAGE};
use crate::wire;

/// An update that is allowed.
#[derive(Debug)]
pub(super) enum Change {
    /// Its image is still to be judged.
    AsSent,
    /// The specification was made anew from the stored one.
    SameTasks(KeptImage),
    /// An admin's job is sent unchanged. Storing it would run it again.
    Nothing,
}

impl Rules {
    pub(super) fn check_update(
        &self,
        service: &wire::Service,
        spec: &mut wire::ServiceSpec,
        is_rollback: bool,
    ) -> Result<Change, Denial> {
        let current = &service.spec;
        if is_rollback {
            self.check_rollback(service)?;
            // The leader does not store the body of a rollback.
            spec.clone_from(current);
            return Ok(Change::SameTasks(KeptImage::default()));
        }
        let Err(denial) = self.check_new(spec, Some(current)) else { return Ok(Change::AsSent) };
        let Err(of_admin) = self.check_stored(current) else { return Err(denial) };
        let Some(same) = with_same_tasks(current, spec) else {
            return Err(if self.check_stored(spec).is_ok() { denial } else { of_admin });
        };
        if is_job(current) {
            return if difference::between(current, &same).is_empty() {
                Ok(Change::Nothing)
            } else {
                Err(of_admin)
            };
        }
        let kept = KeptImage::instead_of(
            image_of(spec),
            image_of(current),
            "only an admin may change what it runs",
        );
        *spec = same;
        Ok(Change::SameTasks(kept))
    }

    fn check_rollback(&self, service: &wire::Service) -> Result<(), Denial> {
        let has_failed = service.update_status.as_ref().is_some_and(|it| it.state == "paused");
        let Some(previous) = service.rollback_spec().filter(|_| !has_failed) else { return Ok(()) };
        if !is_job(previous)
            && image_of(previous) == image_of(&service.spec)
            && with_same_tasks(&service.spec, previous).is_some()
        {
            return Ok(());
        }
        self.check_stored(previous)?;
        self.check_new(&mut previous.clone(), Some(&service.spec))
    }
}

fn is_job(spec: &wire::ServiceSpec) -> bool {
    spec.mode.replicated_job.is_some() || spec.mode.global_job.is_some()
}

/// `current` as `sent` scales or restarts it, closes its ports or leaves its networks. `None` if `sent` changes more.
///
/// Dropping a mount is more, since the mount may cover files in one of the deployer's volumes.
fn with_same_tasks(
    current: &wire::ServiceSpec,
    sent: &wire::ServiceSpec,
) -> Option<wire::ServiceSpec> {
    let replicas =
        |spec: &wire::ServiceSpec| spec.mode.replicated.as_ref().map(|it| it.replicas.unwrap_or(1));
    // A deployer may not start what an admin has stopped.
    if replicas(current) == Some(0) && replicas(sent) != Some(0) {
        return None;
    }
    let mut same = current.clone();
    if let Some(replicated) = &mut same.mode.replicated {
        replicated.replicas = replicas(sent);
    }
    same.task_template.force_update = sent.task_template.force_update;
    same.task_template
        .networks
        .retain(|old| sent.task_template.networks.iter().any(|it| it.target == old.target));
    same.update_config.clone_from(&sent.update_config);
    same.rollback_config.clone_from(&sent.rollback_config);
    if let Some(endpoint) = &mut same.endpoint_spec {
        let number = |port: &wire::Port| (port.published_port, port.target_port);
        let wanted: HashSet<_> =
            sent.endpoint_spec.iter().flat_map(|it| &it.ports).map(number).collect();
        endpoint.ports.retain(|port| wanted.contains(&number(port)));
    }
    // The client looks the image up again, and gets its platforms with it.
    let is_of_image =
        |field: &String| field == IMAGE || field == "TaskTemplate.Placement.Platforms";
    let is_same = difference::of_service(&same, sent).iter().all(is_of_image);
    (is_same && have_one_tag(image_of(current), image_of(sent))).then_some(same)
}
