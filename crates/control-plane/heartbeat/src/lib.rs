//! Heartbeats over UDP, which bulk transfers, load and TCP's retransmission delays cannot hold up.
//!
//! ```text
//!   node:     Sender (a thread) ── heartbeat ──> manager: Listener (a thread) ── Sessions ── "the node is alive"
//!                  ^─────────── answer, probe ──────┘
//! ```
//!
//! A lost heartbeat costs a sixth of a second instead of TCP's doubling timeouts. Dedicated threads with a raised
//! priority send and receive heartbeats, whatever else the machine does. When a node registers, the manager sends it an
//! invitation with the node's own key, over mutual TLS. Every datagram contains the ID of the invitation, an increasing
//! number, and a tag made with the key. The manager probes a silent node before it gives up on it. A node whose
//! heartbeats are not answered also sends them to the other managers. All managers derive the keys from the same
//! secret, so a new leader learns which nodes are alive before they register with it. If UDP is blocked, for example by
//! a firewall that opens the managers' port for TCP only, the gRPC heartbeats continue alone. Stock engines, which do
//! not support this protocol, use only those.
//!
//! A node also measures its round trip to the leader from the answers, and reports it in its next heartbeats.
//!
//! SwarmKit has nothing like it. The crate `dispatcher` decides which nodes are dead, and the crate `agent` decides
//! what a node does about a silent manager.

mod datagram;
mod distance;
mod key;
mod listener;
mod priority;
mod round_trips;
mod schedule;
mod sender;
mod sessions;

pub use distance::allowance;
pub use key::{Invitation, InvitationError, SECRET_BYTES};
pub use listener::{HeartbeatHandler, Listener};
pub use priority::raise_priority;
pub use sender::{Pulse, Sender};
pub use sessions::Sessions;

/// The metadata key of the invitation in the first response of a session, see [`Invitation`].
pub const INVITATION_HEADER: &str = "swarm-heartbeat";
