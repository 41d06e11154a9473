//! Copies the directory of a volume over a byte stream, in passes that each send only what has changed.
//!
//! ```text
//!  sender ── Listing: the next entries, in sorted order ───────────────► receiver
//!         ◄─ Wants: those that differ from the previous pass ──────────
//!         ── for each: Attributes, then Data, Hole or Compare, and End ►
//! ```
//!
//! A pass over a directory that is being written yields no consistent copy, but prepares the final one. An entry is
//! sent again unless its inode and its time of last change (ctime) are the same as before, which no program can fake.
//! Of a large file, only the blocks with another SHA-256 are sent again, and a survey finds those blocks for many
//! files in one round trip. Each frame has a checksum.
//!
//! Backups and standbys make the same passes within one machine, without a stream, and with reflinks where possible. A
//! service is paused for the final one, so `scope` narrows that pass to the paths that have changed.
//!
//! Neither side trusts the other or the files: no path or link leads out of the directory. What a side must remember
//! about each file is on disk, so its memory does not grow with the data. Everything here blocks, and needs root.

mod attributes;
mod content;
mod error;
mod frame;
mod links;
mod local;
mod manifest;
mod measure;
mod merge;
mod portable;
mod receive;
mod remote;
mod replica;
mod scope;
mod send;
mod survey;
mod sys;
mod transfer;
mod tree;
mod walk;
mod wire;
mod workers;

#[cfg(test)]
mod tests;

pub use error::CopyError;
pub use frame::VolumeHeader;
pub use measure::{Size, measure};
pub use receive::Changes;
pub use replica::Replica;
pub use send::{Pass, send};
pub use wire::Wire;
