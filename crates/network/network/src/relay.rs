//! The node's relay: a process that serves the ingress ports on IPv6, and outlives the daemon.
//!
//! It copies each connection to the ingress router over IPv4. So it needs neither IPv6 on the ingress network nor forwarding
//! on the host, and it reaches programs that listen on 0.0.0.0 only. The daemon sends it all ports as one line of JSON
//! ([`Supervisor`]), and it answers once it has them ([`serve`]).

mod server;
mod supervisor;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv6Addr};

use serde::{Deserialize, Serialize};

use crate::Protocol;

pub use server::serve;
pub use supervisor::{Supervisor, stop};

/// The name of the process's socket. The number is the version of the protocol: a daemon may find the process of an older
/// daemon.
const SOCKET_FILE: &str = "1.sock";

/// All ports that the relay serves.
pub type Ports = BTreeSet<RelayedPort>;

/// A port of the host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RelayedPort {
    /// TCP or UDP.
    pub protocol: Protocol,
    /// Its number, on the host and at the destination.
    pub number: u16,
    /// The host's address; unspecified for all.
    pub from: Ipv6Addr,
    /// Where its traffic goes.
    pub to: IpAddr,
}
