//! Makes the entries of the audit log. Of a request's query and body, which may hold secrets, an entry has only the
//! names of the object and of the fields that change, and the few values that [`with_values`] adds.

mod subject;

use std::sync::Arc;
use std::time::Duration;

use axum::extract::Request;
use axum::response::{IntoResponse as _, Response};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use swarm_access::{AuditLog, Caller, Login};
use swarm_proto::Phrase;
use swarm_proto::releases::Release;
use swarm_proto::users::AuditEntry;
use swarm_proto::v1;

use super::{Client, ImageNames, difference};
use crate::error::{ApiError, status_of};
use crate::http::body::JSON_BYTES_MAX;
use crate::state::ApiState;

/// Precedes the fields of a rollback, which would otherwise look like any update.
const ROLLBACK: &str = "Rollback";
const REPLICAS: &str = "Mode.Replicated.Replicas";
/// The limits for the body of a request that is refused whatever it says. A config of the largest size has less.
const REFUSED_BYTES_MAX: usize = 2 << 20;
const REFUSED_TIMEOUT: Duration = Duration::from_secs(5);
/// A disk that is stuck must not keep an operator from moving the work to other nodes.
const WRITE_MAX: Duration = Duration::from_secs(1);

/// The entry of a request, for a handler that learns more than the request says. Clones share it.
#[derive(Clone)]
pub(crate) struct AuditDetails(Arc<Mutex<AuditEntry>>);

impl AuditDetails {
    /// Only the leader knows whether a service has got a new build, or what a rollback has restored.
    pub(crate) fn note_update(&self, old: Option<v1::ServiceSpec>, new: Option<v1::ServiceSpec>) {
        let fields = &mut self.0.lock().fields;
        fields.retain(|field| field == ROLLBACK);
        let new = new.unwrap_or_default();
        let replicas = match &new.mode {
            Some(v1::service_spec::Mode::Replicated(mode)) => Some(mode.replicas.to_string()),
            _ => None,
        };
        let changed = difference::of_stored(old.unwrap_or_default(), new);
        fields.extend(with_values(changed, [(REPLICAS, replicas)]));
    }

    /// Notes the services that a release changes or removes, each with its changed parts.
    pub(crate) fn note_release(&self, release: &Release, is_dry_run: bool) {
        let fields = &mut self.0.lock().fields;
        if is_dry_run {
            return fields.push("DryRun".to_owned());
        }
        for step in &release.steps {
            fields.extend(step.changes.iter().map(|part| format!("{}.{part}", step.service)));
        }
        fields.extend(release.removals.iter().map(|service| format!("{service}.removed")));
    }

    pub(super) fn add_object(&self, name: &str) {
        let object = &mut self.0.lock().object;
        object.extend([if object.is_empty() { "" } else { " " }, name]);
    }

    pub(super) fn note_refusal(&self, refusal: &str) {
        refusal.clone_into(&mut self.0.lock().refusal);
    }
}

/// Adds `FIELD=VALUE` for those of these fields that have changed. No value may be free text, which could hold a secret.
fn with_values<'a>(
    mut changed: Vec<String>,
    values: impl IntoIterator<Item = (&'a str, Option<String>)>,
) -> Vec<String> {
    for (field, value) in values {
        let value = value.filter(|_| changed.iter().any(|it| it == field));
        changed.extend(value.map(|value| format!("{field}={value}")));
    }
    changed
}

/// An entry that waits for its status. Dropping it writes it without one, since a change goes on if its client leaves.
struct PendingEntry {
    log: Option<AuditLog>,
    login: Option<Login>,
    details: AuditDetails,
}

impl PendingEntry {
    fn new(state: &ApiState, client: &Client, request: &Request) -> Self {
        let entry = AuditEntry {
            user: client.caller.to_string(),
            from: client.from.clone(),
            request: format!("{} {}", request.method(), request.uri().path()),
            ..AuditEntry::default()
        };
        let is_kept = client.caller != Caller::Task || state.cluster.has_users();
        let log = state.audit_log.clone().filter(|_| is_kept);
        let process = client.process.filter(|_| client.caller == Caller::Root);
        let login = process.map(|it| Login::of(it.pid(), it.uid()));
        Self { log, login, details: AuditDetails(Arc::new(Mutex::new(entry))) }
    }

    fn write(&mut self) -> Option<tokio::task::JoinHandle<()>> {
        let log = self.log.take()?;
        let entry = std::mem::take(&mut *self.details.0.lock());
        let login = self.login;
        Some(tokio::task::spawn_blocking(move || {
            log.record(AuditEntry { login: login.map_or_default(Login::name), ..entry })
        }))
    }

    /// Returns when the entry is written, so that the client finds it in the log.
    async fn finish(mut self, status: http::StatusCode) {
        self.details.0.lock().status = status.as_u16().into();
        let written = futures::future::OptionFuture::from(self.write());
        let _ = tokio::time::timeout(WRITE_MAX, written).await;
    }

    async fn fail(self, client: &Client, mut error: ApiError) -> Response {
        if is_refusal(client, &error) {
            self.details.note_refusal(&error.message);
            error =
                ApiError::new(error.class, format!("{error} ({})", self.details.0.lock().request));
        }
        self.finish(status_of(error.class)).await;
        error.into_response()
    }
}

impl Drop for PendingEntry {
    fn drop(&mut self) {
        self.write();
    }
}

fn is_refusal(client: &Client, error: &ApiError) -> bool {
    Phrase::AccessDenied.is_in(&error.message) || client.sees_last_state
}

/// Answers a request with an error, and records it if that is a refusal.
pub(super) async fn reject(
    state: &ApiState,
    client: &Client,
    request: Request,
    error: ApiError,
) -> Response {
    if !is_refusal(client, &error) {
        return error.into_response();
    }
    let pending = PendingEntry::new(state, client, &request);
    pending.details.note_refusal(&error.message);
    if pending.log.is_some() {
        let described =
            Box::pin(subject::describe(state, request, REFUSED_BYTES_MAX, &pending.details));
        // The answer is the same if the body is invalid.
        let _ = tokio::time::timeout(REFUSED_TIMEOUT, described).await;
    }
    pending.fail(client, error).await
}

/// Passes a change to `carry_out`, which may refuse it, and records the outcome.
pub(super) async fn serve<'a>(
    state: &ApiState,
    client: &Client,
    mut request: Request,
    carry_out: impl FnOnce(Request) -> BoxFuture<'a, Result<Response, ApiError>>,
) -> Response {
    let pending = PendingEntry::new(state, client, &request);
    request.extensions_mut().insert(pending.details.clone());
    request.extensions_mut().insert(ImageNames::new(state, &client.caller, &pending.details));
    let served =
        match Box::pin(subject::describe(state, request, JSON_BYTES_MAX, &pending.details)).await {
            Ok(request) => carry_out(request).await,
            Err(error) => Err(error),
        };
    match served {
        Ok(response) => {
            pending.finish(response.status()).await;
            response
        }
        Err(error) => pending.fail(client, error).await,
    }
}
