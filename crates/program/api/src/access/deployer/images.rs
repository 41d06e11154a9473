//! The images that a deployer may run, load and remove.

use std::time::Duration;

use swarm_access::Grant;
use swarm_docker_values::digest::Digest;
use swarm_docker_values::reference::Reference;
use swarm_proto::v1;

use super::denial::Denial;
use super::rules::Rules;
use crate::access::difference::build_id;
use crate::distribution::lookup::ask;
use crate::error::{ApiError, Class};
use crate::http::params::Params;
use crate::state::ApiState;
use crate::{local_image, wire};

/// Longer than a client's own lookup, since a failure here refuses the request.
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(10);

/// Tells the handler of an update that the service keeps its image, whatever the name stands for by now.
#[derive(Debug, Clone, Default)]
pub(crate) struct KeptImage {
    pub(crate) warning: Option<String>,
}

impl KeptImage {
    pub(super) fn instead_of(sent: &str, kept: &str, reason: &str) -> Self {
        Self {
            warning: (sent != kept)
                .then(|| format!("the service keeps its image {kept}: {reason}")),
        }
    }
}

/// Whether a repository, in its short form, belongs to the grant's stacks.
pub(super) fn owns_repository(grant: &Grant, repository: &str) -> bool {
    // A first part with a dot or a port is a registry.
    !repository.split_once('/').is_some_and(|(first, _)| first.contains(['.', ':']))
        && grant.owns(&repository.replacen('/', "_", 1), None)
}

pub(super) fn image_of(spec: &wire::ServiceSpec) -> &str {
    spec.task_template.container_spec.as_ref().map_or("", |container| &container.image)
}

/// Whether two images have the same repository and tag, whatever their digests are.
pub(super) fn have_one_tag(one: &str, other: &str) -> bool {
    let tag = |image| Reference::parse(split_digest(image).0).ok().map(|it| it.key());
    one == other || tag(one).is_some_and(|it| Some(it) == tag(other))
}

/// Whether the images of two specifications are of the same registry.
pub(super) fn have_one_registry(one: &wire::ServiceSpec, other: &wire::ServiceSpec) -> bool {
    let registry = |spec| Reference::parse(image_of(spec)).ok().map(|it| it.domain().to_owned());
    registry(one) == registry(other)
}

fn split_digest(image: &str) -> (&str, Option<&str>) {
    image.split_once('@').map_or((image, None), |(name, digest)| (name, Some(digest)))
}

/// A service may run the builds of its stacks, those that are granted, what a registry gives to the deployer, and what
/// it runs already. Any other name or ID could stand for an image of another stack, on a manager or on a node.
pub(super) async fn pin(
    state: &ApiState,
    grant: &Grant,
    spec: &mut wire::ServiceSpec,
    current: Option<&wire::ServiceSpec>,
    auth: &str,
) -> Result<Option<KeptImage>, ApiError> {
    let sent = image_of(spec).to_owned();
    let (name, digest) = split_digest(&sent);
    let repository = Reference::parse(&sent).map(|it| it.familiar_name());
    let is_granted =
        repository.as_ref().is_ok_and(|it| owns_repository(grant, it) || grant.has_image(it));
    if current.is_some_and(|current| image_of(current) == sent) {
        // A later build of a name that is no longer granted is not the deployer's.
        return Ok((!is_granted).then(KeptImage::default));
    }
    repository.map_err(|error| ApiError::invalid(error.to_string()))?;
    // The `docker` command appends the ID of a build as a digest.
    let means_tag =
        digest.is_none() || local_image::build_id(state, name).await.as_deref() == digest;
    if is_granted && means_tag {
        return Ok(None);
    }

    let found = ask(state, &sent, auth, REGISTRY_TIMEOUT).await.map_err(|it| it.error.message);
    let found = found.and_then(|found| {
        let fitting =
            found.descriptor.digest.filter(|found| digest.is_none_or(|digest| digest == found));
        fitting.ok_or_else(|| "the registry names another digest".to_owned())
    });
    let task = &mut spec.task_template;
    let image = &mut task.container_spec.get_or_insert_default().image;
    match (found, current.filter(|current| means_tag && have_one_tag(image_of(current), name))) {
        (Ok(digest), _) => {
            *image = format!("{name}@{digest}");
            Ok(None)
        }
        (Err(reason), Some(current)) => {
            image_of(current).clone_into(image);
            // A client gets the platforms of an image together with its digest, so it has sent none.
            if let Some(old) = &current.task_template.placement {
                task.placement.get_or_insert_default().platforms.clone_from(&old.platforms);
            }
            Ok(Some(KeptImage::instead_of(
                &sent,
                image_of(current),
                &format!("its registry does not give it to the user: {reason}"),
            )))
        }
        (Err(reason), None) => {
            let message = format!(
                "access denied: {reason}; image {name} is neither of the user's stacks nor granted, so its registry must \
                 give it to the user, with --with-registry-auth if it is private"
            );
            Err(ApiError::new(Class::Forbidden, message))
        }
    }
}

/// Whether a client has named the build that a service has, with the build's ID as the digest.
pub(super) fn is_present_build(state: &ApiState, service_id: &str, sent: &str) -> bool {
    let tables = state.cluster.tables();
    let build =
        tables.as_ref().and_then(|it| build_id(it.get::<v1::Service>(service_id)?.task_spec()?));
    build.is_some() && build == split_digest(sent).1
}

/// Judges one image in an archive.
pub(in crate::access) async fn check_loaded(
    state: &ApiState,
    rules: &Rules,
    id: &Digest,
    names: &[Reference],
) -> Result<(), Denial> {
    check_names(&rules.grant, names)?;
    for name in names.iter().map(Reference::familiar) {
        let checked = rules.check_tag(&name).and_then(|()| check_tasks(state, rules, &name));
        // A pipeline loads all its images each time.
        if checked.is_err() && local_image::build_id(state, &name).await != Some(id.to_string()) {
            return checked;
        }
    }
    Ok(())
}

/// Judges `docker tag`, which is like loading an image of the deployer's stacks again. Returns the image's ID.
pub(super) async fn check_new_tag(
    state: &ApiState,
    rules: &Rules,
    source: &str,
    params: &Params,
) -> Result<Digest, ApiError> {
    let image = state.engine.inspect_image(source, None).await?;
    let tags = image.repo_tags.iter().flatten().flat_map(|tag| Reference::parse(tag));
    if !tags.into_iter().any(|tag| owns_repository(&rules.grant, &tag.familiar_name())) {
        return Err(Denial::ImageName(source.to_owned()).into());
    }
    let name = match params.get("tag") {
        "" => params.get("repo").to_owned(),
        tag => format!("{}:{tag}", params.get("repo")),
    };
    let name = Reference::parse(&name).map_err(|error| ApiError::invalid(error.to_string()))?;
    let id = Digest::parse(&image.id.unwrap_or_default());
    let id = id.map_err(|error| ApiError::system(error.to_string()))?;
    check_loaded(state, rules, &id, &[name.or_latest()]).await?;
    Ok(id)
}

/// Judges `docker rmi`, which takes one name of an image, or its ID for all of them.
pub(super) async fn check_removal(
    state: &ApiState,
    rules: &Rules,
    input: &str,
) -> Result<(), ApiError> {
    let image = state.engine.inspect_image(input, None).await?;
    let all = image.repo_tags.unwrap_or_default();
    let named = all.iter().find(|tag| !input.contains('@') && have_one_tag(tag, input));
    let removed = named.map_or(&all[..], std::slice::from_ref);
    let references: Vec<Reference> = removed.iter().flat_map(|tag| Reference::parse(tag)).collect();
    // The error must not tell the other names of an ID.
    check_names(&rules.grant, &references).map_err(|_| Denial::ImageName(input.to_owned()))?;
    removed.iter().try_for_each(|tag| rules.check_tag(tag))?;
    // The image goes with its last name, and another stack may run it under a name that has moved on.
    let tables = state.cluster.tables().filter(|_| removed.len() == all.len());
    let build_of = |id: &str| build_id(tables.as_ref()?.get::<v1::Service>(id)?.task_spec()?);
    if rules
        .foreign()
        .filter_map(|service| build_of(&service.id))
        .any(|id| Some(id) == image.id.as_deref())
    {
        return Err(Denial::Shared("image", input.to_owned()).into());
    }
    Ok(())
}

pub(super) fn check_names(grant: &Grant, names: &[Reference]) -> Result<(), Denial> {
    match names
        .iter()
        .find(|name| !owns_repository(grant, &name.familiar_name()) || name.digest().is_some())
    {
        Some(name) => Err(Denial::ImageName(name.familiar())),
        None if names.is_empty() => Err(Denial::ImageName("<none>".to_owned())),
        None => Ok(()),
    }
}

/// A task that no update has reached yet starts again as it is, with all that its service has given up since.
fn check_tasks(state: &ApiState, rules: &Rules, name: &str) -> Result<(), Denial> {
    let Some(tables) = state.cluster.tables() else { return Ok(()) };
    let own = rules.services.iter().filter(|service| rules.is_own(service));
    own.flat_map(|service| tables.tasks_by_service(&service.id))
        .filter(|task| {
            task.desired_state() <= v1::TaskState::Running
                && task.container().is_some_and(|it| have_one_tag(&it.image, name))
        })
        .try_for_each(|task| rules.check_task(task))
}

impl Rules {
    /// Fails if another image under this name could reach a service that the deployer may not change.
    pub(super) fn check_tag(&self, name: &str) -> Result<(), Denial> {
        self.check_users("image", name, |container| have_one_tag(&container.image, name))?;
        // Until an update has completed, the deployer can make it fail, and so bring the previous version back.
        // An update that has no status yet still has its old tasks, which `check_tasks` judges.
        let is_settled = |service: &wire::Service| {
            service.update_status.as_ref().is_none_or(|it| it.state.ends_with("completed"))
        };
        let unsettled =
            self.services.iter().filter(|service| self.is_own(service) && !is_settled(service));
        unsettled
            .filter_map(wire::Service::rollback_spec)
            .filter(|spec| have_one_tag(image_of(spec), name))
            .try_for_each(|spec| self.check_stored(spec))
    }
}
