//! BuildKit's gRPC API, on a connection that `POST /grpc` has taken over.
//!
//! `Control.Solve` starts a job. The plugin then drives that job through `LLBBridge`: it asks for the build of a
//! Dockerfile and returns the result, which `Control.Solve` exports.

mod bridge;
mod caches;
mod content;
mod definition;
mod error;
mod fetched;
mod history;
mod job;
pub(crate) mod options;
mod trace;
mod worker;

use std::sync::Arc;

use bollard_buildkit_proto::moby::buildkit::v1::{BytesMessage, StatusRequest};
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use http::header::CONTENT_TYPE;
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use prost::Message;
use swarm_api::BuildConnection;
use tokio_util::io::ReaderStream;
use tonic::codec::{Codec as _, EncodeBody};
use tonic::{Status, Streaming};
use tonic_prost::ProstCodec;

use crate::{PING_INTERVAL, PING_TIMEOUT, Shared, session};
use error::refusal;
pub(crate) use history::History;
pub(crate) use job::Job;

/// Names the job in calls of the bridge.
const JOB_HEADER: &str = "buildkit-controlapi-buildid";
/// The buffer for what the daemon sends to a session inside a call.
const SESSION_BUFFER_BYTES: usize = 64 << 10;

/// The messages that answer a call.
pub(crate) type Answers<T> = BoxStream<'static, Result<T, Status>>;
type Request = http::Request<Incoming>;
type Response = http::Response<tonic::body::Body>;

/// Serves a connection. When it ends, hyper drops its calls, which cancels their builds.
pub(crate) async fn serve(shared: Arc<Shared>, connection: BuildConnection) {
    let service = hyper::service::service_fn(move |request| {
        let shared = shared.clone();
        async move { Ok::<_, !>(route(&shared, request).await) }
    });
    let served = http2::Builder::new(TokioExecutor::new())
        .timer(TokioTimer::new())
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT)
        // Each target of a bake holds three calls, and waits for others.
        .max_concurrent_streams(None)
        .serve_connection(TokioIo::new(connection), service);
    if let Err(error) = served.await {
        tracing::debug!(%error, "a connection of a build client ended early");
    }
}

async fn route(shared: &Arc<Shared>, request: Request) -> Response {
    let path = request.uri().path().to_owned();
    let job = request.headers().get(JOB_HEADER).and_then(|id| id.to_str().ok());
    let job = &job.unwrap_or_default().to_owned();
    match path.trim_prefix("/moby.buildkit.v1.") {
        "Control/Solve" => unary(request, |it| job::solve(shared, it)).await,
        "Control/Status" => {
            let status = |it: StatusRequest| async move {
                if shared.history.has_ended(&it.r#ref) && !shared.statuses.has(&it.r#ref) {
                    return Err(refusal(crate::unsupported("showing the log of an earlier build")));
                }
                shared.statuses.take(&it.r#ref).await.map_err(refusal)
            };
            streamed(request, status).await
        }
        "Control/Session" => carry_session(shared, request).await,
        "Control/ListWorkers" => unary(request, |()| async { Ok(worker::list(shared)) }).await,
        "Control/Info" => unary(request, |()| async { Ok(worker::info()) }).await,
        "Control/DiskUsage" => unary(request, |it| worker::usage(shared, it)).await,
        "Control/Prune" => streamed(request, |it| worker::prune(shared, it)).await,
        "Control/ListenBuildHistory" => {
            streamed(request, |it| async { Ok(shared.history.listen(it)) }).await
        }
        "Control/UpdateBuildHistory" => {
            unary(request, |it| async { shared.history.update(it) }).await
        }
        "/containerd.services.content.v1.Content/Info" => {
            unary(request, |it| async { content::info(&shared.history, it) }).await
        }
        "/containerd.services.content.v1.Content/Read" => {
            streamed(request, |it| async { content::read(&shared.history, it) }).await
        }
        "frontend.LLBBridge/Ping" => unary(request, |()| bridge::ping(shared, job)).await,
        "frontend.LLBBridge/Solve" => unary(request, |it| bridge::solve(shared, job, it)).await,
        "frontend.LLBBridge/Return" => unary(request, |it| bridge::finish(shared, job, it)).await,
        "frontend.LLBBridge/StatFile" => unary(request, |it| bridge::stat(shared, job, it)).await,
        "frontend.LLBBridge/ReadFile" => unary(request, |it| bridge::read(shared, job, it)).await,
        // Results are complete when they are handed out, and the clients' traces are not kept.
        "frontend.LLBBridge/Evaluate"
        | "/opentelemetry.proto.collector.trace.v1.TraceService/Export" => {
            unary(request, |()| async { Ok(()) }).await
        }
        _ => Status::unimplemented(crate::unsupported(&path).to_string()).into_http(),
    }
}

/// On the wire, a single answer is a stream of one.
async fn unary<Q, A, F>(request: Request, handle: impl FnOnce(Q) -> F) -> Response
where
    Q: Message + Default + 'static,
    A: Message + 'static,
    F: Future<Output = Result<A, Status>>,
{
    streamed(request, |question| async { Ok(listed([handle(question).await?])) }).await
}

async fn streamed<Q, A, F>(request: Request, handle: impl FnOnce(Q) -> F) -> Response
where
    Q: Message + Default + 'static,
    A: Message + 'static,
    F: Future<Output = Result<Answers<A>, Status>>,
{
    exchange(request, |mut questions| async move {
        let question = questions.message().await?;
        handle(question.ok_or_else(|| Status::invalid_argument("the call has no message"))?).await
    })
    .await
}

async fn exchange<Q, A, F>(request: Request, handle: impl FnOnce(Streaming<Q>) -> F) -> Response
where
    Q: Message + Default + 'static,
    A: Message + 'static,
    F: Future<Output = Result<Answers<A>, Status>>,
{
    let mut codec = ProstCodec::<A, Q>::default();
    let questions = Streaming::new_request(codec.decoder(), request.into_body(), None, None);
    match handle(questions).await {
        Err(status) => status.into_http(),
        Ok(answers) => {
            let body = EncodeBody::new_server(codec.encoder(), answers, None, <_>::default(), None);
            let mut response = Response::new(tonic::body::Body::new(body));
            response.headers_mut().insert(CONTENT_TYPE, tonic::metadata::GRPC_CONTENT_TYPE);
            response
        }
    }
}

fn listed<A: 'static>(
    answers: impl IntoIterator<Item = A, IntoIter: Send + 'static>,
) -> Answers<A> {
    stream::iter(answers).map(Ok).boxed()
}

/// A session inside a call, from clients that don't use `POST /session`.
async fn carry_session(shared: &Arc<Shared>, request: Request) -> Response {
    let headers = request.headers().clone();
    exchange(request, |incoming: Streaming<BytesMessage>| async move {
        session::id(&headers).map_err(refusal)?;
        let (outgoing, writer) = tokio::io::duplex(SESSION_BUFFER_BYTES);
        let connection = tokio::io::join(session::reader(incoming), writer);
        tokio::spawn(session::serve(shared.clone(), headers, connection));
        Ok(ReaderStream::new(outgoing).map_ok(session::wrapped).map_err(Status::from).boxed())
    })
    .await
}
