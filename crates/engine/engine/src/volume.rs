//! Volumes: directories that outlive containers, and the mounts that the local driver makes on them.
//!
//! On disk, in the store's directory: `<name>/volume.json` and `<name>/_data`. [`store`](mod@store) manages the
//! volumes, `mount` mounts them for containers, and `copy_up` fills a new one from an image. That is Docker's `local`
//! driver; `plugin` has the volumes of all others. [`Volumes`] has the operations that cover both.

pub(crate) mod copy_up;
mod list;
mod marks;
mod mount;
mod mount_options;
mod name;
pub(crate) mod plugin;
mod prune;
pub mod store;
mod volumes;

pub use marks::{SlotMark, VolumeState};
pub use name::validate as validate_name;
pub use store::{CreateVolume, VolumeStore, VolumeUsers};
pub(crate) use volumes::MountedBy;
pub use volumes::Volumes;
