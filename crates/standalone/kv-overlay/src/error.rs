//! Why an operation on the cluster store failed.

use swarm_allocator::network::{AddressError, NetworkError};
use swarm_base::ErrorClass;
use swarm_kv::StoreError;

/// Why an operation failed. The texts are for users.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants and their fields")]
pub enum Error {
    #[error("cluster store: {0}")]
    Store(#[from] StoreError),
    #[error("cluster store: the request did not finish in time")]
    Late,
    #[error("cluster store: the key {key} can't be read, and is left as it is: {problem}")]
    Unreadable { key: String, problem: String },
    #[error("cluster store: the key {0} is full; remove containers or networks")]
    Full(String),
    #[error("all node numbers are in use")]
    NoNumber,
    #[error("containers need a daemon with --cluster-advertise to join an overlay network")]
    NotAdvertised,
    #[error("this engine can't run network {network}: {reason}")]
    Unsupported { network: String, reason: String },
    #[error("network {0} not found")]
    NoNetwork(String),
    #[error("network {0} is ambiguous")]
    Ambiguous(String),
    #[error("network with name {0} already exists")]
    NetworkExists(String),
    #[error(
        "error while removing network: network {name} id {id} has active endpoints ({endpoints})"
    )]
    ActiveEndpoints { name: String, id: String, endpoints: String },
    #[error("endpoint with name {name} already exists in network {network}")]
    EndpointExists { name: String, network: String },
    #[error("endpoint {0} not found")]
    NoEndpoint(String),
    #[error(transparent)]
    Network(#[from] NetworkError),
    #[error(transparent)]
    Address(#[from] AddressError),
    #[error(transparent)]
    Engine(#[from] swarm_base::error::Error),
}

impl Error {
    /// The class, which selects the HTTP status.
    pub fn class(&self) -> ErrorClass {
        match self {
            Self::Store(_) | Self::Late => ErrorClass::Unavailable,
            Self::Unreadable { .. } | Self::Full(_) | Self::NoNumber => ErrorClass::System,
            Self::Unsupported { .. } => ErrorClass::NotImplemented,
            Self::NoNetwork(_) | Self::NoEndpoint(_) => ErrorClass::NotFound,
            Self::NetworkExists(_) => ErrorClass::Conflict,
            Self::NotAdvertised
            | Self::ActiveEndpoints { .. }
            | Self::EndpointExists { .. }
            | Self::Network(NetworkError::Overlap { .. })
            | Self::Address(AddressError::Taken(_) | AddressError::Reserved(_)) => {
                ErrorClass::Forbidden
            }
            Self::Ambiguous(_) | Self::Network(_) | Self::Address(_) => {
                ErrorClass::InvalidParameter
            }
            Self::Engine(error) => error.class(),
        }
    }

    /// Whether the cause may be the endpoint of a container that has just stopped.
    pub(crate) fn is_about_endpoints(&self) -> bool {
        matches!(
            self,
            Self::ActiveEndpoints { .. }
                | Self::EndpointExists { .. }
                | Self::Address(AddressError::Taken(_) | AddressError::Exhausted(_))
        )
    }
}
