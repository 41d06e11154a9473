//! One HTTP request to a container's loopback address, from inside its network namespace.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use http::Request;
use http::header::{CONNECTION, HOST, USER_AGENT};
use swarm_engine::Engine;

use crate::container::loopback::{connect, pid};

/// The size limit of a response's headers, which a container chooses. The body is never read.
const HEAD_BYTES_MAX: usize = 64 << 10;

/// Why a request did not succeed.
#[derive(Debug, thiserror::Error)]
pub(super) enum HttpProbeError {
    #[error("the container is not running")]
    NotRunning,
    #[error("status {status} from port {port}")]
    Status { port: u16, status: u16 },
    #[error("{cause} from port {port}")]
    Request { port: u16, cause: io::Error },
    #[error("no answer within {} from port {port}", swarm_base::shown(*timeout))]
    TimedOut { port: u16, timeout: Duration },
}

/// Succeeds on a status from 200 to 399. Redirects are not followed.
pub(super) async fn probe(
    engine: &Engine,
    container: &str,
    port: u16,
    path: &str,
    timeout: Duration,
) -> Result<(), HttpProbeError> {
    pid(engine, container).ok_or(HttpProbeError::NotRunning)?;
    match tokio::time::timeout(timeout, get(engine, container, port, path)).await {
        Ok(Ok(200..400)) => Ok(()),
        Ok(Ok(status)) => Err(HttpProbeError::Status { port, status }),
        Ok(Err(cause)) => Err(HttpProbeError::Request { port, cause }),
        Err(_) => Err(HttpProbeError::TimedOut { port, timeout }),
    }
}

async fn get(engine: &Engine, container: &str, port: u16, path: &str) -> io::Result<u16> {
    let stream = match connect(engine, container, (Ipv4Addr::LOCALHOST, port).into()).await {
        Ok(stream) => stream,
        Err(error) => connect(engine, container, (Ipv6Addr::LOCALHOST, port).into())
            .await
            .or(Err(error.kind()))?,
    };
    let request = Request::get(path)
        .header(HOST, format!("localhost:{port}"))
        .header(USER_AGENT, "swarm-readiness")
        .header(CONNECTION, "close")
        .body(Default::default())
        .map_err(io::Error::other)?;
    let head = swarm_http_client::fetch_head(stream, request, HEAD_BYTES_MAX).await;
    Ok(head.map_err(io::Error::other)?.status.as_u16())
}
