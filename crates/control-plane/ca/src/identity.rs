//! The identity in a certificate: node ID in CN, role in OU, cluster ID in O, as in SwarmKit.

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use swarm_proto::v1;
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::CaError;

/// The name in the certificates of a root and of managers that issue certificates.
pub const CA_NAME: &str = "swarm-ca";

/// A node's role, as stated in its certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Role {
    /// Runs tasks.
    Worker,
    /// Runs tasks and takes part in managing the swarm.
    Manager,
}

impl Role {
    /// The role as written in a certificate's OU.
    pub fn as_str(self) -> &'static str {
        match self {
            Role::Worker => "swarm-worker",
            Role::Manager => "swarm-manager",
        }
    }

    /// The role for an OU; `None` if the OU is not a role.
    pub fn from_ou(ou: &str) -> Option<Self> {
        [Role::Worker, Role::Manager]
            .into_iter()
            .find(|role| role.as_str().eq_ignore_ascii_case(ou))
    }

    /// The role as the protocol's enum.
    pub fn to_proto(self) -> v1::NodeRole {
        match self {
            Role::Worker => v1::NodeRole::Worker,
            Role::Manager => v1::NodeRole::Manager,
        }
    }

    /// The role for a protobuf field; `None` if the number is not a role.
    pub fn from_proto(role: i32) -> Option<Self> {
        match v1::NodeRole::try_from(role).ok()? {
            v1::NodeRole::Worker => Some(Role::Worker),
            v1::NodeRole::Manager => Some(Role::Manager),
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The subject of a node's certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The node's ID (CN).
    pub node_id: String,
    /// The node's role (OU).
    pub role: Role,
    /// The ID of the cluster that it belongs to (O).
    pub organization: String,
}

impl Identity {
    /// Reads the identity from a certificate in DER. Does not verify the certificate: TLS does that.
    pub fn from_certificate(der: &[u8]) -> Result<Self, CaError> {
        let (_, certificate) = X509Certificate::from_der(der)
            .map_err(|e| CaError::MalformedCertificate(e.to_string()))?;
        let subject = certificate.subject();
        let role = subject
            .iter_organizational_unit()
            .filter_map(|ou| ou.as_str().ok())
            .find_map(Role::from_ou)
            .ok_or(CaError::InvalidSubject("no OU found in certificate subject"))?;
        let organization = subject
            .iter_organization()
            .find_map(|o| o.as_str().ok())
            .ok_or(CaError::InvalidSubject("no organization found in certificate subject"))?;
        let node_id = subject
            .iter_common_name()
            .find_map(|cn| cn.as_str().ok())
            .filter(|cn| !cn.is_empty())
            .ok_or(CaError::InvalidSubject("no valid subject names found for TLS configuration"))?;
        Ok(Self { node_id: node_id.to_owned(), role, organization: organization.to_owned() })
    }
}

/// The peer of a connection. The crate `transport` adds it to the extensions of every request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerIdentity {
    /// The subject of the peer's verified certificate; `None` for a peer without one, such as a joining node.
    pub identity: Option<Identity>,
    /// The subject of a certificate that expired a while ago. `identity` is `None` then.
    pub expired: Option<Identity>,
    /// The peer's address; `None` for a call from within this process.
    pub remote_addr: Option<SocketAddr>,
    /// The round trip to the peer when the connection was made; zero for a call from within this process.
    pub round_trip: Duration,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn roles_translate_both_ways() {
        for role in [Role::Worker, Role::Manager] {
            assert_eq!(Role::from_ou(role.as_str()), Some(role));
            assert_eq!(Role::from_proto(role.to_proto() as i32), Some(role));
        }
        assert_eq!(Role::from_ou("swarm-ca"), None);
        assert_eq!(Role::from_proto(9), None);
    }
}
