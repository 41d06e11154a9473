//! Finds what a deployer's request concerns.

use std::collections::HashSet;

use swarm_access::Grant;

use swarm_proto::network::OVERLAY;
use swarm_proto::{NodeLevel, v1};

use super::denial::Denial;
use super::operation::{Shown, Stored};
use super::rules::{Network, Rules, owns_labelled};
use super::view::owns_volume;
use crate::convert::service::service_json;
use crate::convert::stored::secret_spec;
use crate::error::{ApiError, Class};
use crate::remote::{self, EXEC_SEPARATOR, TASK_ID};
use crate::state::ApiState;
use crate::users::nesting;
use crate::wire;

/// An object of the deployer's stacks.
pub(super) struct Own {
    pub(super) id: String,
    pub(super) name: String,
}

fn is_own(grant: &Grant, annotations: Option<&v1::Annotations>) -> bool {
    annotations.is_some_and(|it| owns_labelled(grant, &it.name, &it.labels))
}

fn name_prefixes(grant: &Grant) -> Vec<String> {
    grant.stacks().iter().map(|stack| format!("{stack}_")).collect()
}

pub(in crate::access) async fn rules(state: &ApiState, grant: &Grant) -> Result<Rules, ApiError> {
    let control = state.control()?;
    let secrets = v1::list_secrets_request::Filters {
        name_prefixes: name_prefixes(grant),
        ..Default::default()
    };
    let configs = v1::list_configs_request::Filters {
        name_prefixes: name_prefixes(grant),
        ..Default::default()
    };
    let (services, networks, secrets, configs, nested) = tokio::try_join!(
        control.list_services(v1::ListServicesRequest::default()),
        control.list_networks(v1::ListNetworksRequest::default()),
        control.list_secrets(v1::ListSecretsRequest { filters: Some(secrets) }),
        control.list_configs(v1::ListConfigsRequest { filters: Some(configs) }),
        nesting::stacks(state)
    )?;
    let grant = &grant.without(nested);
    let ownership = |it: v1::Annotations| (it.name.clone(), is_own(grant, Some(&it)));
    let network = |network: v1::Network| {
        let spec = network.spec?;
        let is_overlay =
            !spec.ingress && network.driver_state.or(spec.driver_config)?.name == OVERLAY;
        let is_own = is_own(grant, spec.annotations.as_ref());
        Some(Network { id: network.id, name: spec.annotations?.name, is_own, is_overlay })
    };
    Ok(Rules {
        grant: grant.clone(),
        unconfining_node: unconfining_node(state),
        // A service that the API can't show is of another runtime, and none of the deployer's.
        services: services.services.iter().filter_map(|it| service_json(it).ok()).collect(),
        networks: networks.networks.into_iter().filter_map(network).collect(),
        secrets: secrets
            .secrets
            .into_iter()
            .filter_map(|it| it.spec?.annotations.map(ownership))
            .collect(),
        configs: configs
            .configs
            .into_iter()
            .filter_map(|it| it.spec?.annotations.map(ownership))
            .collect(),
    })
}

/// The IDs of the deployer's services, if these objects name their services only by ID. For networks, the IDs of those
/// that the services are on.
pub(super) async fn own_ids(
    state: &ApiState,
    grant: &Grant,
    shown: Shown,
) -> Result<HashSet<String>, ApiError> {
    if !matches!(shown, Shown::Networks | Shown::Tasks | Shown::Containers | Shown::Observations) {
        return Ok(HashSet::new());
    }
    let filters = v1::list_services_request::Filters {
        name_prefixes: name_prefixes(grant),
        ..Default::default()
    };
    let listed =
        state.control()?.list_services(v1::ListServicesRequest { filters: Some(filters) }).await?;
    let own = listed
        .services
        .into_iter()
        .filter(|it| is_own(grant, it.spec.as_ref().and_then(|it| it.annotations.as_ref())));
    if shown == Shown::Networks {
        let attachments =
            own.filter_map(|service| Some(service.task_spec()?.networks.clone())).flatten();
        return Ok(attachments.map(|attachment| attachment.target).collect());
    }
    Ok(own.map(|service| service.id).collect())
}

/// Finds an object by its ID, its name or the beginning of its ID.
pub(super) async fn own(
    state: &ApiState,
    grant: &Grant,
    stored: Stored,
    input: &str,
) -> Result<Own, ApiError> {
    let control = state.control()?;
    macro_rules! find {
        ($method:ident, $what:literal) => {{
            let found = control.$method(input).await?;
            (found.id, found.spec.and_then(|spec| spec.annotations), $what)
        }};
    }
    let (id, annotations, what) = match stored {
        Stored::Service => find!(find_service, "service"),
        Stored::Secret => find!(find_secret, "secret"),
        Stored::Config => find!(find_config, "config"),
        Stored::Network => find!(find_network, "network"),
    };
    if !is_own(grant, annotations.as_ref()) {
        return Err(Denial::Foreign(what, input.to_owned()).into());
    }
    Ok(Own { id, name: annotations.unwrap_or_default().name })
}

pub(super) async fn own_task(
    state: &ApiState,
    grant: &Grant,
    input: &str,
) -> Result<v1::Task, ApiError> {
    let task = state.control()?.find_task(input).await?;
    // The task has the labels of its time, and an admin may have moved the service to another stack since.
    match own(state, grant, Stored::Service, &task.service_id).await {
        Err(error) if error.class != Class::Unavailable => {
            Err(Denial::Foreign("task", input.to_owned()).into())
        }
        found => found.map(|_| task),
    }
}

/// Finds a container as `remote::route` will: on this node first. Returns its ID and its task.
pub(super) async fn container(
    state: &ApiState,
    grant: &Grant,
    input: &str,
) -> Result<(String, v1::Task), ApiError> {
    let (container_id, task_id) = match local(state, input).await {
        Err(missing) if missing.class == Class::NotFound => {
            let Some(reference) = remote::Reference::parse(input) else { return Err(missing) };
            let found = reference.find(&state.control()?).await?.ok_or(missing)?;
            // A node reports the ID of its task's container, and could name one of this manager's.
            local(state, &found.container_id).await.unwrap_or((found.container_id, found.task_id))
        }
        found => found?,
    };
    let foreign = || ApiError::from(Denial::Foreign("container", input.to_owned()));
    if task_id.is_empty() {
        return Err(foreign());
    }
    let task = own_task(state, grant, &task_id).await?;
    // Any container can have the label of a task, for example from its image.
    let is_of_task = matches!(
        task.status.as_ref().and_then(|status| status.runtime_status.as_ref()),
        Some(v1::task_status::RuntimeStatus::Container(status)) if status.container_id == container_id
    );
    is_of_task.then_some((container_id, task)).ok_or_else(foreign)
}

/// The ID of a container on this node, and that of the task which its label names.
async fn local(state: &ApiState, input: &str) -> Result<(String, String), ApiError> {
    let found = state.engine.inspect_container(input, false).await?;
    let task_id = found.config.and_then(|config| config.labels?.remove(TASK_ID));
    Ok((found.id.unwrap_or_default(), task_id.unwrap_or_default()))
}

/// The ID of an exec on another node begins with that of its task, and that node checks that both fit.
pub(super) async fn check_exec(state: &ApiState, grant: &Grant, id: &str) -> Result<(), ApiError> {
    match id.split_once(EXEC_SEPARATOR) {
        Some((task_id, _)) => own_task(state, grant, task_id).await.map(drop),
        None => {
            let container_id = state.engine.inspect_exec(id).await?.container_id;
            container(state, grant, &container_id.unwrap_or_default()).await.map(drop)
        }
    }
}

fn unconfining_node(state: &ApiState) -> Option<String> {
    let tables = state.cluster.tables()?;
    let mut described = tables.iter::<v1::Node>().filter(|node| node.description.is_some());
    described.find(|node| node.level() < NodeLevel::V0_4).map(|node| node.hostname().to_owned())
}

/// Whether an update replaces the data of a secret or a config. No call returns the data of a secret, but that of an ID
/// never changes, so this manager's copy will do.
pub(in crate::access) fn has_new_data(state: &ApiState, id: &str, sent: &wire::SecretSpec) -> bool {
    let is_same = || {
        let tables = state.cluster.tables()?;
        let stored = match tables.get::<v1::Secret>(id) {
            Some(secret) => &secret.spec.as_ref()?.data,
            None => &tables.get::<v1::Config>(id)?.spec.as_ref()?.data,
        };
        Some(secret_spec(sent).ok()?.data == *stored)
    };
    !sent.data.is_empty() && is_same() != Some(true)
}

pub(super) async fn check_volume_removal(
    state: &ApiState,
    grant: &Grant,
    name: &str,
) -> Result<(), ApiError> {
    let rules = rules(state, grant).await?;
    let foreign = || Denial::Foreign("volume", name.to_owned()).into();
    // The handler would decode the name.
    if grant.stack_of(name).is_none() || name.contains('%') {
        return Err(foreign());
    }
    let volume = match state.engine.inspect_volume(name).await {
        // With `--force`, that is no error.
        Err(error) if error.class == Class::NotFound => return Ok(()),
        found => found?,
    };
    if !owns_volume(&rules.grant, &serde_json::json!(volume)) {
        return Err(foreign());
    }
    // A task would get a plain, empty volume in the place of what an admin has set up.
    if volume.driver != "local" || !volume.options.is_empty() {
        return Err(Denial::ManagedVolume(name.to_owned()).into());
    }
    // A template may stand for any rest of the name.
    let mounts = |source: &str| {
        source
            .split_once('{')
            .map_or(source == name, |(start, _)| !start.is_empty() && name.starts_with(start))
    };
    Ok(rules.check_users("volume", name, |container| {
        container.mounts.iter().any(|it| mounts(&it.source))
    })?)
}
