//! Gives a worker whose managers are gone for good a new manager: `docker swarm join` on the worker.
//!
//! After `--force-new-cluster` or a restore at another address, the workers don't learn the new address, because they
//! dial the managers and not the other way round. Docker refuses to join a node that is already a member, so the node
//! would first have to lose its containers. Here it is enough to give the token of the worker's own swarm and the
//! address of a manager with a certificate of that swarm. This only replaces the worker's list of managers.

use std::time::Duration;

use futures::future::join_all;
use swarm_ca::rpc_error_text;
use swarm_ca::{JoinToken, Role, TlsMaterials};
use swarm_proto::v1::GetRootCaCertificateRequest;
use swarm_proto::v1::ca_client::CaClient;
use swarm_transport::Credentials;
use tracing::info;

use crate::error::NodeError;
use crate::membership::Membership;

/// Even a slow manager answers within this time. The connection to a machine that is gone fails much sooner.
const PROBE_MAX: Duration = Duration::from_secs(15);

/// A worker that may switch to another manager. It is separate from the membership so that no lock is held during
/// requests.
pub(crate) struct Reattachment {
    materials: TlsMaterials,
    known: Vec<String>,
}

impl Reattachment {
    /// None if the join must be refused as in Docker: on a manager, or with the token of another swarm.
    pub(crate) fn of(membership: &Membership, token: &JoinToken) -> Option<Self> {
        let materials = membership.materials();
        let is_own = materials.root().digest() == token.digest();
        let is_worker = materials.identity().role == Role::Worker;
        let known = membership.known_managers().into_iter().map(|(_, address)| address);
        (is_own && is_worker).then(|| Self { known: known.collect(), materials })
    }

    /// The first of these addresses at which a manager of this node's own swarm answers.
    ///
    /// # Errors
    /// [`NodeError::already_in_swarm`] while a known manager still answers, otherwise the last address's error.
    pub(crate) async fn find(&self, remotes: &[String]) -> Result<String, NodeError> {
        let asked = self.known.iter().map(|address| self.ask(address));
        if join_all(asked).await.iter().any(Result::is_ok) {
            return Err(NodeError::already_in_swarm());
        }
        let mut last_error = NodeError::already_in_swarm();
        for address in remotes {
            match self.ask(address).await {
                Ok(()) => {
                    info!(manager.addr = address, "this worker switches to another manager");
                    return Ok(address.clone());
                }
                Err(error) => last_error = error,
            }
        }
        Err(last_error)
    }

    /// Checks that a manager with a certificate of this node's swarm answers.
    async fn ask(&self, address: &str) -> Result<(), NodeError> {
        let refused = |why: &str| {
            NodeError::unavailable(format!(
                "{address} is not a manager of this node's swarm: {why}"
            ))
        };
        let channel =
            swarm_transport::connect(address, Credentials::Member(self.materials.clone()))
                .map_err(|error| refused(&error.to_string()))?;
        let mut client = CaClient::new(channel);
        let answer = client.get_root_ca_certificate(GetRootCaCertificateRequest {});
        match tokio::time::timeout(PROBE_MAX, answer).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(status)) => Err(refused(&rpc_error_text(&status))),
            Err(_) => Err(refused("it does not answer")),
        }
    }
}
