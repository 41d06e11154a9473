//! Confines a deployer to the stacks of a grant.
//!
//! `operation` says what a request is, and `lookup` finds the objects that it concerns. The pure `rules` and `fields`
//! judge those and the body, and `view` says what the deployer sees of an answer. A handler gets the request as it was
//! judged: with the full IDs of its objects, and with a body that is written anew from the parsed one.

mod fields;
mod image_names;
mod lookup;
mod operation;
mod rules;
#[cfg(test)]
mod tests;
mod view;

use axum::body::Body;
use axum::extract::{FromRequestParts as _, Request};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use bollard_stubs::models::{ExecConfig, NetworkCreateRequest};
use http::HeaderValue;
use http::header::{CONTENT_LENGTH, CONTENT_TYPE, TRANSFER_ENCODING};
use http::request::Parts;
use serde::Serialize;
use serde::de::DeserializeOwned;
use swarm_access::{Caller, Grant};

use super::routes::Kind;
use super::{Client, audit, hiding};
use crate::error::{ApiError, Class};
use crate::http::body::JSON_BYTES_MAX;
use crate::http::params::Params;
use crate::http::registry_auth;
use crate::state::ApiState;
use crate::wire;
pub(crate) use image_names::ImageNames;
use operation::{Operation, Stored};
use rules::Denial;

/// `{}` in Base64.
const NO_CREDENTIALS: &str = "e30=";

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
    let Caller::User { grant, .. } = &client.caller else {
        return ApiError::from(Denial::Route).into_response();
    };
    let (mut head, mut body) = request.into_parts();
    let judged = judge(state, grant, &mut head, &mut body).await;
    let request = Request::from_parts(head, body);
    match judged {
        Err(error) => audit::reject(state, client, request, error).await,
        Ok(Some(filter)) => {
            let (head, body) = request.into_parts();
            let copy = Request::from_parts(head.clone(), Body::empty());
            match hiding::filter(kind, next.run(Request::from_parts(head, body)).await, filter)
                .await
            {
                Err(error) => audit::reject(state, client, copy, error).await,
                Ok(response) => response,
            }
        }
        Ok(None) if kind == Kind::Change => audit::serve(state, client, request, next).await,
        Ok(None) => next.run(request).await,
    }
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
        Operation::Absent => return Err(ApiError::not_found("a deployer sees no such object")),
        Operation::Read(shown) => {
            let own = lookup::own_services(state, grant, shown).await?;
            return Ok(Some(view::filter(shown, grant.clone(), own)));
        }
        Operation::Own(stored) => set_id(head, &lookup::own(state, grant, stored, &id).await?.id)?,
        Operation::TaskLogs => set_id(head, &lookup::own_task(state, grant, &id).await?.id)?,
        Operation::CreateService => {
            let mut spec: wire::ServiceSpec = parse(head, body).await?;
            lookup::rules(state, grant).await?.check_new(&mut spec)?;
            lookup::pin_image(
                state,
                grant,
                &mut spec,
                None,
                &registry_auth::encoded(&head.headers),
            )
            .await?;
            set_body(head, body, &spec)?;
        }
        Operation::UpdateService => update_service(state, grant, &id, head, body).await?,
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
                lookup::rules(state, grant).await?.check_users_of(stored, &found.name)?;
                set_id(head, &found.id)?;
            }
            set_body(head, body, &spec)?;
        }
        Operation::LoadImages => {
            head.extensions.insert(ImageNames::new(state, grant));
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
    rules.check_current(current, params.get("rollback") == "previous")?;
    rules.check_new(&mut spec)?;
    lookup::pin_image(
        state,
        grant,
        &mut spec,
        Some(current),
        &registry_auth::encoded(&head.headers),
    )
    .await?;
    let is_from_previous = params.get("registryAuthFrom") == "previous-spec";
    let source = current.rollback_spec().filter(|_| is_from_previous).unwrap_or(&current.spec);
    // An update without credentials keeps the stored ones, which may be an admin's, and nodes send them to any registry.
    if registry_auth::encoded(&head.headers).is_empty() && !rules::have_one_registry(source, &spec)
    {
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
    let query = head.uri.query().map(|query| format!("?{query}")).unwrap_or_default();
    let uri = format!("{}{query}", segments.join("/")).parse();
    head.uri = uri.map_err(|_| ApiError::invalid("the request's path is too long"))?;
    Ok(())
}
