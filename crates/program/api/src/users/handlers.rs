//! Handlers for users and for the audit log.

use axum::extract::{Path, State};
use http::StatusCode;
use serde_json::{Value, json};
use swarm_base::calendar::format_rfc3339;
use swarm_proto::Channel;
use swarm_proto::users::records_client::RecordsClient;
use swarm_proto::users::users_client::UsersClient;
use swarm_proto::users::{
    AddRequest, AuditFilter, AuditRequest, Credentials, Grant, ListUsersRequest, RenewRequest,
    UpdateRequest, User, UserRequest,
};
use tonic::{Code, Response, Status};

use super::nesting;
use crate::control::{expected, with_timeout};
use crate::error::ApiError;
use crate::http::body::JsonBody;
use crate::http::json::Json;
use crate::http::logs::time_param;
use crate::http::params::Params;
use crate::state::ApiState;
use crate::wire;

/// More than the audit logs of seven managers can take.
const AUDIT_BYTES_MAX: usize = 512 << 20;

pub(crate) async fn all(state: &ApiState) -> Result<Vec<wire::User>, ApiError> {
    let mut client = RecordsClient::new(state.channel()?);
    let users = with_timeout(client.list_users(ListUsersRequest {})).await?.users.into_iter();
    Ok(users.filter_map(|it| Some(wire::User { state: it.state, ..user_json(it.user?) })).collect())
}

pub(super) async fn list(State(state): State<ApiState>) -> Result<Json<Vec<wire::User>>, ApiError> {
    all(&state).await.map(Json)
}

pub(super) async fn create(
    State(state): State<ApiState>,
    JsonBody(body): JsonBody<wire::UserRequest>,
) -> Result<(StatusCode, Json<wire::Credentials>), ApiError> {
    nesting::check_grant(&state, &body.name, &body.grant).await?;
    let request = AddRequest {
        name: body.name,
        role: body.role,
        grant: grant(body.grant),
        address: if body.address.is_empty() { own_address(&state)? } else { body.address },
        lifetime: body.expiry_seconds,
        signing_request: body.signing_request.into(),
    };
    let issued = on_leader(client(&state)?.add(request)).await?;
    Ok((StatusCode::CREATED, credentials_json(issued)?))
}

pub(super) async fn update(
    State(state): State<ApiState>,
    Path(name): Path<String>,
    JsonBody(body): JsonBody<wire::UserRequest>,
) -> Result<(), ApiError> {
    nesting::check_grant(&state, &name, &body.grant).await?;
    let request = UpdateRequest { name, role: body.role, grant: grant(body.grant) };
    on_leader(client(&state)?.update(request)).await.map(drop)
}

pub(super) async fn renew(
    State(state): State<ApiState>,
    Path(name): Path<String>,
    JsonBody(body): JsonBody<wire::UserRequest>,
) -> Result<Json<wire::Credentials>, ApiError> {
    let request = RenewRequest {
        name,
        address: body.address,
        lifetime: body.expiry_seconds,
        signing_request: body.signing_request.into(),
    };
    credentials_json(on_leader(client(&state)?.renew(request)).await?)
}

pub(super) async fn resume(
    State(state): State<ApiState>,
    Path(name): Path<String>,
) -> Result<(), ApiError> {
    on_leader(client(&state)?.resume(UserRequest { name })).await.map(drop)
}

pub(super) async fn remove(
    State(state): State<ApiState>,
    Path(name): Path<String>,
) -> Result<StatusCode, ApiError> {
    on_leader(client(&state)?.remove(UserRequest { name })).await.map(|_| StatusCode::NO_CONTENT)
}

pub(super) async fn audit_log(
    State(state): State<ApiState>,
    params: Params,
) -> Result<Json<Value>, ApiError> {
    let filter = Some(AuditFilter {
        user: params.get("user").to_owned(),
        object: params.get("object").to_owned(),
        since: time_param(&params, "since")?,
        until: time_param(&params, "until")?,
    });
    let mut client =
        RecordsClient::new(state.cluster.control()?).max_decoding_message_size(AUDIT_BYTES_MAX);
    let log =
        with_timeout(client.read_audit_log(AuditRequest { includes_others: true, filter })).await?;
    Ok(Json(json!({ "Entries": log.entries, "Gaps": log.gaps })))
}

fn client(state: &ApiState) -> Result<UsersClient<Channel>, ApiError> {
    state.cluster.control().map(UsersClient::new)
}

async fn on_leader<T>(
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, ApiError> {
    with_timeout(async {
        call.await.map_err(|status| match status.code() {
            Code::Unimplemented => Status::unimplemented(
                "can't change users while the swarm's leader is a Docker Engine or an older version; restart or \
                 demote that manager, so that another one leads",
            ),
            _ => status,
        })
    })
    .await
}

/// The address at which the other nodes reach this manager.
fn own_address(state: &ApiState) -> Result<String, ApiError> {
    state.control()?;
    let status = state.cluster.status();
    let own = status.remote_managers.into_iter().find(|manager| manager.node_id == status.node_id);
    own.map(|manager| manager.addr).ok_or_else(|| {
        ApiError::unavailable("this manager does not know its address yet; name one with --address")
    })
}

fn grant(wire::Grant { stacks, networks, ports, images, domains }: wire::Grant) -> Option<Grant> {
    Some(Grant { stacks, networks, ports, images, domains })
}

fn user_json(user: User) -> wire::User {
    let expires_at = format_rfc3339(swarm_access::users::expiry(&user)).unwrap_or_default();
    let User { name, role, grant, address, .. } = user;
    let Grant { stacks, networks, ports, images, domains } = grant.unwrap_or_default();
    let grant = wire::Grant { stacks, networks, ports, images, domains };
    wire::User { name, role, grant, address, expires_at, state: String::new() }
}

fn credentials_json(issued: Credentials) -> Result<Json<wire::Credentials>, ApiError> {
    Ok(Json(wire::Credentials {
        user: user_json(expected(issued.user, "user")?),
        certificate: String::from_utf8_lossy(&issued.certificate).into_owned(),
        trust_root: String::from_utf8_lossy(&issued.roots).into_owned(),
    }))
}
