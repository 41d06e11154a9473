//! Tar archives from sources that can't be trusted, for images, `docker cp`, builds and plugins. Mirrors moby's
//! `go-archive`.
//!
//! [`decompress()`] detects the compression, and [`tarball`] reads the members in bounded memory. [`layer`] unpacks them
//! into a directory that overlayfs can stack, and [`pack`] turns a directory back into an archive. All of these block;
//! [`transfer`] connects them to a client's asynchronous stream.

mod decompress;
pub mod layer;
pub mod pack;
pub mod tarball;
pub mod transfer;

pub use decompress::{GZIP, decompress};
