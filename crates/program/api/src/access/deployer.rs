//! Confines a deployer, or a viewer of some stacks, to the stacks of a grant.
//!
//! `operation` says what a request is, and `lookup` finds the objects that it concerns. The pure `rules`, `fields`,
//! `settings` and `names` judge a specification, `changes` an update, and `images` what a service runs. `view` says what
//! the user sees of an answer.
//!
//! A handler gets the request as it was judged: with the full IDs of its objects, and with a body that is written
//! anew from the parsed one.

mod changes;
mod denial;
mod fields;
pub(super) mod images;
pub(super) mod lookup;
mod names;
mod one_off;
mod operation;
mod release;
mod rules;
mod settings;
mod sites;
#[cfg(test)]
mod tests;
mod view;

use axum::body::Body;
use axum::extract::{FromRequestParts as _, Request};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use bollard_stubs::models::{ExecConfig, NetworkCreateRequest};
use futures::FutureExt as _;
use http::HeaderValue;
use http::header::{CONTENT_LENGTH, CONTENT_TYPE, TRANSFER_ENCODING};
use http::request::Parts;
use serde::Serialize;
use serde::de::DeserializeOwned;
use swarm_access::{Caller, Grant, Role};

use super::routes::Kind;
use super::{Client, audit, hiding};
use crate::error::{ApiError, Class};
use crate::http::body::JSON_BYTES_MAX;
use crate::http::params::Params;
use crate::http::registry_auth;
use crate::http::version::{ApiVersion, MAX_VERSION};
use crate::state::ApiState;
use crate::users::nesting;
use crate::wire;
use changes::Change;
use denial::Denial;
pub(crate) use images::KeptImage;
pub(super) use lookup::has_new_data;
use operation::{Operation, Stored};
pub(crate) use release::Deployer;

/// `{}` in Base64.
const NO_CREDENTIALS: &str = "e30=";

/// In this version, the name of a local volume that is missing can't stand for a cluster volume.
const WITHOUT_CLUSTER_VOLUMES: ApiVersion = ApiVersion(1, 41);

/// Tells the handler of an update to report success, and to do nothing.
#[derive(Clone)]
pub(crate) struct SkippedUpdate;

impl From<Denial> for ApiError {
    fn from(denial: Denial) -> Self {
        Self::new(Class::Forbidden, denial.to_string())
    }
}

pub(super) async fn serve(
    state: &ApiState,
    client: &Client,
    kind: Kind,
    request: Request,
    next: Next,
) -> Response {
    let Caller::User { grant, role, .. } = &client.caller else {
        return ApiError::from(Denial::Route).into_response();
    };
    if Operation::of(request.method(), request.uri().path()).is_none() {
        return audit::reject(state, client, request, Denial::Route.into()).await;
    }
    let grant = grant.without(nesting::stored_stacks(state));
    let carry_out = |request| carry_out(state, &grant, *role, kind, request, next).boxed();
    if kind == Kind::Change {
        return audit::serve(state, client, request, carry_out).await;
    }
    let (head, body) = request.into_parts();
    match carry_out(Request::from_parts(head.clone(), body)).await {
        Ok(response) => response,
        Err(error) => {
            audit::reject(state, client, Request::from_parts(head, Body::empty()), error).await
        }
    }
}

async fn carry_out(
    state: &ApiState,
    grant: &Grant,
    role: Role,
    kind: Kind,
    request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    let (mut head, mut body) = request.into_parts();
    let filter = judge(state, grant, &mut head, &mut body).await?;
    let response = next.run(Request::from_parts(head, body)).await;
    let Some(filter) = filter else { return Ok(response) };
    let shows = move |object: &mut serde_json::Value| {
        let is_shown = filter(object);
        if role == Role::Viewer {
            hiding::hide(object);
        }
        is_shown
    };
    hiding::filter(kind, response, Box::new(shows)).await
}

/// Fails unless the request is allowed. Returns the filter for its answer, if it needs one.
async fn judge(
    state: &ApiState,
    grant: &Grant,
    head: &mut Parts,
    body: &mut Body,
) -> Result<Option<hiding::Filter>, ApiError> {
    let id = head.uri.path().split('/').nth(2).unwrap_or_default().to_owned();
    match Operation::of(&head.method, head.uri.path()).ok_or(Denial::Route)? {
        Operation::Free => {}
        Operation::Absent => {
            return Err(ApiError::not_found("a user of some stacks sees no such object"));
        }
        Operation::Read(shown) => {
            let own = lookup::own_ids(state, grant, shown).await?;
            return Ok(Some(view::filter(shown, grant.clone(), own)));
        }
        Operation::Own(stored) => set_id(head, &lookup::own(state, grant, stored, &id).await?.id)?,
        Operation::TaskLogs => set_id(head, &lookup::own_task(state, grant, &id).await?.id)?,
        Operation::CreateService => {
            let mut spec: wire::ServiceSpec = parse(head, body).await?;
            let rules = lookup::rules(state, grant).await?;
            rules.check_new(&mut spec, None)?;
            if !one_off::inherits_image(state, &rules, &spec)? {
                let auth = registry_auth::encoded(&head.headers);
                images::pin(state, &rules.grant, &mut spec, None, &auth).await?;
            }
            set_body(head, body, &spec)?;
        }
        Operation::UpdateService => update_service(state, grant, &id, head, body).await?,
        Operation::Release => {
            let stack = head.uri.path().split('/').nth(3).unwrap_or_default();
            if !grant.stacks().iter().any(|own| own == stack) {
                return Err(Denial::Foreign("stack", stack.to_owned()).into());
            }
            head.extensions.insert(Deployer(grant.clone()));
        }
        Operation::TagImage => {
            let params = Params::from_request_parts(head, &()).await?;
            let path = head.uri.path().strip_circumfix("/images/", "/tag");
            let rules = lookup::rules(state, grant).await?;
            let id =
                images::check_new_tag(state, &rules, path.unwrap_or_default(), &params).await?;
            set_path(head, &format!("/images/{id}/tag"))?;
        }
        Operation::CreateNetwork => {
            let network: NetworkCreateRequest = parse(head, body).await?;
            rules::check_network(grant, &network)?;
            set_body(head, body, &network)?;
        }
        Operation::Write(stored) => {
            // The specification of a config has no field that a secret's lacks.
            let spec: wire::SecretSpec = parse(head, body).await?;
            rules::check_file(grant, &spec)?;
            if head.uri.path().ends_with("/update") {
                let found = lookup::own(state, grant, stored, &id).await?;
                // `docker stack deploy` sends every secret and config again.
                if has_new_data(state, &found.id, &spec) {
                    lookup::rules(state, grant).await?.check_users_of(stored, &found.name)?;
                }
                set_id(head, &found.id)?;
            }
            set_body(head, body, &spec)?;
        }
        // The handler asks `ImageNames`, which every change has.
        Operation::LoadImages => {}
        Operation::RemoveImage => {
            let name = head.uri.path().strip_prefix("/images/").unwrap_or_default();
            images::check_removal(state, &lookup::rules(state, grant).await?, name).await?;
        }
        Operation::RemoveVolume => {
            lookup::check_volume_removal(state, grant, &id).await?;
            head.extensions.insert(WITHOUT_CLUSTER_VOLUMES);
        }
        Operation::InspectContainer => {
            // Any other status would end the search of `docker inspect` among the kinds of objects.
            let found = lookup::container(state, grant, &id).await;
            set_id(head, &found.map_err(|error| ApiError::not_found(error.message))?.0)?;
            return Ok(Some(Box::new(view::container)));
        }
        Operation::WatchContainer => set_id(head, &lookup::container(state, grant, &id).await?.0)?,
        operation @ (Operation::CreateExec | Operation::CopyFiles) => {
            let (container_id, task) = lookup::container(state, grant, &id).await?;
            lookup::rules(state, grant).await?.check_task(&task)?;
            set_id(head, &container_id)?;
            if operation == Operation::CreateExec {
                let exec: ExecConfig = parse(head, body).await?;
                fields::check(&exec, &fields::EXEC)?;
                set_body(head, body, &exec)?;
            }
        }
        Operation::AttendOneOff => set_id(head, &one_off::container(state, grant, &id).await?)?,
        Operation::UseExec => lookup::check_exec(state, grant, &id).await?,
    }
    Ok(None)
}

async fn update_service(
    state: &ApiState,
    grant: &Grant,
    id: &str,
    head: &mut Parts,
    body: &mut Body,
) -> Result<(), ApiError> {
    let mut spec: wire::ServiceSpec = parse(head, body).await?;
    let params = Params::from_request_parts(head, &()).await?;
    let id = lookup::own(state, grant, Stored::Service, id).await?.id;
    let rules = lookup::rules(state, grant).await?;
    let current =
        rules.service(&id).ok_or_else(|| ApiError::not_found(format!("service {id} not found")))?;
    // A later version could be one to which an admin has just given more.
    if params.version("service")? > current.version.index {
        return Err(ApiError::system("rpc error: code = Unknown desc = update out of sequence"));
    }
    let auth = registry_auth::encoded(&head.headers);
    let sent_image = images::image_of(&spec).to_owned();
    let kept = match rules.check_update(current, &mut spec, params.get("rollback") == "previous")? {
        Change::AsSent => {
            images::pin(state, &rules.grant, &mut spec, Some(&current.spec), &auth).await?
        }
        Change::Nothing => {
            head.extensions.insert(SkippedUpdate);
            return set_body(head, body, &spec);
        }
        Change::SameTasks(kept) => {
            // An older version would drop the fields that it lacks, such as `CapabilityDrop`.
            head.extensions.insert(MAX_VERSION);
            Some(kept)
        }
    };
    if let Some(mut kept) = kept {
        kept.warning.take_if(|_| images::is_present_build(state, &id, &sent_image));
        head.extensions.insert(kept);
    }
    let is_from_previous = params.get("registryAuthFrom") == "previous-spec";
    let source = current.rollback_spec().filter(|_| is_from_previous).unwrap_or(&current.spec);
    // An update without credentials keeps the stored ones, which may be an admin's, and nodes send them to any registry.
    if auth.is_empty() && !images::have_one_registry(source, &spec) {
        head.headers.insert("x-registry-auth", HeaderValue::from_static(NO_CREDENTIALS));
    }
    set_id(head, &id)?;
    set_body(head, body, &spec)
}

async fn parse<T: DeserializeOwned + Default + Send + 'static>(
    head: &Parts,
    body: &mut Body,
) -> Result<T, ApiError> {
    let mut request = Request::new(std::mem::take(body));
    request.headers_mut().clone_from(&head.headers);
    Ok(swarm_http::body::json(request, JSON_BYTES_MAX).await?.unwrap_or_default())
}

fn set_body(head: &mut Parts, body: &mut Body, judged: &impl Serialize) -> Result<(), ApiError> {
    let text = serde_json::to_vec(judged).map_err(|error| ApiError::system(error.to_string()))?;
    head.headers.remove(TRANSFER_ENCODING);
    head.headers.insert(CONTENT_LENGTH, text.len().into());
    head.headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    *body = text.into();
    Ok(())
}

/// Puts an ID in the place of the path's second segment, which may be a name or the beginning of an ID.
fn set_id(head: &mut Parts, id: &str) -> Result<(), ApiError> {
    let mut segments: Vec<&str> = head.uri.path().split('/').collect();
    segments.splice(2..3, [id]);
    let path = segments.join("/");
    set_path(head, &path)
}

fn set_path(head: &mut Parts, path: &str) -> Result<(), ApiError> {
    let query = head.uri.query().map_or_default(|query| format!("?{query}"));
    let uri = format!("{path}{query}").parse();
    head.uri = uri.map_err(|_| ApiError::invalid("the request's path is too long"))?;
    Ok(())
}
