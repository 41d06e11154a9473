//! The manager's side of a tunnel: passes one request to the node of a task, and its response back.

use axum::body::Body;
use axum::extract::Request;
use axum::response::{IntoResponse as _, Response};
use http::{HeaderName, StatusCode, header};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use serde_json::{Map, Value};
use swarm_grpc_stream::{Opening, Tunnel};
use swarm_proto::tunnels::Chunk;
use swarm_proto::tunnels::tunnels_client::TunnelsClient;
use tokio::io::AsyncWriteExt as _;
use tonic::Code;

use super::EXEC_SEPARATOR;
use super::target::{Kind, Target};
use crate::error::{ApiError, Class};
use crate::exec::interruptions::Interruption;
use crate::http::body::read_all;
use crate::http::hijack::LINGER;
use crate::http::json::Json;
use crate::http::version::{ApiVersion, MAX_VERSION};
use crate::state::ApiState;

/// The other headers of a node's response that reach the client. A node must not redirect it, or set its cookies.
const HEADERS: [HeaderName; 4] = [
    header::CONNECTION,
    header::UPGRADE,
    header::SEC_WEBSOCKET_ACCEPT,
    HeaderName::from_static("x-docker-container-path-stat"),
];
/// The content types that a node may choose. A browser must not run its response as a page of the manager's address.
const CONTENT_TYPES: [&str; 4] = [
    "application/json",
    "application/x-tar",
    "application/vnd.docker.raw-stream",
    "application/vnd.docker.multiplexed-stream",
];
/// The size limit of a node's description of an exec, which contains the command. Linux allows 2 MiB for that.
const EXEC_BYTES_MAX: usize = 4 << 20;

/// `target` has the ID as the client wrote it, and `request` the one that the node knows.
pub(super) async fn forward(
    state: &ApiState,
    task_id: &str,
    target: &Target,
    mut request: Request,
) -> Result<Response, ApiError> {
    let Tunnel { stream, loss } = open(state, task_id).await?;
    let client = hyper::upgrade::on(&mut request);
    let version = request.extensions().get::<ApiVersion>().copied().unwrap_or(MAX_VERSION);
    let uri = format!("/v{version}{}", request.uri()).parse();
    *request.uri_mut() = uri.map_err(|_| ApiError::invalid("the request's path is too long"))?;
    swarm_http::origin::forget(request.headers_mut());

    let mut sender = swarm_http_client::open(stream).await.map_err(lost)?;
    let mut answer = sender.send_request(request).await.map_err(lost)?;

    let chosen = answer.headers().get(header::CONTENT_TYPE);
    let known =
        CONTENT_TYPES.into_iter().find(|known| chosen.is_some_and(|chosen| chosen == known));
    let content_type = known.unwrap_or("application/octet-stream");
    let mut response = (answer.status(), [(header::CONTENT_TYPE, content_type)]).into_response();
    for name in HEADERS {
        if let Some(value) = answer.headers().get(&name) {
            response.headers_mut().insert(name, value.clone());
        }
    }
    if answer.status() == StatusCode::SWITCHING_PROTOCOLS {
        let node = hyper::upgrade::on(&mut answer);
        match target.kind {
            Kind::Container => tokio::spawn(splice(client, node, || {})),
            Kind::Exec => {
                let (interruptions, id) = (state.exec_interruptions.clone(), target.id.clone());
                let stream = interruptions.stream(&id);
                tokio::spawn(stream.during(splice(client, node, move || {
                    if loss.has_happened() {
                        interruptions.add(id, Interruption::LostTunnel);
                    }
                })))
            }
        };
        return Ok(response);
    }
    let key = match (target.kind, target.verb) {
        (Kind::Container, "exec") => Some("Id"),
        (Kind::Exec, "json") => Some("ID"),
        _ => None,
    };
    *response.body_mut() = match key.filter(|_| answer.status().is_success()) {
        Some(key) => qualified(Body::new(answer.into_body()), key, task_id).await?,
        None => Body::new(answer.into_body()),
    };
    Ok(response)
}

async fn open(state: &ApiState, task_id: &str) -> Result<Tunnel, ApiError> {
    let (opening, outgoing) =
        Opening::new(Chunk { task_id: task_id.to_owned(), ..Chunk::default() });
    match TunnelsClient::new(state.cluster.control()?).open(outgoing).await {
        Ok(incoming) => Ok(opening.connect(incoming.into_inner())),
        Err(status) if status.code() == Code::Unimplemented => Err(ApiError::not_implemented(
            "can't reach the task: the swarm's leader is a Docker Engine or an older version",
        )),
        Err(status) => Err(ApiError::new(
            Class::of_grpc_code(status.code() as i32),
            format!("can't reach the task: {}", status.message()),
        )),
    }
}

fn lost(error: hyper::Error) -> ApiError {
    ApiError::unavailable(format!("the connection to the task's node was lost: {error}"))
}

/// Puts the task's ID before that of the exec.
async fn qualified(body: Body, key: &str, task_id: &str) -> Result<Body, ApiError> {
    let invalid = || ApiError::system("the task's node sent an invalid exec");
    let text = read_all(body, EXEC_BYTES_MAX).await?;
    let mut exec: Map<String, Value> = serde_json::from_slice(&text).map_err(|_| invalid())?;
    let Some(Value::String(id)) = exec.get_mut(key) else { return Err(invalid()) };
    if !super::lookup::is_container_id(id) {
        return Err(invalid());
    }
    *id = format!("{task_id}{EXEC_SEPARATOR}{id}");
    Ok(Json(exec).into_response().into_body())
}

/// Copies both directions of an upgraded connection. Calls `on_end` before the client sees the end of the output.
async fn splice(client: OnUpgrade, node: OnUpgrade, on_end: impl FnOnce()) {
    let Ok((client, node)) = tokio::try_join!(client, node) else { return };
    let (mut from_client, mut to_client) = tokio::io::split(TokioIo::new(client));
    let (mut from_node, mut to_node) = tokio::io::split(TokioIo::new(node));
    let mut input = tokio::spawn(async move {
        let _ = tokio::io::copy(&mut from_client, &mut to_node).await;
        let _ = to_node.shutdown().await;
        // Closing a connection with unread input would reset it, and the client would lose the output.
        let _ = tokio::io::copy(&mut from_client, &mut tokio::io::sink()).await;
    });
    if tokio::io::copy(&mut from_node, &mut to_client).await.is_ok() {
        on_end();
        let _ = to_client.shutdown().await;
        let _ = tokio::time::timeout(LINGER, &mut input).await;
    }
    input.abort();
}
