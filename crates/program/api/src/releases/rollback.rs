//! Makes the draft of a release that returns a stack to an earlier one, and leaves its data where it is.

use bollard_stubs::models::{Ipam, IpamConfig, NetworkCreateRequest};
use swarm_orchestrator::release::{history, name_of, service_in};
use swarm_orchestrator::revise::keep_named_volumes;
use swarm_proto::releases::{Content, DataNeeds, Release, ServiceContent, release};
use swarm_proto::stack::STACK_LABEL;
use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::{self, Annotations};
use swarm_task_rules::labels::features::cron;
use swarm_task_rules::labels::features::group::GROUP;
use swarm_task_rules::labels::features::volumes::{ADOPT, GIVE_UP};
use swarm_task_rules::labels::folders::FOLDER;
use swarm_task_rules::labels::patient;

use super::data;
use super::draft::{Draft, DraftService, Present, container};
use crate::convert::service::service_spec_json;
use crate::error::ApiError;
use crate::state::ApiState;
use crate::{local_image, wire};

/// The release with this number, or for zero the one before the present version.
pub(super) fn target<'a>(
    stack: &str,
    present: &'a Present,
    number: u64,
) -> Result<&'a Release, ApiError> {
    let releases = &present.history.releases;
    if number == 0 {
        // The user may mean to undo the stack's removal, and the version before would then start on newer data.
        if present.services.is_empty()
            && let Some(last) = releases.last()
            && last.state() == release::State::Deployed
        {
            return Err(ApiError::invalid(format!(
                "the stack {stack} was removed, so name a release; \"swarm rollback {}\" brings back the last one",
                last.number
            )));
        }
        let missing = || {
            let hint = if releases.iter().rev().skip(1).any(Release::is_broken) {
                ", except broken ones; to choose one of those, give its number"
            } else {
                ""
            };
            ApiError::not_found(format!(
                "the stack {stack} has no earlier release to return to{hint}"
            ))
        };
        return history::previous(releases).ok_or_else(missing);
    }
    match releases.iter().find(|release| release.number == number) {
        Some(release) if release.state() == release::State::Deployed => Ok(release),
        Some(_) => {
            Err(ApiError::invalid(format!("release {number} of {stack} was never deployed whole")))
        }
        None => Err(ApiError::not_found(format!("the stack {stack} has no release {number}"))),
    }
}

/// Says if the target is broken, or if the rollback has chosen it over broken releases. `number` is what the user has asked for.
pub(super) fn warnings(releases: &[Release], target: &Release, number: u64) -> Vec<String> {
    let is_passed_over = |release: &Release| number == 0 && release.number > target.number;
    let earlier = releases.split_last().map_or(&[][..], |(_, earlier)| earlier);
    let broken = earlier.iter().filter(|release| release.is_broken());
    let named = broken.filter(|release| release.number == target.number || is_passed_over(release));
    let warnings = named.map(|release| {
        let verb = if is_passed_over(release) { "passed over" } else { "broken" };
        let sites = release.failing_sites.join(", ");
        format!("release {} is {verb}: most requests to {sites} have failed", release.number)
    });
    warnings.collect()
}

pub(super) fn draft(
    state: &ApiState,
    present: &Present,
    target: &Release,
    content: Content,
) -> Result<Draft, ApiError> {
    // Creating a one-off would run it.
    let is_restored = |it: &&ServiceContent| {
        let Some(spec) = &it.spec else { return false };
        let has_exited =
            target.steps.iter().any(|step| step.service == name_of(spec) && step.has_exited);
        present.services.contains_key(name_of(spec)) || !(has_exited || runs_once(spec))
    };
    let services =
        content.services.iter().filter(is_restored).map(|it| service(state, present, &content, it));
    let mut services = services.collect::<Result<Vec<_>, _>>()?;
    let groups = data::groups_of_rollback(&mut services)?;
    let mut removals: Vec<String> = present.services.keys().cloned().collect();
    removals.retain(|name| service_in(&content, name).is_none());
    removals.sort();
    Ok(Draft {
        release: Release {
            rollback_to: target.number,
            git_commit: target.git_commit.clone(),
            removals,
            ..Release::default()
        },
        services,
        data: DataNeeds { groups, ..DataNeeds::default() },
        networks: content
            .networks
            .iter()
            .filter_map(|it| it.spec.clone())
            .map(network_request)
            .collect(),
        files: content.files,
        earlier_user: Some(target.user.clone()),
        ..Draft::default()
    })
}

/// Refuses a rollback whose tasks would wait for an image that is gone.
pub(super) async fn check_builds(state: &ApiState, draft: &Draft) -> Result<(), ApiError> {
    for service in &draft.services {
        let present = service.present.as_ref().and_then(container);
        let is_present = present.is_some_and(|it| it.local_image == service.build);
        let is_needed = !service.present.as_ref().is_some_and(runs_once);
        if let Some(build) = service.build.as_ref().filter(|_| is_needed && !is_present)
            && local_image::with_id(state, &build.id).await.is_none()
        {
            return Err(ApiError::invalid(format!(
                "no manager that is up has the build that {} ran in release {}; deploy that version's sources again",
                service.spec.name, draft.release.rollback_to
            )));
        }
    }
    Ok(())
}

/// Whether a service is a job without a schedule. A rollback never runs such a job.
fn runs_once(spec: &v1::ServiceSpec) -> bool {
    let is_scheduled =
        spec.annotations.as_ref().is_some_and(|it| it.labels.contains_key(cron::EXPRESSION));
    matches!(spec.mode, Some(Mode::ReplicatedJob(_) | Mode::GlobalJob(_))) && !is_scheduled
}

fn service(
    state: &ApiState,
    present: &Present,
    content: &Content,
    earlier: &ServiceContent,
) -> Result<DraftService, ApiError> {
    let mut stored = earlier.spec.clone().unwrap_or_default();
    let current = present.services.get(name_of(&stored));
    if let Some(current) = current {
        keep_named_volumes(&mut stored, current);
    }
    let mut spec = service_spec_json(&stored)?;
    let current_spec = current.map(service_spec_json).transpose()?;
    if let Some(current) = &current_spec {
        check_folders(&spec, current)?;
    }
    keep_data_in_place(&mut spec, current_spec.as_ref());
    // A network may have been removed and created again.
    for attachment in &mut spec.task_template.networks {
        let network = content.networks.iter().find(|network| network.id == attachment.target);
        if let Some(annotations) = network.and_then(|it| it.spec.as_ref()?.annotations.as_ref()) {
            attachment.target.clone_from(&annotations.name);
        }
    }
    // An external secret or config is not the release's, so the service gets its present version.
    if let Some(container) = &mut spec.task_template.container_spec {
        let secrets = container.secrets.iter_mut().map(|it| &mut it.secret_id);
        let configs = container.configs.iter_mut().map(|it| &mut it.config_id);
        secrets
            .chain(configs)
            .filter(|id| !is_own_file(state, content, id))
            .for_each(String::clear);
    }
    let stored = container(&stored);
    // A login may have been renewed since.
    let registry =
        |it: &v1::ContainerSpec| it.image.split_once('/').map(|(first, _)| first.to_owned());
    let renewed = current
        .and_then(container)
        .filter(|it| stored.is_some_and(|old| registry(old) == registry(it)));
    Ok(DraftService {
        spec,
        build: stored.and_then(|it| it.local_image.clone()),
        pull_options: renewed.into_iter().chain(stored).find_map(|it| it.pull_options.clone()),
        after: earlier.after.clone(),
        after_start: earlier.after_start.clone(),
        is_left_alone: false,
        is_pinned: earlier.is_pinned,
        present: current.cloned(),
        ..DraftService::default()
    })
}

/// Refuses to change between a folder's bind and its volume, since the other one has outdated data.
fn check_folders(spec: &wire::ServiceSpec, current: &wire::ServiceSpec) -> Result<(), ApiError> {
    let mounts =
        |it: &wire::ServiceSpec| it.task_template.container_spec.clone().unwrap_or_default().mounts;
    let is_folder = |it: &wire::Mount| {
        !it.source.is_empty()
            && it.volume_options.as_ref().is_some_and(|it| it.labels.contains_key(FOLDER))
    };
    for (then, now) in
        mounts(spec).iter().flat_map(|then| mounts(current).into_iter().map(move |now| (then, now)))
    {
        let is_converted =
            (then.kind == "bind" && is_folder(&now)) || (is_folder(then) && now.kind == "bind");
        if then.target == now.target && is_converted {
            return Err(ApiError::invalid(format!(
                "{} had {} in {}, and has its present data in {}; deploy that version's sources again",
                spec.name, now.target, then.source, now.source
            )));
        }
    }
    Ok(())
}

/// The data may have moved since, and the labels that adopt it or give it up were meant for their own time.
fn keep_data_in_place(spec: &mut wire::ServiceSpec, current: Option<&wire::ServiceSpec>) {
    let has_data = |it: &&wire::ServiceSpec| {
        it.labels.contains_key(GROUP) || patient::read(&it.labels) == Ok(true)
    };
    let mounts =
        |it: &wire::ServiceSpec| it.task_template.container_spec.clone().unwrap_or_default().mounts;
    let sources =
        |it: &wire::ServiceSpec| Vec::from_iter(mounts(it).into_iter().map(|mount| mount.source));
    if let Some(current) =
        current.filter(has_data).filter(|it| !mounts(it).is_empty() && sources(it) == sources(spec))
    {
        let placement = current.task_template.placement.clone().unwrap_or_default();
        let mut constraints = placement.constraints;
        // The constraint on the group must match the label, which returns to its earlier value.
        if let Some((now, then)) = current.labels.get(GROUP).zip(spec.labels.get(GROUP)) {
            let of_group = |name| format!("service.labels.{GROUP}=={name}");
            let outdated = constraints.iter_mut().filter(|it| **it == of_group(now));
            outdated.for_each(|it| *it = of_group(then));
        }
        spec.task_template.placement.get_or_insert_default().constraints = constraints;
    }
    for label in [ADOPT, GIVE_UP] {
        spec.labels.remove(label);
        let kept = current.and_then(|current| current.labels.get(label));
        spec.labels.extend(kept.map(|value| (label.to_owned(), value.clone())));
    }
}

fn is_own_file(state: &ApiState, content: &Content, id: &str) -> bool {
    let is_of_stack = |it: Option<&Annotations>| {
        it.is_some_and(|it| it.labels.get(STACK_LABEL) == Some(&content.stack))
    };
    // A service that the release has left alone may have had a version of an earlier one.
    let is_stored = state.cluster.tables().is_some_and(|tables| {
        let secret =
            tables.get::<v1::Secret>(id).and_then(|it| it.spec.as_ref()?.annotations.as_ref());
        let config =
            tables.get::<v1::Config>(id).and_then(|it| it.spec.as_ref()?.annotations.as_ref());
        is_of_stack(secret.or(config))
    });
    is_stored || content.files.iter().any(|file| file.id == id)
}

/// The request that creates a network with this specification.
fn network_request(spec: v1::NetworkSpec) -> NetworkCreateRequest {
    let annotations = spec.annotations.unwrap_or_default();
    let driver = spec.driver_config.unwrap_or_default();
    let pool = |it: v1::IpamConfig| IpamConfig { subnet: Some(it.subnet), ..IpamConfig::default() };
    let ipam = |it: v1::IpamOptions| Ipam {
        driver: it.driver.map(|driver| driver.name),
        config: Some(it.configs.into_iter().map(pool).collect()),
        options: None,
    };
    NetworkCreateRequest {
        name: annotations.name,
        labels: Some(annotations.labels),
        driver: Some(driver.name),
        options: Some(driver.options),
        internal: Some(spec.internal),
        attachable: Some(spec.attachable),
        ipam: spec.ipam.map(ipam),
        ..NetworkCreateRequest::default()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use swarm_proto::releases::History;

    use super::*;

    #[test]
    fn a_service_stays_on_its_present_node_and_returns_to_its_earlier_group() {
        let spec = |node: &str, group: &str| -> wire::ServiceSpec {
            let constraints = [node.to_owned(), format!("service.labels.{GROUP}=={group}")];
            let template = json!({
                "ContainerSpec": {"Mounts": [{"Source": "shop_b"}]},
                "Placement": {"Constraints": constraints},
            });
            let spec = json!({"Labels": {GROUP: group}, "TaskTemplate": template});
            serde_json::from_value(spec).expect("a specification")
        };
        let mut earlier = spec("node.id==old", "shop_b");
        keep_data_in_place(&mut earlier, Some(&spec("node.id==new", "shop_a")));
        assert_eq!(earlier, spec("node.id==new", "shop_b"));
    }

    #[test]
    fn a_removed_stack_returns_only_to_a_named_release() {
        let deployed = |number| Release {
            number,
            state: release::State::Deployed.into(),
            ..Release::default()
        };
        let history = History { releases: vec![deployed(1), deployed(2)], ..History::default() };
        let mut present = Present { history, services: [].into() };
        let chosen =
            |present: &Present, number| target("shop", present, number).ok().map(|it| it.number);
        assert_eq!(chosen(&present, 0), None);
        assert_eq!(chosen(&present, 2), Some(2));

        present.services.insert("shop_web".to_owned(), v1::ServiceSpec::default());
        assert_eq!(chosen(&present, 0), Some(1));
    }
}
