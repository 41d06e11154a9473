//! The log drivers that send a container's output elsewhere: their options, and their protocols.
//!
//! The daemon checks the options and writes a [`Forwarding`] into the bundle. The container's logger process
//! (`swarm shim logger`) opens a [`Sink`] from it. The shim writes log files itself. Mirrors moby's `daemon/logger`.

mod address;
mod destination;
mod fluentd;
mod gelf;
mod journald;
mod link;
mod local_time;
mod message;
mod options;
mod plugin;
mod syslog;
mod tls;

pub use destination::{Destination, Forwarding, LOG_DRIVERS};
pub use message::{Buffer, Message, OPEN_FAILED, Origin, Partial, Sink, random_id};
pub use options::Options;
pub use plugin::open_pipe;
