//! `docker swarm unlock` and `unlock-key`.
//!
//! Mirrors moby's `Cluster.UnlockSwarm` and `GetUnlockKey`.

use swarm_ca::rpc_error_text;
use swarm_ca::{CaError, SecretKey, UnlockKey};
use swarm_proto::v1::GetUnlockKeyRequest;
use swarm_proto::v1::ca_client::CaClient;
use tracing::info;

use crate::address_watch;
use crate::error::NodeError;
use crate::manager_supervisor::StartMode;
use crate::membership::Membership;
use crate::node::Node;

impl Node {
    /// Unlocks a manager that waits for its key, and starts its membership.
    ///
    /// # Errors
    /// Docker's errors. The manager then stays locked.
    pub async fn unlock(&self, key: &str) -> Result<(), NodeError> {
        let _changing = self.shared.changing.lock().await;
        let Some(mut saved) = self.current().locked.clone() else {
            return Err(self.control().err().unwrap_or_else(NodeError::not_locked));
        };
        let key: UnlockKey =
            key.trim().parse().map_err(|error: CaError| NodeError::invalid(error.to_string()))?;
        let files = self.files();
        files.unlock(&key).map_err(|error| match error {
            CaError::InvalidUnlockKey => NodeError::wrong_key(),
            other => NodeError::system(other.to_string()),
        })?;
        address_watch::update_at_start(&mut saved, &self.shared.config);
        self.start(saved, files, StartMode::Resume).await.map_err(|error| {
            NodeError::system(format!("swarm component could not be started: {error}"))
        })?;
        info!("unlocked this manager");
        Ok(())
    }

    /// The key that unlocks managers, in the form that users keep; empty if managers are not locked.
    ///
    /// # Errors
    /// Docker's errors if this node is not a manager, and the leader's errors.
    pub async fn unlock_key(&self) -> Result<String, NodeError> {
        let own = self.current().membership.as_ref().and_then(Membership::unlock_key);
        let asked = CaClient::new(self.control()?).get_unlock_key(GetUnlockKeyRequest {}).await;
        let key = match (asked, own) {
            (Ok(answer), _) => {
                SecretKey::from_slice(&answer.into_inner().unlock_key).map(UnlockKey)
            }
            // There is no leader, perhaps because the other managers are locked. They were locked with this key.
            (Err(_), Some(own)) => Some(own),
            (Err(status), None) => return Err(NodeError::unavailable(rpc_error_text(&status))),
        };
        Ok(key.map_or_default(|key| key.to_string()))
    }
}
