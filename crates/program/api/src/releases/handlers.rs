//! Handlers for releases.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{Path, State};
use http::Extensions;
use http::request::Parts;
use swarm_access::{Caller, Role};
use swarm_orchestrator::release::name_of;
use swarm_proto::Channel;
use swarm_proto::releases::releases_client::ReleasesClient;
use swarm_proto::releases::{History, ListRequest, Release, ReleaseRef, Submission};
use swarm_proto::stack::STACK_LABEL;
use swarm_proto::v1::{self, list_services_request::Filters};
use tonic::{Code, Response, Status};

use super::draft::{Draft, Present};
use super::survey::{self, Findings, Wanted};
use super::{data, deployment, rollback};
use crate::access::{AuditDetails, Client, Deployer};
use crate::control::{MESSAGE_BYTES_MAX, expected, on_leader};
use crate::error::{ApiError, Class};
use crate::http::body::JsonBody;
use crate::http::json::Json;
use crate::state::ApiState;
use crate::wire;

const DEFAULT_TIMEOUT_MS: u64 = 10 * 60 * 1000;
/// The limit for the texts that a client gives a release, which every look at the release reads.
const TEXT_BYTES_MAX: usize = 200;
/// As many as a release may have.
const SERVICES_MAX: usize = 500;

pub(super) async fn list(
    State(state): State<ApiState>,
    Path(stack): Path<String>,
    Parts { extensions, .. }: Parts,
) -> Result<Json<Vec<Release>>, ApiError> {
    let releases = history(&state, ListRequest { stack, ..ListRequest::default() }).await?.releases;
    Ok(Json(releases.into_iter().map(|release| shown(release, &extensions)).collect()))
}

pub(super) async fn inspect(
    State(state): State<ApiState>,
    Path((stack, number)): Path<(String, String)>,
    Parts { extensions, .. }: Parts,
) -> Result<Json<Release>, ApiError> {
    let request = ListRequest { stack, number: parse_number(&number)?, with_baseline: false };
    let release = expected(history(&state, request).await?.releases.pop(), "release")?;
    Ok(Json(shown(release, &extensions)))
}

/// A viewer doesn't see what a health check prints, here as in a task's status.
fn shown(mut release: Release, extensions: &Extensions) -> Release {
    let caller = extensions.get::<Arc<Client>>().map(|client| &client.caller);
    if matches!(caller, Some(Caller::User { role: Role::Viewer, .. })) {
        for step in &mut release.steps {
            step.health_output.clear();
            step.failure.iter_mut().for_each(|failure| failure.output.clear());
        }
    }
    release
}

pub(super) async fn stop(
    State(state): State<ApiState>,
    Path((stack, number)): Path<(String, String)>,
) -> Result<Json<Release>, ApiError> {
    let request = ReleaseRef { stack, number: parse_number(&number)? };
    ask(leader(&state)?.stop(request)).await.map(Json)
}

pub(super) async fn deploy(
    State(state): State<ApiState>,
    Path(stack): Path<String>,
    Parts { extensions, .. }: Parts,
    JsonBody(request): JsonBody<wire::DeploymentRequest>,
) -> Result<Json<Release>, ApiError> {
    let options = request.options.clone();
    let present = present(&state, &stack).await?;
    if let Some(release) = find_repeated(&present.history, &options) {
        return Ok(Json(release));
    }
    let draft = deployment::draft(&state, extensions.get(), &present, request).await?;
    submit(&state, &extensions, stack, options, &present, draft).await.map(Json)
}

pub(super) async fn survey(
    State(state): State<ApiState>,
    Path(stack): Path<String>,
    Parts { extensions, .. }: Parts,
    JsonBody(services): JsonBody<BTreeMap<String, Wanted>>,
) -> Result<Json<BTreeMap<String, Findings>>, ApiError> {
    if services.len() > SERVICES_MAX {
        return Err(ApiError::invalid(format!("a release may have {SERVICES_MAX} services")));
    }
    let present = present(&state, &stack).await?;
    Ok(Json(survey::of(&state, extensions.get(), &present, services).await))
}

pub(super) async fn roll_back(
    State(state): State<ApiState>,
    Path(stack): Path<String>,
    Parts { extensions, .. }: Parts,
    JsonBody(wire::RollbackRequest { options, number }): JsonBody<wire::RollbackRequest>,
) -> Result<Json<Release>, ApiError> {
    let present = present(&state, &stack).await?;
    if let Some(release) = find_repeated(&present.history, &options) {
        return Ok(Json(release));
    }
    let target = rollback::target(&stack, &present, number)?;
    let request = ReleaseRef { stack: stack.clone(), number: target.number };
    let content = ask(leader(&state)?.get_content(request)).await?;
    let mut draft = rollback::draft(&state, &present, target, content)?;
    draft.release.warnings = rollback::warnings(&present.history.releases, target, number);
    rollback::check_builds(&state, &draft).await?;
    submit(&state, &extensions, stack, options, &present, draft).await.map(Json)
}

/// The release that an earlier attempt of the same request has made. One that has just begun may still lack secrets,
/// which the leader then takes from the repeated request.
fn find_repeated(history: &History, options: &wire::ReleaseOptions) -> Option<Release> {
    let mut releases =
        history.releases.iter().filter(|it| !it.id.is_empty() && it.id == options.id);
    releases.find(|release| release.steps.iter().any(|step| step.due_ms != 0)).cloned()
}

async fn present(state: &ApiState, stack: &str) -> Result<Present, ApiError> {
    let control = state.control()?;
    let labels = [(STACK_LABEL.to_owned(), stack.to_owned())].into();
    let filters = Some(Filters { labels, ..Filters::default() });
    let (history, listed) = tokio::try_join!(
        history(state, ListRequest { stack: stack.to_owned(), number: 0, with_baseline: true }),
        control.list_services(v1::ListServicesRequest { filters })
    )?;
    let specs = listed.services.into_iter().filter_map(|service| service.spec);
    Ok(Present { history, services: specs.map(|spec| (name_of(&spec).to_owned(), spec)).collect() })
}

async fn submit(
    state: &ApiState,
    extensions: &Extensions,
    stack: String,
    options: wire::ReleaseOptions,
    present: &Present,
    mut draft: Draft,
) -> Result<Release, ApiError> {
    let release = &mut draft.release;
    if [&options.id, &options.user, &release.git_commit].iter().any(|it| it.len() > TEXT_BYTES_MAX)
    {
        let message = format!("ID, User and GitCommit may have {TEXT_BYTES_MAX} bytes each");
        return Err(ApiError::invalid(message));
    }
    release.stack = stack;
    release.id = options.id;
    release.timeout_ms =
        if options.timeout_ms == 0 { DEFAULT_TIMEOUT_MS } else { options.timeout_ms };
    release.user = match extensions.get::<Arc<Client>>().map(|client| &client.caller) {
        Some(Caller::User { name, .. }) => name.clone(),
        // Whoever may use the node's socket is root, and can say who they are.
        _ if options.user.is_empty() => "root".to_owned(),
        _ => options.user,
    };
    release.removals.retain(|name| present.services.contains_key(name));
    data::add_node(state, &mut draft.data).await?;
    if let Some(deployer) = extensions.get::<Deployer>() {
        deployer.check_release(state, &mut draft).await?;
    }
    let last = present.history.releases.last().map_or(0, |release| release.number);
    let submission = Submission {
        last_number: options.last_number.unwrap_or(last),
        is_dry_run: options.is_dry_run,
        ..draft.into_submission()?
    };
    let release = ask(leader(state)?.submit(submission)).await?;
    if let Some(details) = extensions.get::<AuditDetails>() {
        details.note_release(&release, options.is_dry_run);
    }
    Ok(release)
}

async fn history(state: &ApiState, request: ListRequest) -> Result<History, ApiError> {
    ask(leader(state)?.list(request)).await
}

fn parse_number(text: &str) -> Result<u64, ApiError> {
    let number = text.parse().ok().filter(|number| *number > 0);
    number.ok_or_else(|| ApiError::invalid(format!("{text:?} is not the number of a release")))
}

fn leader(state: &ApiState) -> Result<ReleasesClient<Channel>, ApiError> {
    Ok(ReleasesClient::new(state.cluster.control()?).max_decoding_message_size(MESSAGE_BYTES_MAX))
}

/// Awaits a call. A refusal reaches the client in the leader's own words, since no client expects those of gRPC here.
async fn ask<T>(call: impl Future<Output = Result<Response<T>, Status>>) -> Result<T, ApiError> {
    let answer = on_leader(async {
        let class = |status: &Status| match status.code() {
            Code::Aborted => Some(Class::Conflict),
            Code::NotFound => Some(Class::NotFound),
            Code::InvalidArgument
            | Code::FailedPrecondition
            | Code::AlreadyExists
            | Code::PermissionDenied => Some(Class::InvalidParameter),
            _ => None,
        };
        match call.await {
            Ok(answer) => Ok(answer.map(Ok)),
            Err(status) => match class(&status) {
                Some(class) => Ok(Response::new(Err(ApiError::new(class, status.message())))),
                None => Err(status),
            },
        }
    });
    answer.await?
}

#[cfg(test)]
mod tests {
    use swarm_proto::releases::{Step, TaskFailure};

    use super::*;

    #[test]
    fn only_a_viewer_loses_what_tasks_and_health_checks_have_printed() {
        let failure = Some(TaskFailure { output: "password".into(), ..TaskFailure::default() });
        let step = Step { health_output: "password".into(), failure, ..Step::default() };
        let release = Release { steps: vec![step], ..Release::default() };
        for (role, count) in [(Role::Viewer, 0), (Role::Deployer, 2), (Role::Admin, 2)] {
            let caller =
                Caller::User { name: "a".into(), role, grant: swarm_access::Grant::default() };
            let mut extensions = Extensions::new();
            extensions.insert(Arc::new(Client {
                caller,
                from: String::new(),
                process: None,
                sees_last_state: false,
            }));
            let json = serde_json::to_string(&shown(release.clone(), &extensions)).expect("JSON");
            assert_eq!(json.matches("password").count(), count, "{role:?}");
        }
    }
}
