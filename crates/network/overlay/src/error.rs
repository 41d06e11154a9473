//! Why an operation on an overlay network failed.

use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;

/// The crate's error.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The kernel refused a change.
    #[error(transparent)]
    Kernel(#[from] swarm_network::Error),
    /// A file of the node's state could not be written.
    #[error("failed to write {}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// Why it failed.
        #[source]
        source: io::Error,
    },
    /// The tunnel of encrypted networks could not be set up.
    #[error("failed to set up WireGuard")]
    Encryption(#[source] io::Error),
    /// The port of VXLAN is not free.
    #[error("another program uses UDP port {0}, which overlay networks need")]
    PortInUse(u16),
    /// The managers sent a network that this node can't use.
    #[error("the network has no valid {0}")]
    Definition(&'static str),
    /// The node does not know where its tunnels end.
    #[error("this node has no address for its data path")]
    NoAddress,
    /// The node's part of the network could not be set up.
    #[error("the network is not available on this node: {0}")]
    Unavailable(String),
    /// The managers have not told this node of an endpoint.
    #[error("the managers have not confirmed the address {0} on this node")]
    Unconfirmed(Ipv4Addr),
    /// Another container on this node still has the address.
    #[error("another container still has the address {0}")]
    AddressInUse(Ipv4Addr),
    /// A container asked for an IPv6 address of its own choice.
    #[error(
        "invalid address {0}: on an overlay network, a container's IPv6 address follows from its IPv4 address"
    )]
    FixedIpv6(IpAddr),
    /// A task was cancelled because the process is ending.
    #[error("interrupted: the daemon is shutting down")]
    Interrupted,
}

pub(crate) fn file(path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Error {
    move |source| Error::File { path: path.into(), source }
}

impl From<Error> for swarm_base::error::Error {
    fn from(error: Error) -> Self {
        let class = match error {
            Error::FixedIpv6(_) => swarm_base::ErrorClass::InvalidParameter,
            _ => swarm_base::ErrorClass::System,
        };
        Self::new(class, swarm_base::log::causes(&error)).with_source(error)
    }
}
