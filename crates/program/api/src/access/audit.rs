//! Makes the entries of the audit log. Of a request's query and body, which may hold secrets, an entry has only the
//! name of the object.

use axum::body::Body;
use axum::extract::{FromRequestParts as _, Request};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use http::Method;
use http_body::Body as _;
use serde::Deserialize;
use swarm_access::{AuditLog, Caller};
use swarm_proto::users::AuditEntry;

use super::{Client, ImageNames};
use crate::error::{ApiError, status_of};
use crate::http::body::read_all;
use crate::http::params::Params;
use crate::state::ApiState;
use crate::{remote, wire};

/// How the message of a refusal begins, whatever its status.
const DENIED: &str = "access denied";
/// The largest body that is searched for a name. A config of the largest size has less.
const NAMED_BYTES_MAX: usize = 2 << 20;

/// What the log takes from a body.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Named {
    name: String,
    /// Of a user.
    role: String,
    grant: wire::Grant,
}

/// An entry that waits for its status. Dropping it writes it without one, since a change goes on if its client leaves.
struct PendingEntry {
    log: Option<AuditLog>,
    entry: AuditEntry,
}

impl PendingEntry {
    fn new(state: &ApiState, client: &Client, method: &Method, path: &str) -> Self {
        let entry = AuditEntry {
            user: client.caller.to_string(),
            from: client.from.clone(),
            request: format!("{method} {path}"),
            ..AuditEntry::default()
        };
        Self { log: state.audit_log.clone(), entry }
    }

    fn write(&mut self) -> Option<tokio::task::JoinHandle<()>> {
        let log = self.log.take()?;
        let entry = std::mem::take(&mut self.entry);
        Some(tokio::task::spawn_blocking(move || log.record(entry)))
    }

    /// Returns when the entry is written, so that the client finds it in the log.
    async fn finish(mut self, status: http::StatusCode) {
        self.entry.status = status.as_u16().into();
        futures::future::OptionFuture::from(self.write()).await;
    }
}

impl Drop for PendingEntry {
    fn drop(&mut self) {
        self.write();
    }
}

/// Answers a request that no handler has got, and records it if it was refused or meant a change.
pub(super) async fn reject(
    state: &ApiState,
    client: &Client,
    request: Request,
    error: ApiError,
) -> Response {
    let method = request.method().clone();
    let path = request.uri().path().to_owned();
    drop(request);
    let is_refusal = error.message.starts_with(DENIED) || client.sees_last_state;
    let is_kept = client.caller != Caller::Task || state.cluster.has_users();
    if is_kept && (is_refusal || !method.is_safe()) {
        let mut pending = PendingEntry::new(state, client, &method, &path);
        pending.entry.object = stored_name(state, &path).await.unwrap_or_default();
        if is_refusal {
            pending.entry.refusal.clone_from(&error.message);
        }
        pending.finish(status_of(error.class)).await;
    }
    if is_refusal {
        return ApiError::new(error.class, format!("{error} ({method} {path})")).into_response();
    }
    error.into_response()
}

/// Serves a request, and records it.
pub(super) async fn serve(
    state: &ApiState,
    client: &Client,
    request: Request,
    next: Next,
) -> Response {
    let (request, object) = match with_object(state, request).await {
        Ok(named) => named,
        Err(error) => return error.into_response(),
    };
    let mut pending = PendingEntry::new(state, client, request.method(), request.uri().path());
    pending.entry.object = object.unwrap_or_default();
    let images = request.extensions().get::<ImageNames>().cloned();
    let response = next.run(request).await;
    if let Some(images) = images {
        images.describe(&mut pending.entry);
    }
    pending.finish(response.status()).await;
    response
}

/// Finds the name of the object, since the paths of the `docker` command have IDs.
async fn with_object(
    state: &ApiState,
    request: Request,
) -> Result<(Request, Option<String>), ApiError> {
    let (mut head, mut body) = request.into_parts();
    let params = Params::from_request_parts(&mut head, &()).await.ok();
    let param = |key| params.as_ref()?.optional(key);
    let is_small = body.size_hint().exact().is_some_and(|size| size <= NAMED_BYTES_MAX as u64);
    let name = match head.uri.path() {
        "/containers/create" => param("name"),
        "/images/create" => param("fromImage"),
        "/build" => param("t"),
        path if is_small && (path.ends_with("/create") || path.starts_with("/swarm/users")) => {
            let text = read_all(body, NAMED_BYTES_MAX).await?;
            body = Body::from(text.clone());
            // Only the handlers' own parser finds the same name among keys that repeat.
            let named = swarm_http::json::from_text(&String::from_utf8_lossy(&text));
            named.ok().map(|named| object_of(path, named))
        }
        path => stored_name(state, path).await,
    };
    Ok((Request::from_parts(head, body), name))
}

/// The name in a body, and for a user also the role and the stacks.
fn object_of(path: &str, Named { name, role, grant }: Named) -> String {
    let Some(rest) = path.strip_prefix("/swarm/users") else { return name };
    let name = rest.split('/').nth(1).unwrap_or(&name);
    match (&*role, &*grant.stacks.join(",")) {
        _ if !rest.is_empty() && !rest.ends_with("/update") => name.to_owned(),
        (role, "") => format!("{name} as {role}"),
        (role, stacks) => format!("{name} as {role} of {stacks}"),
    }
}

async fn stored_name(state: &ApiState, path: &str) -> Option<String> {
    let mut segments = path.split('/').skip(1);
    let resource = segments.next()?;
    let id = segments.next()?;
    let control = state.control().ok()?;
    let annotations = match resource {
        "services" => control.find_service(id).await.ok()?.spec?.annotations,
        "secrets" => control.find_secret(id).await.ok()?.spec?.annotations,
        "configs" => control.find_config(id).await.ok()?.spec?.annotations,
        "networks" => control.find_network(id).await.ok()?.spec?.annotations,
        "nodes" => return Some(control.find_node(id).await.ok()?.description?.hostname),
        "containers" => {
            let found = remote::Reference::parse(id)?.find(&control).await.ok()??;
            control.find_task(&found.task_id).await.ok()?.service_annotations
        }
        _ => None,
    };
    Some(annotations?.name)
}
