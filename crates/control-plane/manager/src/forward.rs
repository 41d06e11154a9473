//! Forwards calls that only the leader can serve, together with the caller's identity. Clients can therefore use any
//! manager.
//!
//! Reads that any manager can answer are not forwarded. The manager waits until it has caught up with the leader (Raft
//! thesis, section 6.4) and answers from its own state, so that no response between managers grows with the cluster.
//!
//! A leader may have been paused and replaced in the meantime. Before it answers a read or refuses a change, a majority
//! must confirm that it is still the leader.
//!
//! This is a middleware for all services. It only looks at a request's path and the current leader, not at messages.
//! Mirrors SwarmKit's generated `raftproxy`. In addition, a call that a lost leader has certainly not carried out is
//! retried with the next one, and streams end when their leader loses leadership.

mod answer;
mod leader;
mod own;
mod routine;

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use swarm_ca::PeerIdentity;
use swarm_proto::Channel;
use swarm_transport::ForwardedCaller;
use tonic::Status;
use tonic::metadata::MetadataMap;
use tower::ServiceExt as _;
use tracing::debug;

use answer::Answer;
pub(crate) use leader::Leaders;
use leader::{Leader, Other};
use own::{Deposed, serve};

const RELEASES: &str = "swarm.releases.v1.Releases";
const REPOSITORY: &str = "swarm.repository.v1.Repository";
const COPIES: &str = "swarm.copies.v1.Copies";
const LEASES: &str = "swarm.standby.v1.Leases";
/// The services that only the leader provides.
const LEADER_SERVICES: &[&str] = &[
    LEASES,
    REPOSITORY,
    COPIES,
    "swarm.tunnels.v1.Tunnels",
    "docker.swarmkit.v1.Control",
    "docker.swarmkit.v1.Dispatcher",
    "docker.swarmkit.v1.CA",
    "docker.swarmkit.v1.NodeCA",
    "docker.swarmkit.v1.Logs",
    "docker.swarmkit.v1.LogBroker",
    "docker.swarmkit.v1.ResourceAllocator",
    "docker.swarmkit.v1.RaftMembership",
    "swarm.v1.Endpoints",
    "swarm.images.v1.Images",
    "swarm.load.v1.Load",
    "swarm.proxy.v1.Admin",
    "swarm.proxy.v1.Feed",
    "swarm.absences.v1.Absences",
    "swarm.reports.v1.Reports",
    "swarm.reports.v1.Observer",
    "swarm.alerts.v1.Alerts",
    LINKS,
    RELEASES,
    "swarm.users.v1.Users",
];
/// Reads that every manager answers from its own replica, once it has caught up with the leader. Nodes are not among
/// them, because only the leader knows which are reachable.
const READS: [&str; 13] = [
    "GetService",
    "ListServices",
    "ListServiceStatuses",
    "GetTask",
    "ListTasks",
    "GetNetwork",
    "ListNetworks",
    "GetSecret",
    "ListSecrets",
    "GetConfig",
    "ListConfigs",
    "GetCluster",
    "ListClusters",
];
/// The root certificates are the same on every manager.
const ROOT_CERTIFICATE: &str = "/docker.swarmkit.v1.CA/GetRootCACertificate";
const LIST_USERS: &str = "/swarm.users.v1.Records/ListUsers";
/// Without a leader, any manager can still confirm to an existing member that it is one.
const JOIN: &str = "/docker.swarmkit.v1.RaftMembership/Join";
/// Calls with a streaming request, which cannot be retried.
const REQUEST_STREAMS: [&str; 4] = [
    "/docker.swarmkit.v1.LogBroker/PublishLogs",
    "/swarm.images.v1.Images/Follow",
    "/swarm.tunnels.v1.Tunnels/Open",
    "/swarm.tunnels.v1.Tunnels/Accept",
];
const LINKS: &str = "swarm.v1.Links";
/// The services whose calls all have one response, not a stream.
const UNARY_SERVICES: &[&str] = &[
    LEASES,
    REPOSITORY,
    COPIES,
    "swarm.proxy.v1.Admin",
    "swarm.reports.v1.Observer",
    "swarm.alerts.v1.Alerts",
    LINKS,
    RELEASES,
    "swarm.users.v1.Users",
    "docker.swarmkit.v1.Control",
    "docker.swarmkit.v1.CA",
    "docker.swarmkit.v1.NodeCA",
    "docker.swarmkit.v1.ResourceAllocator",
    "docker.swarmkit.v1.RaftMembership",
];
/// How long a single response may take after its leader has lost leadership. The call may have been carried out, and
/// may itself be the cause, as the leader's demotion is.
const RESPONSE_REST_MAX: Duration = Duration::from_secs(2);
/// Marks a forwarded call. Forwarding it again could cause a loop.
const REDIRECT: &str = "redirect";
/// How a manager that is not the leader begins to refuse a forwarded call, in SwarmKit's words.
const SECOND_REDIRECT: &str = "more than one redirect to leader";
/// The maximum number of leaders that one call is retried with.
const RETRIES_MAX: usize = 3;
/// A request is buffered for retries. This is also the maximum that a manager accepts.
const REQUEST_BYTES_MAX: usize = 64 << 20;

/// The middleware. Serves a request here if possible, otherwise forwards it.
pub(crate) async fn forward_to_leader(
    State(leaders): State<Arc<Leaders>>,
    request: Request,
    next: Next,
) -> Response {
    if !is_change(request.uri().path()) {
        return route(&leaders, request, next).await;
    }
    let (parts, body) = request.into_parts();
    let buffered = match buffer(body).await {
        Ok(buffered) => buffered,
        Err(status) => return refuse(status),
    };
    let mut retries = 0;
    loop {
        let request = Request::from_parts(parts.clone(), Body::from(buffered.clone()));
        let answer = route(&leaders, request, next.clone()).await;
        if answer.extensions().get::<Deposed>().is_none() || retries == RETRIES_MAX {
            return answer;
        }
        // Only one manager may repeat a call, which is the one that the client has called.
        if parts.headers.contains_key(REDIRECT) {
            return refuse_redirect();
        }
        retries += 1;
        // The store learns of a lost leadership a moment before the status shows it, and this waits for the status.
        leaders.is_confirmed_leader().await;
    }
}

async fn route(leaders: &Leaders, mut request: Request, next: Next) -> Response {
    if routine::prepare(leaders, &mut request).await {
        return next.run(request).await;
    }
    let path = request.uri().path();
    let needs_majority = is_query(path) && !request.headers().contains_key(routine::CONFIRMED);
    if path == LIST_USERS {
        // The list must show a change that was just made. Without a leader, the last state has to do.
        leaders.caught_up().await;
    }
    if !is_for_leader(path)
        || (leaders.is_leading() && (!needs_majority || leaders.is_confirmed_leader().await))
        || (path == ROOT_CERTIFICATE && leaders.knows_cluster())
    {
        return serve(leaders, request, next).await;
    }
    let wait = leaders.wait_from_now(outlasts_elections(path));
    if is_read(path) && leaders.caught_up().await {
        return next.run(request).await;
    }
    let is_join = path == JOIN;
    match leaders.find(wait, None).await {
        Ok(Leader::Own) => serve(leaders, request, next).await,
        Ok(Leader::Other(_)) if request.headers().contains_key(REDIRECT) => refuse_redirect(),
        Ok(Leader::Other(other)) => call_leader(leaders, other, request, next).await,
        Err(status) if is_join => {
            let answer = next.run(request).await;
            let is_refused = Status::from_header_map(answer.headers()).is_some();
            if is_refused { refuse(status) } else { answer }
        }
        Err(status) => refuse(status),
    }
}

fn is_for_leader(path: &str) -> bool {
    LEADER_SERVICES.contains(&service(path))
}

fn service(path: &str) -> &str {
    path.split('/').nth(1).unwrap_or_default()
}

/// How long a response that has begun may go on after its leader has lost leadership.
fn grace_period(path: &str) -> Duration {
    if is_unary(path) { RESPONSE_REST_MAX } else { Duration::ZERO }
}

fn is_unary(path: &str) -> bool {
    UNARY_SERVICES.contains(&service(path))
}

/// Whether the call waits for the end of a slow election. The callers of streams try another manager instead, and the
/// election may need the vote of a manager that joins.
fn outlasts_elections(path: &str) -> bool {
    is_unary(path) && path != JOIN
}

fn is_read(path: &str) -> bool {
    control_method(path).is_some_and(|method| READS.contains(&method))
}

/// Whether the call only reads the cluster's state.
fn is_query(path: &str) -> bool {
    control_method(path)
        .or_else(|| release_method(path))
        .is_some_and(|method| method.starts_with("Get") || method.starts_with("List"))
        || service(path) == "swarm.reports.v1.Observer"
        || (service(path) == REPOSITORY && path.contains("/Get"))
        || (service(path) == COPIES && path.ends_with("/List"))
}

/// Whether the call is a client's change of the cluster's state. Such a call changes nothing if it is refused.
fn is_change(path: &str) -> bool {
    (control_method(path).or_else(|| release_method(path)).is_some() && !is_query(path))
        || (service(path) == REPOSITORY && !is_query(path))
        || ["swarm.users.v1.Users", "swarm.alerts.v1.Alerts", "swarm.proxy.v1.Admin", LINKS]
            .contains(&service(path))
}

fn control_method(path: &str) -> Option<&str> {
    path.strip_prefix("/docker.swarmkit.v1.Control/")
}

fn release_method(path: &str) -> Option<&str> {
    path.strip_prefix('/')?.strip_prefix(RELEASES)?.strip_prefix('/')
}

fn refuse(status: Status) -> Response {
    status.into_http::<Body>().into_response()
}

fn refuse_redirect() -> Response {
    refuse(Status::resource_exhausted(format!("{SECOND_REDIRECT}: this manager follows")))
}

/// Reads a whole request, so that it can be repeated.
async fn buffer(body: Body) -> Result<Bytes, Status> {
    match Limited::new(body, REQUEST_BYTES_MAX).collect().await {
        Ok(collected) => Ok(collected.to_bytes()),
        Err(_) => Err(Status::resource_exhausted("the request is too large")),
    }
}

/// Sends the call to the leader, and retries with the next leader where that is safe.
async fn call_leader(leaders: &Leaders, first: Other, request: Request, next: Next) -> Response {
    let (mut parts, body) = request.into_parts();
    let original_headers = parts.headers.clone();
    add_caller(leaders, &mut parts);
    if REQUEST_STREAMS.contains(&parts.uri.path()) {
        return call(leaders, &first, &parts, tonic::body::Body::new(body))
            .await
            .unwrap_or_else(|failure| refuse(failure.status));
    }
    let buffered = match buffer(body).await {
        Ok(buffered) => buffered,
        Err(status) => return refuse(status),
    };
    let mut other = first;
    let mut retries = 0;
    loop {
        let body = tonic::body::Body::new(Full::new(buffered.clone()));
        let failure = match call(leaders, &other, &parts, body).await {
            Ok(answer) => return answer,
            Err(failure) => failure,
        };
        debug!(manager.addr = other.addr, status = %failure.status, "failed to reach the leader");
        if retries == RETRIES_MAX {
            return refuse(failure.status);
        }
        retries += 1;
        match leader_for_retry(leaders, &other, parts.uri.path(), failure).await {
            Ok(Leader::Own) => {
                // The caller is connected to this manager directly, so the call is no longer a forwarded one.
                parts.headers = original_headers;
                return serve(leaders, Request::from_parts(parts, Body::from(buffered)), next)
                    .await;
            }
            Ok(Leader::Other(next_leader)) => other = next_leader,
            Err(status) => return refuse(status),
        }
    }
}

/// The leader with which a call that has failed with `lost` is retried.
///
/// # Errors
/// The error for the caller, if there is no new leader or the call may have been carried out.
async fn leader_for_retry(
    leaders: &Leaders,
    lost: &Other,
    path: &str,
    failure: Failure,
) -> Result<Leader, Status> {
    let wait = leaders.wait_from_now(outlasts_elections(path));
    if failure.is_unsent {
        return leaders.find(wait, Some(lost.raft_id)).await;
    }
    if outlasts_elections(path)
        && let Ok(next) = leaders.find(wait, Some(lost.raft_id)).await
        && (is_query(path) || leaders.has_changed_nothing(lost).await)
    {
        return Ok(next);
    }
    Err(failure.status)
}

/// Adds the identity of the caller. Replaces any such headers from the caller itself.
fn add_caller(leaders: &Leaders, parts: &mut Parts) {
    let peer = parts.extensions.get::<PeerIdentity>().cloned().unwrap_or_default();
    let mut metadata = MetadataMap::from_headers(std::mem::take(&mut parts.headers));
    ForwardedCaller::for_peer(&peer).write(&mut metadata);
    parts.headers = metadata.into_headers();
    if let Ok(own) = leaders.own_addr.parse() {
        parts.headers.insert(REDIRECT, own);
    }
}

/// A failed call.
struct Failure {
    status: Status,
    /// Whether the call certainly did not reach a leader.
    is_unsent: bool,
}

async fn call(
    leaders: &Leaders,
    other: &Other,
    parts: &Parts,
    body: tonic::body::Body,
) -> Result<Response, Failure> {
    let mut request = http::Request::new(body);
    *request.method_mut() = parts.method.clone();
    *request.uri_mut() = parts.uri.clone();
    *request.version_mut() = http::Version::HTTP_2;
    *request.headers_mut() = parts.headers.clone();
    let channel: Channel =
        leaders.channel(other).map_err(|status| Failure { status, is_unsent: true })?;
    let calling = channel.oneshot(request);
    let answer = tokio::select! {
        biased;
        answer = calling => Ok(answer),
        status = give_up(leaders, other, parts.uri.path()) => Err(status),
    };
    match answer {
        Ok(Ok(answer)) => {
            let refusal = Status::from_header_map(answer.headers());
            if let Some(status) = refusal.filter(|it| it.message().starts_with(SECOND_REDIRECT)) {
                return Err(Failure { status, is_unsent: true });
            }
            let lost_leadership = leaders.lost_leadership(other.raft_id);
            let grace = leaders.limit(grace_period(parts.uri.path()));
            Ok(answer.map(|body| Body::new(Answer::new(body, lost_leadership, grace))))
        }
        Ok(Err(error)) => {
            leaders.disconnect(&other.addr);
            let is_unsent = leader::is_unsent(&error);
            Err(Failure { status: leader::disconnected(&other.addr, &error), is_unsent })
        }
        Err(status) => {
            leaders.disconnect(&other.addr);
            Err(Failure { status, is_unsent: false })
        }
    }
}

/// Completes when a call should no longer wait for the answer of a leader that has lost leadership.
async fn give_up(leaders: &Leaders, former: &Other, path: &str) -> Status {
    let status = leaders.error_after_leader_loss(former.raft_id, outlasts_elections(path)).await;
    // The call can't be repeated, and only the former leader knows its outcome. One that has handed over will tell it.
    if is_change(path)
        && leaders.has_successor(former)
        && !leaders.has_changed_nothing(former).await
        && !leaders.is_cut_off(former).await
    {
        tokio::time::sleep(leaders.limit(RESPONSE_REST_MAX)).await;
    }
    status
}

#[cfg(test)]
mod tests {
    use super::{is_for_leader, is_query, is_read};

    #[test]
    fn recognizes_calls_for_the_leader() {
        for (path, expect) in [
            ("/docker.swarmkit.v1.Control/ListNodes", true),
            ("/docker.swarmkit.v1.RaftMembership/Join", true),
            ("/swarm.v1.Endpoints/Follow", true),
            ("/docker.swarmkit.v1.Raft/ProcessRaftMessage", false),
            ("/docker.swarmkit.v1.Health/Check", false),
            ("/", false),
        ] {
            assert_eq!(is_for_leader(path), expect, "{path}");
        }
    }

    #[test]
    fn recognizes_reads_that_any_manager_can_answer() {
        for (path, by_any, by_leader) in [
            ("/docker.swarmkit.v1.Control/ListTasks", true, true),
            ("/docker.swarmkit.v1.Control/ListNodes", false, true),
            ("/docker.swarmkit.v1.Control/CreateService", false, false),
            ("/docker.swarmkit.v1.Dispatcher/ListTasks", false, false),
        ] {
            assert_eq!((is_read(path), is_query(path)), (by_any, by_leader), "{path}");
        }
    }
}
