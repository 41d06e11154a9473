//! Checks through the Health service whether another manager is serving.

use std::future::ready;
use std::io::ErrorKind;
use std::time::{Duration, Instant};

use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use swarm_ca::TlsMaterials;
use swarm_proto::Channel;
use swarm_proto::v1::HealthCheckRequest;
use swarm_proto::v1::health_check_response::ServingStatus;
use swarm_proto::v1::health_client::HealthClient;
use swarm_transport::{Answering, Credentials};
use tokio::net::TcpStream;
use tokio::time::{sleep, sleep_until, timeout};
use tonic::Status;

/// The start of SwarmKit's error for a new member that does not answer.
pub(super) const UNREACHED: &str =
    "could not connect to prospective new cluster member using its advertised address";

/// A check on a new connection takes three round trips. The others allow for a lost packet.
const CHECK_ROUND_TRIPS: u32 = 6;
/// How long a machine of a local swarm may take to accept or refuse a connection.
pub(super) const CONNECT_MAX: Duration = Duration::from_millis(150);
/// TCP repeats a lost packet of its handshake only after a second, so a probe makes several connections.
const CONNECT_ATTEMPTS: u32 = 3;
/// How precisely the time for TCP's handshake is measured.
const ACCEPT_POLL: Duration = Duration::from_millis(10);

/// Whether the manager at `addr` answers within `limit`. A manager that turns out to be distant gets more time, since the
/// caller may not have measured the link yet.
pub(crate) async fn answers(materials: &TlsMaterials, addr: &str, limit: Duration) -> bool {
    let credentials = Credentials::Member(materials.clone());
    let Ok((channel, answering)) = swarm_transport::connect_raft(addr, credentials) else {
        return false;
    };
    ask(channel, expiry(&answering, limit)).await.is_ok()
}

/// Whether the machine at `addr` neither accepts nor refuses a connection within `limit`. Its kernel does one or the other
/// even while its daemon is busy or stopping.
pub(super) async fn is_cut_off(addr: &str, limit: Duration) -> bool {
    let is_answered = |_| async move {
        let connected = TcpStream::connect(addr).await;
        connected.err().is_none_or(|error| error.kind() == ErrorKind::ConnectionRefused)
    };
    !any_succeeds(is_answered, limit).await
}

/// Begins the attempts an eighth of `limit` apart, so that one burst of loss does not hit them all.
async fn any_succeeds<F: Future<Output = bool>>(
    attempt: impl Fn(u32) -> F,
    limit: Duration,
) -> bool {
    let delayed = |number| {
        let attempt = attempt(number);
        sleep(limit / 8 * number).then(|()| attempt)
    };
    let attempts: FuturesUnordered<_> = (0..CONNECT_ATTEMPTS).map(delayed).collect();
    timeout(limit, attempts.any(ready)).await == Ok(true)
}

/// Completes after `limit`, or after several times as long as the other machine took to accept the connection.
async fn expiry(answering: &Answering, limit: Duration) {
    let began = Instant::now();
    while !answering.has_accepted() {
        if began.elapsed() >= limit {
            return;
        }
        sleep(ACCEPT_POLL).await;
    }
    sleep_until((began + limit.max(began.elapsed() * CHECK_ROUND_TRIPS)).into()).await;
}

/// Checks whether the Raft service at `addr` is serving, and is that of the node `node_id` if one is given.
///
/// # Errors
/// The problem, in SwarmKit's words.
pub(crate) async fn check(
    materials: &TlsMaterials,
    addr: &str,
    node_id: Option<&str>,
    limit: Duration,
) -> Result<(), Status> {
    let credentials = super::member_to(materials.clone(), node_id.map(str::to_owned));
    let channel = swarm_transport::connect(addr, credentials)
        .map_err(|error| Status::invalid_argument(error.to_string()))?;
    ask(channel, sleep(limit)).await
}

async fn ask(channel: Channel, expiry: impl Future<Output = ()>) -> Result<(), Status> {
    let mut client = HealthClient::new(channel);
    let request = HealthCheckRequest { service: "Raft".to_owned() };
    let answer = tokio::select! {
        biased;
        answer = client.check(request) => answer,
        () = expiry => Err(Status::deadline_exceeded("no answer in time")),
    };
    let answer = answer.map_err(|status| {
        Status::new(status.code(), format!("{UNREACHED}: {}", swarm_ca::rpc_error_text(&status)))
    })?;
    match answer.into_inner().status() {
        ServingStatus::Serving => Ok(()),
        other => Err(Status::unavailable(format!(
            "health check returned status {}",
            other.as_str_name()
        ))),
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpSocket;

    use super::*;

    #[tokio::test]
    async fn only_a_machine_that_drops_connections_is_cut_off() {
        const AMPLE: Duration = Duration::from_secs(30);
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let addr = socket.local_addr().unwrap().to_string();
        assert!(!is_cut_off(&addr, AMPLE).await, "the daemon has stopped");

        let _listener = socket.listen(0).unwrap();
        assert!(!is_cut_off(&addr, AMPLE).await, "the daemon is too busy to accept");
        // That connection has filled the queue, so the kernel drops the next one's packets.
        assert!(is_cut_off(&addr, CONNECT_MAX).await);
    }

    #[tokio::test]
    async fn one_lost_packet_does_not_fail_a_probe() {
        let first_is_lost = |number| async move { number > 0 || std::future::pending().await };
        assert!(any_succeeds(first_is_lost, CONNECT_MAX).await);
        assert!(!any_succeeds(|_| ready(false), CONNECT_MAX).await);
    }
}
