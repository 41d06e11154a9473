//! Tells a client what it needs to keep the data of its services: the volumes that their images declare, and the mounts
//! that they have had, even if they were removed since.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::StreamExt as _;
use serde::{Deserialize, Serialize};
use swarm_orchestrator::release::name_of;
use swarm_task_rules::labels::features::group::{HOSTNAME, IMAGE};

use super::draft::Present;
use super::images::{self, Image, Question};
use crate::access::Deployer;
use crate::convert::service::service_spec_json;
use crate::state::ApiState;
use crate::wire::{self, Pull};

/// How many images are looked up at once.
const LOOKUPS_MAX: usize = 16;
/// The registry has just answered, but two more manifests and a blob follow.
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(20);

/// The same keys as in the request for a release.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Wanted {
    image: String,
    build: String,
    pull: Pull,
    registry_auth: String,
}

/// The client gives it to the service as the label `swarm.deploy.image`, which spares later lookups.
#[derive(Deserialize, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Description {
    /// The ID of a build, or the digest in a registry; empty if each node may have another image.
    digest: String,
    is_build: bool,
    volumes: Vec<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Findings {
    /// `None` if the image can't be found. The release then says why.
    image: Option<Description>,
    mounts: Vec<wire::Mount>,
    /// The label `swarm.deploy.hostname`.
    hostname: Option<String>,
}

/// By the names of the services.
pub(super) async fn of(
    state: &ApiState,
    deployer: Option<&Deployer>,
    present: &Present,
    services: BTreeMap<String, Wanted>,
) -> BTreeMap<String, Findings> {
    // Another service may get the data of one that the client no longer names.
    let known = present
        .services
        .keys()
        .map(String::as_str)
        .chain(present.history.baseline.iter().map(name_of));
    let mut all = BTreeMap::from_iter(known.map(|name| (name.to_owned(), None)));
    all.extend(services.into_iter().map(|(name, wanted)| (name, Some(wanted))));
    let lookups = all.into_iter().map(|(name, wanted)| async move {
        let current = present.services.get(&name);
        let released = present.history.baseline.iter().find(|it| name_of(it) == name);
        let question = wanted.as_ref().map(|wanted| Question {
            name: &wanted.image,
            build: &wanted.build,
            pull: wanted.pull,
            registry_auth: &wanted.registry_auth,
            current,
            released: released.filter(|_| current.is_some()),
            deployer,
        });
        let image = match question {
            Some(question) => describe(state, &question).await,
            None => None,
        };
        let last =
            current.or(released).and_then(|it| service_spec_json(it).ok()).unwrap_or_default();
        // `docker service rollback` may have dropped the label.
        let mut labels =
            current.into_iter().chain(released).filter_map(|it| it.annotations.as_ref());
        let hostname = labels.find_map(|it| it.labels.get(HOSTNAME).cloned());
        let mounts = last.task_template.container_spec.unwrap_or_default().mounts;
        (name, Findings { image, mounts, hostname })
    });
    futures::stream::iter(Vec::from_iter(lookups)).buffered(LOOKUPS_MAX).collect().await
}

async fn describe(state: &ApiState, question: &Question<'_>) -> Option<Description> {
    let Image { reference, build, .. } = images::choose(state, question).await.ok()?;
    let in_registry = reference.split_once('@').map(|(_, digest)| digest);
    let build_id = build.as_ref().map(|it| it.id.as_str());
    let digest = build_id.or(in_registry).unwrap_or_default().to_owned();

    let label = question.current.and_then(|it| it.annotations.as_ref()?.labels.get(IMAGE));
    let recorded = label.and_then(|it| serde_json::from_str::<Description>(it).ok());
    if let Some(recorded) = recorded.filter(|it| !digest.is_empty() && it.digest == digest) {
        return Some(recorded);
    }
    let mut volumes = match state.engine.inspect_image(build_id.unwrap_or(&reference), None).await {
        Ok(image) => image.config.and_then(|it| it.volumes).unwrap_or_default(),
        Err(_) if build.is_none() && in_registry.is_some() => {
            let asked = state.engine.volumes_in_registry(&reference, question.registry_auth);
            tokio::time::timeout(REGISTRY_TIMEOUT, asked).await.ok()?.ok()?
        }
        Err(_) => return None,
    };
    volumes.sort();
    Some(Description { digest, is_build: build.is_some(), volumes })
}
