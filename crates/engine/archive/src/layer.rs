//! Layers: unpacks a tar stream into a directory that overlayfs can stack.
//!
//! The store decides where layers live and tracks their users; this module handles one layer at a time.

mod attributes;
mod beneath;
mod merge;
pub mod split;
mod sys;
mod unpack;
mod whiteout;

pub use attributes::apply as apply_attributes;
pub use beneath::{Place, is_directory};
pub use merge::merge;
pub use sys::copy_xattrs;
pub use sys::start_writeback;
pub use unpack::{Unpacked, Unpacker, describe, shown, unpack};
pub(crate) use whiteout::{OPAQUE, PREFIX as WHITEOUT_PREFIX};
