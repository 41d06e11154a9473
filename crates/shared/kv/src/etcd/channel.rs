//! Connections to etcd.

use std::io;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use swarm_http_client::{Stream, dial, within};
use tonic::transport::{Channel, Endpoint, Uri};

use super::super::CONNECT_TIMEOUT;
use super::super::tls::Tls;

/// The keepalive interval of an idle connection with a watch on it. etcd closes connections that are pinged as often as
/// every five seconds.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(6);
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(3);
/// A slow host needs seconds for the TLS handshake. If a request gives up sooner, the next one continues the handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// A channel to `host:port`, which connects on first use.
pub(super) fn to(addr: &str, tls: Option<Tls>) -> Channel {
    let endpoint = Endpoint::from_static("http://etcd")
        .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(KEEPALIVE_TIMEOUT);
    let addr = addr.to_owned();
    endpoint.connect_with_connector_lazy(tower::service_fn(move |_: Uri| {
        let addr = addr.clone();
        let tls = tls.clone();
        async move { connect(&addr, tls).await.map(TokioIo::new) }
    }))
}

async fn connect(addr: &str, tls: Option<Tls>) -> io::Result<Box<dyn Stream>> {
    let stream = within(CONNECT_TIMEOUT, dial(addr)).await?;
    Ok(match tls {
        Some(tls) => Box::new(within(HANDSHAKE_TIMEOUT, tls.wrap(addr, stream)).await?),
        None => Box::new(stream),
    })
}
