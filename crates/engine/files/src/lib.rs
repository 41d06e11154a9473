//! Files on disk, for the engine and its parts. Everything here blocks.
//!
//! Three modules keep the engine's own data whole through a crash or a full disk: [`record_file`] replaces small
//! records, [`durable`] publishes files and directories, and [`set_aside`] keeps damaged ones for repair. They
//! [`rename`] in ways that every file system allows.
//!
//! [`space`] says how full a disk is, [`footprint`] measures what files take, and [`room`] makes room for new ones.
//!
//! Three others handle files whose names and links a container or an image has chosen: [`root`] opens them without
//! leaving their root, [`tree_removal`] removes them, and [`overlay`] stacks layers to a root file system.
//!
//! [`mount_flags`] reads the options of a mount, and [`mount_tree`] makes mounts through descriptors.

pub mod durable;
pub mod footprint;
pub mod mount_flags;
pub mod mount_tree;
pub mod overlay;
pub mod record_file;
pub mod rename;
pub mod room;
pub mod root;
pub mod set_aside;
pub mod space;
pub mod tree_removal;
