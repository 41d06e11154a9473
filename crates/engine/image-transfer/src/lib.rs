//! Moves an image from one node's store to another's, over any stream of bytes. All functions block.
//!
//! ```text
//!   reader ── DescribeRequest ──> holder
//!          <─ Description ─────── the config, and the manifests of a registry's digest
//!          ── LayersRequest ────> the layers that the reader lacks
//!          <─ Layers ──────────── their lengths, then their archives
//! ```
//!
//! The reader trusts nothing: the image's ID or a registry's digest fixes the config, and the config fixes each layer.
//! Archives are not compressed, since packing and unpacking them would take longer than a local network does.

mod frame;
mod receive;
mod send;
#[cfg(test)]
mod tests;

pub use receive::{Expected, Receiver};
pub use send::send;
