//! Lets a TCP stream cross the TUN device in packets of up to 64 KiB.
//!
//! Most of a packet's cost is its way through the kernel, whatever its size. So the kernel hands over large packets,
//! which `split` cuts into segments for the wire, and `merge` joins the segments that arrive. The wire carries the same
//! packets as without offloads. Nothing here does I/O.
//!
//! ```text
//! IPv4 │ UDP │ VXLAN │ Ethernet │ IPv4 or IPv6 │ TCP │ payload
//! ```

mod fields;
mod header;
mod merge;
mod split;
#[cfg(test)]
mod tests;

pub(crate) use header::{HEADER_BYTES, Offload};
pub(crate) use merge::Merger;
pub(crate) use split::Splitter;
