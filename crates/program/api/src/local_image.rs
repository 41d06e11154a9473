//! Images that were built or loaded on this manager, and that no registry has.
//!
//! A service records the ID of such an image, so that all its tasks run the same one. The request alone does not show
//! whether the user wants a new build: `docker stack deploy` and `docker service scale` send the same name. But the
//! `docker` command asks `/distribution` first whenever it wants the newest image, and appends the digest that it gets.
//! So it gets the image's ID as the digest, which [`offer`] removes again.

use bollard_stubs::models::{DistributionInspect, ImageInspect, OciDescriptor};
use http::HeaderMap;
use http::header::USER_AGENT;
use swarm_docker_values::reference::Reference;
use swarm_proto::v1::{ContainerSpec, LocalImage, Platform};

use crate::state::ApiState;

const CONFIG_TYPE: &str = "application/vnd.oci.image.config.v1+json";

/// The answer of `/distribution` for a name that its registry has not resolved. Other clients than the `docker` command
/// may want to know whether the registry has the image, so they get none.
pub(crate) async fn describe(
    state: &ApiState,
    name: &str,
    headers: &HeaderMap,
) -> Option<DistributionInspect> {
    let is_docker = headers.get(USER_AGENT)?.as_bytes().starts_with(b"Docker-Client/");
    if !is_docker || name.contains('@') || state.control().is_err() {
        return None;
    }
    let image = state.engine.inspect_image(name, None).await.ok()?;
    if is_from_registry(name, &image) {
        return None;
    }
    let descriptor = OciDescriptor {
        media_type: Some(CONFIG_TYPE.to_owned()),
        digest: image.id,
        ..OciDescriptor::default()
    };
    // Without platforms the service may run on nodes of any architecture, which may have built their own image.
    Some(DistributionInspect { descriptor, platforms: Vec::new() })
}

/// Tells the leader which image has the container's name on this manager. The leader decides whether the service gets it.
pub(crate) async fn offer(state: &ApiState, container: &mut ContainerSpec) {
    let (name, digest) = match container.image.split_once('@') {
        Some((name, digest)) => (name, Some(digest)),
        None => (container.image.as_str(), None),
    };
    let Ok(image) = state.engine.inspect_image(digest.unwrap_or(name), None).await else { return };
    if digest.is_some() && image.id.as_deref() != digest {
        return;
    }
    if digest.is_none() && is_from_registry(name, &image) {
        container.local_image = Some(LocalImage::default());
        return;
    }
    let platform = Platform {
        architecture: image.architecture.unwrap_or_default(),
        os: image.os.unwrap_or_default(),
    };
    container.local_image = Some(LocalImage {
        id: image.id.unwrap_or_default(),
        platform: Some(platform),
        is_requested: digest.is_some(),
    });
    container.image = name.to_owned();
}

/// Whether the image was pulled from the repository of this name, or pushed to it.
fn is_from_registry(name: &str, image: &ImageInspect) -> bool {
    let repository = |name: &str| Some(Reference::parse(name).ok()?.name_only());
    let own = repository(name);
    image.repo_digests.iter().flatten().any(|digest| own.is_some() && repository(digest) == own)
}
