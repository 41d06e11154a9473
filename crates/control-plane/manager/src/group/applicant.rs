//! The address of a manager that asks to join: which ones it may have, and at which of them it answers.
//!
//! SwarmKit checks only the address that the manager has sent. Behind a NAT that is a private one, so if the manager has
//! chosen it itself, the leader also tries the address from which the request comes.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesOrdered;
use swarm_base::is_public;
use swarm_ca::{PeerIdentity, TlsMaterials};
use swarm_proto::v1::JoinRequest;
use swarm_transport::ForwardedCaller;
use tonic::{Request, Status};

use super::headers::DETECTED_HEADER;
use super::health;

/// How long a new member may take to answer at its advertised address, including a slow TLS handshake. The connection
/// to a wrong address fails much sooner.
const HEALTH_MAX: Duration = Duration::from_secs(12);

/// What a request to join says of its sender's address.
pub(super) struct Applicant {
    /// The address that it has sent.
    pub(super) addr: String,
    pub(super) is_detected: bool,
    /// Whether the request came through another manager.
    pub(super) is_forwarded: bool,
    caller: Option<IpAddr>,
}

impl Applicant {
    pub(super) fn of(request: &Request<JoinRequest>) -> Result<Self, Status> {
        let direct = request.extensions().get::<PeerIdentity>().and_then(|peer| peer.remote_addr);
        let forwarded = ForwardedCaller::of(request.metadata());
        let caller = match &forwarded {
            Some(forwarded) => forwarded.remote_addr.as_ref().and_then(|addr| addr.parse().ok()),
            None => direct,
        };
        let caller = caller.map(|addr: SocketAddr| addr.ip().to_canonical());
        Ok(Self {
            addr: dial_address(&request.get_ref().addr, caller)?,
            is_detected: request.metadata().contains_key(DETECTED_HEADER),
            is_forwarded: forwarded.is_some(),
            caller,
        })
    }

    /// The best address at which the node `node_id` answers.
    ///
    /// # Errors
    /// SwarmKit's error, with every address that was tried.
    pub(super) async fn reach(
        &self,
        materials: &TlsMaterials,
        node_id: &str,
    ) -> Result<String, Status> {
        if !self.is_detected {
            health::check(materials, &self.addr, None, HEALTH_MAX).await?;
            return Ok(self.addr.clone());
        }
        // Another manager may have the same private address.
        let check = |addr: String| async move {
            health::check(materials, &addr, Some(node_id), HEALTH_MAX).await.map(|()| addr)
        };
        let candidates = self.candidates();
        let mut checks: FuturesOrdered<_> = candidates.iter().cloned().map(check).collect();
        let mut first_failure = None;
        while let Some(checked) = checks.next().await {
            match checked {
                Ok(addr) => return Ok(addr),
                Err(status) => first_failure = first_failure.or(Some(status)),
            }
        }
        let failure = first_failure.unwrap_or_else(|| Status::unavailable(health::UNREACHED));
        let (cause, tried) = (failure.message(), candidates.join(" or "));
        let text = format!(
            "{cause}. The leader can't connect to this node at {tried}, and a manager must accept connections. Open that TCP \
             port in its firewall or forward it in its router, name another address with --advertise-addr, or join as a worker"
        );
        Err(Status::new(failure.code(), text))
    }

    /// A public address comes first, since it also works for the nodes that join later.
    fn candidates(&self) -> Vec<String> {
        let (Ok(own), Some(caller)) = (self.addr.parse::<SocketAddr>(), self.caller) else {
            return vec![self.addr.clone()];
        };
        let mut all = vec![own, SocketAddr::new(caller, own.port())];
        all.dedup();
        all.sort_by_key(|addr| !is_public(addr.ip()));
        all.iter().map(SocketAddr::to_string).collect()
    }
}

/// The address to dial for the one that a node sent. If it contains no IP address, the caller's is used.
fn dial_address(sent: &str, caller: Option<IpAddr>) -> Result<String, Status> {
    let invalid =
        || Status::invalid_argument(format!("invalid address {sent} in raft join request"));
    let Ok(addr) = sent.parse::<SocketAddr>() else {
        // A host name is used as it is.
        let (host, port) = sent.rsplit_once(':').ok_or_else(invalid)?;
        port.parse::<u16>().map_err(|_| invalid())?;
        return if host.is_empty() { Err(invalid()) } else { Ok(sent.to_owned()) };
    };
    if !addr.ip().is_unspecified() {
        return Ok(sent.to_owned());
    }
    Ok(SocketAddr::new(caller.ok_or_else(invalid)?, addr.port()).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_public_address_is_tried_first_and_otherwise_the_one_that_was_sent() {
        for (addr, caller, expect) in [
            ("10.0.0.5:9", "10.0.0.5", "10.0.0.5:9"),
            ("10.0.0.5:9", "192.0.2.1", "192.0.2.1:9 10.0.0.5:9"),
            ("10.0.0.5:9", "10.8.0.5", "10.0.0.5:9 10.8.0.5:9"),
            ("192.0.2.1:9", "192.0.2.2", "192.0.2.1:9 192.0.2.2:9"),
        ] {
            let (addr, caller) = (addr.to_owned(), caller.parse().ok());
            let applicant = Applicant { addr, is_detected: true, is_forwarded: false, caller };
            assert_eq!(applicant.candidates().join(" "), expect);
        }
    }

    #[test]
    fn uses_the_connections_address_if_the_caller_does_not_know_its_own() {
        let caller = "10.0.0.7".parse().ok();
        for (sent, caller, expect) in [
            ("10.0.0.1:2377", caller, Some("10.0.0.1:2377")),
            ("0.0.0.0:2377", caller, Some("10.0.0.7:2377")),
            ("[::]:2377", caller, Some("10.0.0.7:2377")),
            ("0.0.0.0:2377", None, None),
            ("host:99", caller, Some("host:99")),
            ("host", caller, None),
            (":99", caller, None),
        ] {
            assert_eq!(dial_address(sent, caller).ok().as_deref(), expect, "{sent}");
        }
    }
}
