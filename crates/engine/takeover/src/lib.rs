//! `swarm takeover`: brings the images, volumes, networks and containers of a stopped dockerd to our data root.
//!
//! [`Takeover::plan`] only reads, and says for each [`Item`] what will happen. [`Takeover::run`] builds each item in a
//! scratch directory and renames it into place, so a run can end at any point and be repeated. dockerd's files are
//! never written. The layers of images never change, so both sides may share their files by hard links. Volumes, logs
//! and the files of containers change, so they are copied.
//!
//! `graph` and `containerd` read dockerd's two image stores, `bolt` its databases, and `tree` copies directories.
//! `images`, `volumes`, `networks` and `containers` each plan and move one kind of item.
//!
//! [`SharedVolumes`] is for a node of a swarm, whose volumes can also go back. Only that writes to dockerd's data root.

mod bolt;
mod containerd;
mod containers;
mod files;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
mod graph;
mod images;
mod logs;
mod networks;
mod options;
mod plan;
mod record;
mod shared_volumes;
mod side;
mod source;
mod step;
mod stores;
mod tree;
mod volumes;

pub use options::Options;
pub use plan::{Takeover, image_tags};
pub use shared_volumes::SharedVolumes;
pub use side::Side;
pub use step::{Item, Verdict};
