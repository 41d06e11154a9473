//! Images that were built or loaded on a manager, and that no registry has.
//!
//! A service records the ID of such an image, so that all its tasks run the same one. The request alone does not show
//! whether the user wants a new build: `docker stack deploy` and `docker service scale` send the same name. But the
//! `docker` command asks `/distribution` first whenever it wants the newest image, and appends the digest that it gets.
//! So it gets the image's ID as the digest, which [`offer`] removes again.

use std::time::Duration;

use bollard_stubs::models::{DistributionInspect, ImageInspect, OciDescriptor};
use http::HeaderMap;
use http::header::USER_AGENT;
use swarm_docker_values::reference::Reference;
use swarm_docker_values::timestamp;
use swarm_proto::images::FindBuildRequest;
use swarm_proto::v1::{ContainerSpec, LocalImage, Platform};

use crate::state::ApiState;

const CONFIG_TYPE: &str = "application/vnd.oci.image.config.v1+json";
/// How long the leader may take to say what other managers have. Without it, the request fails later anyway.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);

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
    let image = find(state, name).await.filter(|image| !image.id.is_empty())?;
    let descriptor = OciDescriptor {
        media_type: Some(CONFIG_TYPE.to_owned()),
        digest: Some(image.id),
        ..OciDescriptor::default()
    };
    // Without platforms the service may run on nodes of any architecture, which may have built their own image.
    Some(DistributionInspect { descriptor, platforms: Vec::new() })
}

/// Tells the leader which image has the container's name. The leader decides whether the service gets it.
pub(crate) async fn offer(state: &ApiState, container: &mut ContainerSpec) {
    let Some((name, digest)) = container.image.split_once('@') else {
        container.local_image = find(state, &container.image).await;
        return;
    };
    // The name may have moved to another build since the client has asked, so the ID is tried first.
    let image = match state.engine.inspect_image(digest, None).await {
        Ok(image) => Some(local(image)),
        Err(_) => on_other_manager(state, name).await,
    };
    if let Some(image) = image.filter(|image| image.id == digest) {
        container.local_image = Some(LocalImage { is_requested: true, ..image });
        container.image = name.to_owned();
    }
}

/// This manager's image of that name, or else another manager's. Its ID is empty if it has come from a registry.
async fn find(state: &ApiState, name: &str) -> Option<LocalImage> {
    match state.engine.inspect_image(name, None).await {
        Ok(image) if is_from_registry(name, &image) => Some(LocalImage::default()),
        Ok(image) => Some(local(image)),
        Err(_) => on_other_manager(state, name).await,
    }
}

async fn on_other_manager(state: &ApiState, name: &str) -> Option<LocalImage> {
    let mut client = state.images().ok()?;
    let asked = client.find_build(FindBuildRequest { reference: name.to_owned() });
    // Stock and older leaders don't have this call.
    let build = tokio::time::timeout(LEADER_TIMEOUT, asked).await.ok()?.ok()?.into_inner();
    (!build.id.is_empty()).then(|| LocalImage {
        id: build.id,
        platform: Some(Platform { architecture: build.architecture, os: "linux".to_owned() }),
        is_requested: false,
        tagged_at_nanos: build.tagged_at_nanos,
    })
}

fn local(image: ImageInspect) -> LocalImage {
    let tagged_at = image.metadata.and_then(|metadata| metadata.last_tag_time);
    let platform = Platform {
        architecture: image.architecture.unwrap_or_default(),
        os: image.os.unwrap_or_default(),
    };
    LocalImage {
        id: image.id.unwrap_or_default(),
        platform: Some(platform),
        is_requested: false,
        tagged_at_nanos: tagged_at.as_deref().and_then(timestamp::parse).unwrap_or(0),
    }
}

/// Whether the image was pulled from the repository of this name, or pushed to it.
fn is_from_registry(name: &str, image: &ImageInspect) -> bool {
    let repository = |name: &str| Some(Reference::parse(name).ok()?.name_only());
    let own = repository(name);
    image.repo_digests.iter().flatten().any(|digest| own.is_some() && repository(digest) == own)
}
