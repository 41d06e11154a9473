//! How other networks reach the containers of a bridge, for one address family. Mirrors Docker's gateway modes.

use std::str::FromStr;

/// The option `gateway_mode_ipv4` or `gateway_mode_ipv6`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum GatewayMode {
    /// Containers are masqueraded, and reachable only through published ports of the host.
    #[default]
    Nat,
    /// The same, but a host with a route to the containers reaches all of their ports.
    NatUnprotected,
    /// Nothing is translated. A host with a route to the containers reaches the ports that they publish.
    Routed,
    /// The bridge has no address, so containers reach only each other. The network must be internal.
    Isolated,
}

/// The text is not a gateway mode.
#[derive(Debug, thiserror::Error)]
#[error("unknown gateway mode {0}")]
pub struct UnknownGatewayMode(String);

impl FromStr for GatewayMode {
    type Err = UnknownGatewayMode;

    fn from_str(text: &str) -> Result<Self, UnknownGatewayMode> {
        match text {
            "nat" => Ok(Self::Nat),
            "nat-unprotected" => Ok(Self::NatUnprotected),
            "routed" => Ok(Self::Routed),
            "isolated" => Ok(Self::Isolated),
            _ => Err(UnknownGatewayMode(text.to_owned())),
        }
    }
}
