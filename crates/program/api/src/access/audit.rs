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

use super::Client;
use crate::error::{ApiError, status_of};
use crate::http::body::read_all;
use crate::http::params::Params;
use crate::state::ApiState;

/// The largest body that is searched for a name. A config of the largest size has less.
const NAMED_BYTES_MAX: usize = 2 << 20;

#[derive(Deserialize)]
struct Named {
    #[serde(rename = "Name", alias = "name")]
    name: String,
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
        let (log, entry) = (self.log.take()?, std::mem::take(&mut self.entry));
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

/// Records a refusal, and returns it as a response.
pub(super) async fn refuse(
    state: &ApiState,
    client: &Client,
    request: Request,
    error: ApiError,
) -> Response {
    let (method, path) = (request.method().clone(), request.uri().path().to_owned());
    drop(request);
    if client.caller != Caller::Task || state.cluster.has_users() {
        let mut pending = PendingEntry::new(state, client, &method, &path);
        pending.entry.refusal.clone_from(&error.message);
        pending.finish(status_of(error.class)).await;
    }
    ApiError::new(error.class, format!("{error} ({method} {path})")).into_response()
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
    let response = next.run(request).await;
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
    let is_small = body.size_hint().exact().is_some_and(|size| size <= NAMED_BYTES_MAX as u64);
    let name = match head.uri.path() {
        "/containers/create" => params.and_then(|params| params.optional("name")),
        "/images/create" => params.and_then(|params| params.optional("fromImage")),
        path if is_small && (path.ends_with("/create") || path == "/swarm/users") => {
            let text = read_all(body, NAMED_BYTES_MAX).await?;
            body = Body::from(text.clone());
            serde_json::from_slice(&text).ok().map(|Named { name }| name)
        }
        path => stored_name(state, path).await,
    };
    Ok((Request::from_parts(head, body), name))
}

async fn stored_name(state: &ApiState, path: &str) -> Option<String> {
    let mut segments = path.split('/').skip(1);
    let (resource, id) = (segments.next()?, segments.next()?);
    let control = state.control().ok()?;
    let annotations = match resource {
        "services" => control.find_service(id).await.ok()?.spec?.annotations,
        "secrets" => control.find_secret(id).await.ok()?.spec?.annotations,
        "configs" => control.find_config(id).await.ok()?.spec?.annotations,
        "networks" => control.find_network(id).await.ok()?.spec?.annotations,
        "nodes" => return Some(control.find_node(id).await.ok()?.description?.hostname),
        _ => None,
    };
    Some(annotations?.name)
}
