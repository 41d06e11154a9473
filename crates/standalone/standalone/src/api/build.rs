//! Builds an image on one engine, which the build's arguments may select.
//!
//! `--build-arg constraint:region==us` works like an environment variable of a container, and isn't passed on.

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use futures::StreamExt as _;
use http::{Request, StatusCode, header};
use hyper_util::rt::TokioIo;
use serde_json::{Map, Value};
use tokio::io::AsyncWriteExt as _;

use super::Manager;
use super::build_nodes::{Place, START_TIMEOUT};
use super::containers::note_failure;
use super::forward::forward;
use super::progress::{error_of, messages, stream};
use super::query::{Query, with_value};
use super::reply::{Failure, Reply};
use crate::container_config::Wishes;
use crate::engine::read_images;
use crate::scheduler::Request as Placement;

/// The version that means BuildKit, whose messages are passed on unchanged.
const BUILDKIT: &str = "2";
/// Names the session that a connection belongs to.
const SESSION_HEADER: &str = "X-Docker-Expose-Session-Uuid";

pub(super) async fn build(manager: &Manager, query: &Query, mut request: Request<Body>) -> Reply {
    let version = query.text("version");
    if !["", "1", BUILDKIT].contains(&version) {
        return Err(Failure::internal(format!("invalid version {version}")));
    }
    let (wishes, arguments) = steering(query.text("buildargs"))?;
    let placement = Placement {
        wishes,
        memory: query.number("memory"),
        cpus: query.number("cpushares"),
        ..Placement::default()
    };
    // This request uploads the archive with the context of another build request.
    let uploaded_to = query.text("buildid").strip_prefix("upload-request:");
    let place = match uploaded_to {
        Some(id) => waited_for(manager, id).await?,
        None => {
            let candidates = manager.cluster.candidates(&placement).unwrap_or_default();
            let of_session = manager.builds.of_session(query.text("session"), &candidates);
            of_session.map_or_else(|| manager.cluster.choose(&placement), Ok)
        }
    };
    for id in [query.text("buildid"), query.text("session")] {
        if uploaded_to.is_none() && !id.is_empty() {
            manager.builds.note(id, &place);
        }
    }
    let engine = place?;
    if let Some(arguments) = arguments {
        let raw = request.uri().query().unwrap_or_default();
        let uri = with_value(raw, "buildargs", &Value::Object(arguments).to_string());
        let uri = format!("{}?{uri}", request.uri().path());
        *request.uri_mut() = uri.parse().map_err(|_| Failure::bad_request("invalid parameters"))?;
    }
    let response = forward(&engine, request, "/build").await?;
    if !response.status().is_success() || version == BUILDKIT {
        return Ok(response);
    }
    // With `--quiet`, the client wants only the image's identifier.
    let node = (!query.flag("q")).then(|| engine.name());
    let (teller, reply) = stream();
    tokio::spawn(async move {
        let mut told = messages(&engine, response);
        loop {
            // An engine cancels a build when its client disconnects.
            let message = tokio::select! {
                () = teller.gone() => return,
                message = told.next() => message,
            };
            let Some(message) = message else { break };
            let mut message = match message {
                Ok(message) => message,
                Err(error) => return teller.fail(&error.to_string()).await,
            };
            let is_end = error_of(&message).is_some();
            if is_end || message.get("aux").is_some() {
                note_failure(&engine, read_images(&engine).await);
            }
            // A line's end may arrive as a message of its own.
            let is_blank = message["stream"].as_str().is_some_and(|text| text.trim().is_empty());
            if let (Some(node), false) = (&node, is_end || is_blank) {
                message["id"] = node.as_str().into();
            }
            if teller.say(message).await.is_err() {
                return;
            }
        }
        note_failure(&engine, read_images(&engine).await);
    });
    reply
}

/// Cancels a build on its engine.
pub(super) async fn cancel(manager: &Manager, query: &Query, request: Request<Body>) -> Reply {
    let id = query.text("id");
    if id.is_empty() {
        return Err(Failure::bad_request("build ID not provided"));
    }
    let engine = waited_for(manager, id).await??;
    forward(&engine, request, "/build/cancel").await
}

/// Connects the buildx plugin to an engine.
pub(super) async fn grpc(manager: &Manager, request: Request<Body>) -> Reply {
    let engine = manager.builds.for_plugin(&manager.cluster.candidates(&Placement::default())?);
    let engine = engine.ok_or_else(|| Failure::internal("no engine can build"))?;
    forward(&engine, request, "/grpc").await
}

/// Connects a client's session to the engine that runs its build.
pub(super) async fn session(manager: &Manager, request: Request<Body>) -> Reply {
    let id = request.headers().get(SESSION_HEADER).and_then(|id| id.to_str().ok());
    let Some(id) = id.filter(|id| !id.is_empty()).map(str::to_owned) else {
        return Err(Failure::bad_request("no session ID provided"));
    };
    match manager.builds.for_session(&id).await.ok_or_else(not_started)? {
        Ok(engine) => forward(&engine, request, "/session").await,
        Err(_) => Ok(ended_session(request)),
    }
}

/// Accepts a session and ends it at once. If the session were refused, the client would report that instead of why its
/// build was refused.
fn ended_session(mut request: Request<Body>) -> Response<Body> {
    let taken_over = hyper::upgrade::on(&mut request);
    tokio::spawn(async move {
        let Ok(client) = taken_over.await else { return };
        let mut client = TokioIo::new(client);
        // Read what the client has already sent, or it would see a broken connection.
        if client.shutdown().await.is_ok() {
            let _ = tokio::io::copy(&mut client, &mut tokio::io::sink()).await;
        }
    });
    let headers = [(header::CONNECTION, "Upgrade"), (header::UPGRADE, "h2c")];
    (StatusCode::SWITCHING_PROTOCOLS, headers).into_response()
}

async fn waited_for(manager: &Manager, id: &str) -> Result<Place, Failure> {
    manager.builds.find(id, START_TIMEOUT).await.ok_or_else(not_started)
}

fn not_started() -> Failure {
    Failure::internal("timeout waiting for build to start")
}

/// Splits a build's arguments into those for Swarm and the rest; no rest if there are no arguments at all.
fn steering(text: &str) -> Result<(Wishes, Option<Map<String, Value>>), Failure> {
    if text.is_empty() {
        return Ok((Wishes::default(), None));
    }
    let invalid = |error: serde_json::Error| {
        Failure::bad_request(format!("buildargs must be a JSON object of texts: {error}"))
    };
    let arguments: Option<Map<String, Value>> = serde_json::from_str(text).map_err(invalid)?;
    let mut wishes = Wishes::default();
    let mut left = Map::new();
    for (name, value) in arguments.unwrap_or_default() {
        // The command line splits at the first `=`: into `constraint:node` and `=node-1`.
        let written = format!("{name}={}", value.as_str().unwrap_or_default());
        if !wishes.add(&written) {
            left.insert(name, value);
        }
    }
    Ok((wishes, Some(left)))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::sync::Notify;

    use super::*;
    use crate::hostile::{Answer, SOON, engine, honest, manager, wait_for_rows};

    #[test]
    fn arguments_that_steer_are_taken_out() {
        let text = r#"{"constraint:node":"=node-1","affinity:container!":"db","A":"1","B":null}"#;
        let (wishes, left) = steering(text).expect("fine");
        assert_eq!(wishes.constraints, ["node==node-1"]);
        assert_eq!(wishes.affinities, ["container!=db"]);
        assert_eq!(Value::from(left), serde_json::json!({"A": "1", "B": null}));
        assert!(steering("[]").is_err());
        assert_eq!(steering("").expect("fine").1, None);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_build_ends_when_its_client_goes() {
        let gone = Arc::new(Notify::new());
        let told = gone.clone();
        let (addr, _) = engine(move |path| {
            if path.starts_with("/build") {
                Answer::UntilGone(told.clone())
            } else {
                honest("n", path)
            }
        })
        .await;
        let manager = manager(&[&addr]);
        wait_for_rows(&manager, "Status", |rows| rows == ["Healthy"]).await;
        let request = Request::post("/build").body(Body::empty()).expect("a request");
        let answer = manager.serve(request).await;
        assert_eq!(answer.status(), StatusCode::OK);
        drop(answer);
        tokio::time::timeout(SOON, gone.notified()).await.expect("the engine hears of it");
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn the_session_of_a_refused_build_is_not_refused() {
        let (addr, _) = engine(|path| honest("n", path)).await;
        let manager = manager(&[&addr]);
        wait_for_rows(&manager, "Status", |rows| rows == ["Healthy"]).await;
        let post = async |path: &str| {
            let request = Request::post(path).header(SESSION_HEADER, "s").body(Body::empty());
            let answer = tokio::time::timeout(SOON, manager.serve(request.expect("a request")));
            answer.await.expect("an answer in time").status()
        };
        let arguments = "%7B%22constraint:node%22:%22=other%22%7D";
        let build = format!("/build?version=2&session=s&buildid=b&buildargs={arguments}");
        assert_eq!(post(&build).await, StatusCode::INTERNAL_SERVER_ERROR);
        assert_eq!(post("/session").await, StatusCode::SWITCHING_PROTOCOLS);
    }
}
