//! Connections to managers: where the agent gets them, and which managers it accepts.

use swarm_proto::Channel;
use swarm_proto::v1::SessionMessage;
use tokio::sync::watch;

/// A connection to a manager.
#[derive(Clone)]
pub struct Connection {
    /// The manager's address, for logs.
    pub address: String,
    /// The channel, which authenticates this node.
    pub channel: Channel,
}

/// Why a node does not accept a manager. Users see these texts.
#[derive(Debug, thiserror::Error)]
pub enum AdmitError {
    /// The manager is of another swarm, and the node's own swarm has a leader.
    #[error(
        "it belongs to another swarm with this one's ID, and {witness} knows the leader of this node's own"
    )]
    OwnSwarmHasLeader {
        /// The address of the manager that knows the leader.
        witness: String,
    },
    /// The manager is of another swarm, and the node has not given up on its own yet.
    #[error(
        "it belongs to another swarm with this one's ID, and this node is still looking for its own managers"
    )]
    StillSearching,
}

/// Provides connections to the known managers.
#[swarm_base::boxed]
pub trait Connector: Send + Sync {
    /// Decides whether this node accepts the manager at `address`, given the first message of its session. If it does,
    /// it obeys the manager's tasks, roles and list of managers. By default every manager is accepted.
    ///
    /// # Errors
    /// The reason to show users, if the manager is not accepted.
    async fn admit(&self, _address: &str, _first: &SessionMessage) -> Result<(), AdmitError> {
        Ok(())
    }

    /// New connections to all known managers, not yet dialled. Those most likely to answer come first. Equal ones are
    /// in random order, so that nodes spread over the managers.
    fn connections(&self) -> Vec<Connection>;

    /// Whether the only connection leads to the manager in this process.
    fn is_local(&self) -> bool {
        false
    }

    /// Records whether the manager at `address` was just usable. This decides the order of the next connections.
    fn observe(&self, address: &str, ok: bool);

    /// Called when an established session has ended.
    fn session_ended(&self) {}

    /// Changes whenever [`Connector::connections`] returns other managers than before.
    fn changes(&self) -> watch::Receiver<()>;
}
