//! WireGuard, which carries the traffic of overlay networks on encrypted links.
//!
//! ```text
//! daemon: Supervisor ──unix socket──> process: server ──> tunnel: kernel or user_space
//!
//! user_space: device (TUN, in a namespace) <──> peers <──> socket (UDP, on the host)
//! ```
//!
//! One process serves all peers of a node. It outlives the daemon, so traffic flows while the daemon restarts. It uses
//! the kernel's WireGuard if there is one, and otherwise boringtun's. `peers` does no I/O.
//!
//! # Invariants
//!
//! - A new configuration keeps the session of every peer whose key stays.
//! - Only a datagram that a peer's key has authenticated changes where its datagrams go.
//! - A datagram causes no key computation unless its MAC has this node's public key, or it has the index of a session.
//!   The exception is a datagram from the host of a peer without a session. Such a datagram starts one handshake, since
//!   the peer may hold the keys of a process that has died.

mod config;
mod device;
mod kernel;
mod key;
mod peers;
mod protocol;
mod server;
mod socket;
mod supervisor;
mod sys;
mod tunnel;
mod user_space;

pub use config::{Config, Nat, OVERHEAD_BYTES, Peer};
pub use device::{DEVICE, SupportError, check_support};
pub use key::PrivateKey;
pub use server::serve;
pub use supervisor::Supervisor;
pub use swarm_network::sidecar::Launch;
pub use tunnel::Preference;
