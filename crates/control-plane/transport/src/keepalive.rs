//! When a gRPC connection ends because the other end is silent.
//!
//! The other program must answer HTTP/2 pings, but a leader with thousands of nodes may get to a ping only after many
//! seconds. If those connections ended, the nodes would register again, which adds to the leader's load. So the program
//! has a long time. Its kernel has a shorter one, which detects a machine that is gone.

use std::io;
use std::time::Duration;

use nix::sys::socket::{setsockopt, sockopt};
use tokio::net::TcpStream;

/// The silence after which an end sends a ping. Stock servers tolerate this rate.
pub(crate) const PING_INTERVAL: Duration = Duration::from_secs(10);
/// The time for the answer to a ping.
pub(crate) const PING_TIMEOUT: Duration = Duration::from_secs(30);
/// The same for Raft's connections, which have threads of their own, and for peers without a certificate.
pub(crate) const PING_TIMEOUT_SHORT: Duration = Duration::from_secs(5);
/// The time in which the other kernel must acknowledge data, such as a ping.
const ACKNOWLEDGEMENT_TIMEOUT_MS: u32 = 15_000;

/// Makes the kernel end the connection if the other machine stops acknowledging data.
pub(crate) fn require_acknowledgements(socket: &TcpStream) -> io::Result<()> {
    Ok(setsockopt(socket, sockopt::TcpUserTimeout, &ACKNOWLEDGEMENT_TIMEOUT_MS)?)
}
