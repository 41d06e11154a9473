//! Finds out what the name of a service's image stands for. The leader decides which image the service gets.
//!
//! A service records the ID of an image that was built or loaded on a manager, so that all its tasks run the same one.
//! The request alone does not show whether the user wants a new build: `docker stack deploy` and `docker service scale`
//! send the same name. But the `docker` command asks `/distribution` first whenever it wants the newest image, and appends
//! the digest that it gets. So it gets the image's ID as the digest, which [`offer`] removes again.

use std::time::{Duration, Instant};

use bollard_stubs::models::{DistributionInspect, ImageInspect, OciDescriptor};
use http::HeaderMap;
use swarm_docker_values::reference::Reference;
use swarm_docker_values::timestamp;
use swarm_proto::builds::Found;
use swarm_proto::images::{Build, FindBuildRequest};
use swarm_proto::v1::image_lookup::Registry;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::{ContainerSpec, ImageLookup, ListServicesRequest, LocalImage, Platform};
use tonic::Code;

use crate::distribution::lookup::{Resolved, ask, verdict};
use crate::engine_backend::lookup::LookupFault;
use crate::error::ApiError;
use crate::http::client::is_docker;
use crate::state::ApiState;

const CONFIG_TYPE: &str = "application/vnd.oci.image.config.v1+json";
/// How long the leader may take to say what other managers have. Without it, the request fails later anyway.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a registry gets to answer before a service keeps its digest or gets a build. This is longer than a client's
/// lookup, or a distant registry could never deploy.
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(5);

/// What a client means by an image that has no registry's digest.
struct Meaning {
    /// The image without an ID.
    name: String,
    found: Found,
    /// Why the client's lookup of the name has failed, if it has made one.
    failure: Option<LookupFault>,
    is_by_id: bool,
    /// `found` has only this manager's image, and the leader adds those of the others.
    is_partial: bool,
}

/// What the client should know about the image that it has named.
#[derive(Default)]
pub(crate) struct Caveats {
    pub(crate) warnings: Vec<String>,
    /// A build stands in for the image of a registry that says that it is out of order.
    is_stand_in: bool,
}

/// The leader has not answered.
struct LeaderSilent;

/// The answer of `/distribution` for a name that its registry has not resolved. Other clients than the `docker` command
/// may want to know whether the registry has the image, so they get none.
pub(crate) async fn describe(
    state: &ApiState,
    name: &str,
    headers: &HeaderMap,
) -> Option<DistributionInspect> {
    if !is_docker(headers) || state.control().is_err() {
        return None;
    }
    let image = match name.split_once('@') {
        Some((_, id)) => with_id(state, id).await?,
        None => {
            let found = find(state, name).await;
            let image = found.image.clone().filter(|image| !image.id.is_empty())?;
            state.resolved_lookups.note(name, Resolved::Build(found), Instant::now());
            image
        }
    };
    let descriptor = OciDescriptor {
        media_type: Some(CONFIG_TYPE.to_owned()),
        digest: Some(image.id),
        ..OciDescriptor::default()
    };
    // Without platforms the service may run on nodes of any architecture, which may have built their own image.
    Some(DistributionInspect { descriptor, platforms: Vec::new() })
}

/// Tells the leader what the container's name stands for, and returns what the client should know. `current` is the
/// container that the service has.
pub(crate) async fn offer(
    state: &ApiState,
    container: &mut ContainerSpec,
    current: Option<&ContainerSpec>,
    headers: &HeaderMap,
) -> Caveats {
    let Some(Meaning { name, found, failure, is_by_id, is_partial }) =
        interpret(state, &container.image, current).await
    else {
        return Caveats::default();
    };
    container.image = name;
    let mut lookup = ImageLookup {
        wants_digest: failure.is_some(),
        is_by_id,
        is_incomplete: found.is_incomplete,
        is_pulled: found.is_pulled,
        is_partial,
        ..ImageLookup::default()
    };
    let mut fault = failure;
    lookup.set_registry(fault.map_or(Registry::NotAsked, verdict));
    // The `docker` command sends a bare tag without a lookup only if the user has said not to ask the registry.
    let may_ask = !is_by_id && (lookup.wants_digest || !is_docker(headers));
    let wants_build = !is_by_id && found.image.as_ref().is_some_and(|image| image.is_requested);
    let is_in_doubt = |fault: Option<LookupFault>, name: &str| {
        wants_build && fault.is_some_and(|fault| may_hide_release(fault, name, current))
    };
    if may_ask && current.is_some_and(|current| pins(current, &container.image))
        || is_in_doubt(fault, &container.image)
    {
        fault = ask_registry(state, container, &mut lookup).await;
    }

    // The `docker` command has got an ID for a digest, so it has no warning of its own.
    let mut caveats = Caveats::default();
    let name = &container.image;
    if is_in_doubt(fault, name) {
        caveats.is_stand_in = fault == Some(LookupFault::Outage);
        caveats.warnings.push(format!(
            "the registry of {name} does not answer, or refuses to: a manager's build has that name, and may be another image"
        ));
    }
    if wants_build && !found.silent_managers.is_empty() {
        let managers = found.silent_managers.join(", ");
        caveats
            .warnings
            .push(format!("these managers can't be asked for a newer {name}: {managers}"));
    }
    if wants_build && !found.passed_over_managers.is_empty() {
        let managers = found.passed_over_managers.join(", ");
        caveats.warnings.push(format!(
            "these managers named another build {name} while out of touch with the leader: {managers}; to run it, give it the name again there with \"docker tag\""
        ));
    }
    container.local_image = found.image;
    container.image_lookup = Some(Box::new(lookup));
    caveats
}

/// Refuses a new service that would run a build because its registry is out of order. This is for `docker stack deploy`,
/// which prints no warnings about the services that it creates. Other faults may last for ever, as in a network without
/// a way out, and must not keep a stack from being deployed.
pub(crate) async fn refuse_stand_in(
    state: &ApiState,
    name: &str,
    caveats: &Caveats,
) -> Result<(), ApiError> {
    if !caveats.is_stand_in {
        return Ok(());
    }
    // The leader prefers the digest that another service has for the name.
    let services = state.control()?.list_services(ListServicesRequest::default()).await?.services;
    let mut runtimes =
        services.iter().filter_map(|it| it.spec.as_ref()?.task.as_ref()?.runtime.as_ref());
    if runtimes.any(|it| matches!(it, Runtime::Container(container) if pins(container, name))) {
        return Ok(());
    }
    Err(ApiError::unavailable(format!(
        "the registry of {name} is out of order, and a manager's build of that name may be another image: deploy again when the registry is back, or with \"--resolve-image never\" to run the build"
    )))
}

/// What the client means by the image that it has sent; `None` if that is a registry's digest.
async fn interpret(
    state: &ApiState,
    sent: &str,
    current: Option<&ContainerSpec>,
) -> Option<Meaning> {
    let Some((name, id)) = sent.split_once('@') else {
        let failure = state.failed_lookups.take(sent, Instant::now());
        // The leader adds the other managers' builds, which saves a manager a round trip.
        let is_partial = state.cluster.tables().is_some();
        let found = if is_partial {
            Found { image: own_image(state, sent).await, ..Found::default() }
        } else {
            find(state, sent).await
        };
        return Some(Meaning {
            name: sent.to_owned(),
            found,
            failure,
            is_by_id: false,
            is_partial,
        });
    };
    // The user has typed the digest if the client has looked it up, and not the bare name.
    let is_typed = state.failed_lookups.take(sent, Instant::now()).is_some();
    // Most updates send the digest that the service has.
    if current.is_some_and(|current| current.image == sent) {
        return None;
    }
    let failure = if is_typed { None } else { state.failed_lookups.take(name, Instant::now()) };
    let has_id = |image: &LocalImage| image.id == id;
    let (mut found, by_id) = match state.resolved_lookups.take(name, Instant::now()) {
        Some(Resolved::Registry(digest)) if digest == id => return None,
        Some(Resolved::Build(found)) if failure.is_some() && found.image.iter().any(has_id) => {
            (found, None)
        }
        _ => tokio::join!(find(state, name), with_id(state, id)),
    };
    let named = found.image.take().filter(has_id);
    let is_by_id = is_typed || (failure.is_none() && named.is_none());
    // The name may have moved to another build since the client has asked.
    let image = named.or(by_id);
    // After a failed lookup, the digest is an ID even if the leader has fallen silent since it named it.
    let is_id = image.is_some() || (failure.is_some() && found.is_incomplete);
    found.image = image.map(|image| LocalImage { is_requested: true, ..image });
    is_id.then(|| Meaning { name: name.to_owned(), found, failure, is_by_id, is_partial: false })
}

/// Whether a service gets a name whose registry may have an image, although its lookup has failed. If the service has
/// that name already, the leader knows better.
fn may_hide_release(fault: LookupFault, name: &str, current: Option<&ContainerSpec>) -> bool {
    let Ok(name) = Reference::parse(name).map(Reference::or_latest) else { return false };
    let old = current.and_then(|current| Reference::parse(&current.image).ok());
    let old = old.map(Reference::or_latest).filter(|old| old.name_only() == name.name_only());
    if fault == LookupFault::Missing || old.as_ref().is_some_and(|old| old.tag() == name.tag()) {
        return false;
    }
    // Docker Hub refuses to tell about every name that is not there.
    let is_there = fault != LookupFault::Absent && name.domain() != "docker.io";
    is_there || old.is_some_and(|old| old.digest().is_some())
}

/// Whether the container has a registry's digest for this tag.
fn pins(container: &ContainerSpec, tag: &str) -> bool {
    let key = |name| Reference::parse(name).ok().map(|it| it.key());
    container.image.split_once('@').is_some_and(|(own, _)| key(own) == key(tag))
}

/// Asks with the service's credentials, which a client's lookup lacks unless it sends them again.
async fn ask_registry(
    state: &ApiState,
    container: &ContainerSpec,
    lookup: &mut ImageLookup,
) -> Option<LookupFault> {
    let auth = container.pull_options.as_ref().map_or("", |options| &options.registry_auth);
    match ask(state, &container.image, auth, REGISTRY_TIMEOUT).await {
        Ok(found) => {
            lookup.set_registry(Registry::HasTag);
            lookup.digest = found.descriptor.digest.unwrap_or_default();
            None
        }
        Err(error) => {
            tracing::warn!(image = container.image, %error, "the registry has not resolved the tag of a service");
            lookup.set_registry(verdict(error.fault));
            Some(error.fault)
        }
    }
}

/// The image that got the name last, on this manager or on another one.
pub(crate) async fn find(state: &ApiState, name: &str) -> Found {
    let own = own_image(state, name).await;
    match ask_leader(state, name).await {
        Ok(build) => Found::new(own, build),
        Err(LeaderSilent) => Found { image: own, is_incomplete: true, ..Found::default() },
    }
}

/// The ID of the build that a name stands for.
pub(crate) async fn build_id(state: &ApiState, name: &str) -> Option<String> {
    find(state, name).await.image.map(|image| image.id)
}

/// The build that a name stands for in the swarm, with only its ID and that name. No registry is asked.
pub(crate) async fn inspect_build(state: &ApiState, name: &str) -> Result<ImageInspect, ApiError> {
    let name = Reference::parse(name).map_err(|error| ApiError::invalid(error.to_string()))?;
    let name = name.or_latest().familiar();
    // This manager's own image may be outdated, so it is no answer without the leader's.
    let others = ask_leader(state, &name).await.map_err(|LeaderSilent| {
        ApiError::unavailable(format!("no leader has said which build of {name} is the newest"))
    })?;
    let build = Found::new(own_image(state, &name).await, others).image;
    match build.filter(|build| !build.id.is_empty()) {
        Some(build) => Ok(ImageInspect {
            id: Some(build.id),
            repo_tags: Some(vec![name]),
            ..ImageInspect::default()
        }),
        None => Err(ApiError::not_found(format!("no manager has a build of {name}"))),
    }
}

/// The image with this ID, if a manager has it.
pub(crate) async fn with_id(state: &ApiState, id: &str) -> Option<LocalImage> {
    let image = match own_image(state, id).await {
        Some(image) => Some(image),
        None => ask_leader(state, id).await.ok()?.into_image(),
    };
    image.filter(|image| image.id == id)
}

pub(crate) async fn own_image(state: &ApiState, name: &str) -> Option<LocalImage> {
    let image = state.engine.inspect_image(name, None).await.ok()?;
    let last_tagged = image.metadata.as_ref().and_then(|it| it.last_tag_time.as_deref());
    let tagged_at_nanos = match state.engine.image_named_at_nanos(name) {
        // The name is an ID.
        0 => last_tagged.and_then(timestamp::parse).unwrap_or(0),
        nanos => nanos,
    };
    if is_from_registry(name, &image) {
        return Some(LocalImage { tagged_at_nanos, ..LocalImage::default() });
    }
    let platform = Platform {
        architecture: image.architecture.unwrap_or_default(),
        os: image.os.unwrap_or_default(),
    };
    Some(LocalImage {
        id: image.id.unwrap_or_default(),
        platform: Some(platform),
        is_requested: false,
        tagged_at_nanos,
    })
}

async fn ask_leader(state: &ApiState, reference: &str) -> Result<Build, LeaderSilent> {
    let mut client = state.images().map_err(|_| LeaderSilent)?;
    let asked = client.find_build(FindBuildRequest { reference: reference.to_owned() });
    match tokio::time::timeout(LEADER_TIMEOUT, asked).await {
        Ok(Ok(build)) => Ok(build.into_inner()),
        // Stock leaders don't have this call.
        Ok(Err(status)) if status.code() == Code::Unimplemented => Ok(Build::default()),
        Ok(Err(_)) | Err(_) => Err(LeaderSilent),
    }
}

/// Whether the image was pulled from the repository of this name, or pushed to it.
fn is_from_registry(name: &str, image: &ImageInspect) -> bool {
    let repository = |name: &str| Some(Reference::parse(name).ok()?.name_only());
    let own = repository(name);
    image.repo_digests.iter().flatten().any(|digest| own.is_some() && repository(digest) == own)
}
