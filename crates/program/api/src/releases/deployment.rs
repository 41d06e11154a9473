//! Makes the draft of a release from a client's specifications.

use futures::{StreamExt as _, TryStreamExt as _};
use swarm_orchestrator::release::name_of;
use swarm_proto::releases::{DataNeeds, Release};

use super::draft::{Draft, DraftService, Present};
use super::images::{self, Question};
use crate::access::Deployer;
use crate::error::ApiError;
use crate::state::ApiState;
use crate::users::nesting;
use crate::wire;

/// How many images are looked up at once.
const LOOKUPS_MAX: usize = 16;

pub(super) async fn draft(
    state: &ApiState,
    deployer: Option<&Deployer>,
    present: &Present,
    request: wire::DeploymentRequest,
) -> Result<Draft, ApiError> {
    // All objects of a stack have its label, so the first one stands for the others.
    if let Some(wire::ReleaseService { spec, .. }) = request.services.first() {
        nesting::check_object(state, &spec.name, &spec.labels).await?;
    }
    for network in &request.networks {
        crate::networks::check_for_release(state, network).await?;
    }
    let drafts: Vec<_> =
        request.services.into_iter().map(|sent| service(state, deployer, present, sent)).collect();
    let drafted: Vec<_> = futures::stream::iter(drafts).buffered(LOOKUPS_MAX).try_collect().await?;
    let (services, warnings): (Vec<_>, Vec<_>) = drafted.into_iter().unzip();
    Ok(Draft {
        release: Release {
            git_commit: request.git_commit,
            removals: request.removals,
            warnings: warnings.into_iter().flatten().collect(),
            ..Release::default()
        },
        services,
        networks: request.networks,
        secrets: request.secrets,
        configs: request.configs,
        files: Vec::new(),
        earlier_user: None,
        data: DataNeeds { groups: request.data_groups, ..DataNeeds::default() },
    })
}

/// Returns the service with its image, and a warning.
async fn service(
    state: &ApiState,
    deployer: Option<&Deployer>,
    present: &Present,
    sent: wire::ReleaseService,
) -> Result<(DraftService, Option<String>), ApiError> {
    let wire::ReleaseService { mut spec, after, after_start, build, pull, registry_auth } = sent;
    let name = spec.name.clone();
    let about = |error: ApiError| ApiError::new(error.class, format!("{error} (service {name})"));
    let container = spec.task_template.container_spec.as_mut();
    let container =
        container.ok_or_else(|| about(ApiError::invalid("ContainerSpec is missing")))?;
    // The leader chooses the versions.
    container.secrets.iter_mut().for_each(|it| it.secret_id.clear());
    container.configs.iter_mut().for_each(|it| it.config_id.clear());

    let current = present.services.get(&name);
    let released = present.history.baseline.iter().find(|it| name_of(it) == name);
    let question = Question {
        name: &container.image,
        build: &build,
        pull,
        registry_auth: &registry_auth,
        current,
        released: released.filter(|_| current.is_some()),
        deployer,
    };
    let image = images::choose(state, &question).await.map_err(about)?;
    let pull_options = question.pull_options();
    container.image = image.reference;
    spec.task_template.placement.get_or_insert_default().platforms = image.platforms;
    let service = DraftService {
        spec,
        build: image.build,
        pull_options,
        after,
        after_start,
        present: current.cloned(),
        ..DraftService::default()
    };
    Ok((service, image.warning))
}
