//! Streams between any two nodes, on which one reads an image or volumes from the other.
//!
//! ```text
//!   reader ── Open(holder, subject) ──> leader ── Offer(reader, subject) ──> holder
//!   reader <═══════════ port and ticket, through the leader's tunnel ══════ holder
//!   reader ═══════════════════ ticket, over mutual TLS ═══════════════════> holder
//! ```
//!
//! The leader decides who may read what, so the holder serves whatever is offered. If the reader can't connect to the
//! holder, the data goes through the tunnel. The holder's port is the managers' port; a worker listens on it only while
//! it expects a reader, or is the witness of a lease (`witness`).
//!
//! A stream fails when the other machine is gone: a direct one after 10 s without an answer from its kernel, and a tunnel
//! after the 15 s in which the connections to managers notice that.
//!
//! [`Peers`] is a node's handle.

mod peers;
mod port;
mod witness;

pub use peers::{PeerError, PeerStream, Peers};
pub use swarm_proto::tunnels::peer_request::Subject;
pub use witness::WitnessService;
