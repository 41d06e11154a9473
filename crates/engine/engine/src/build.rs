//! What a builder needs of the engine: directories for its work, overlays, archives, and images made of directories.
//!
//! [`Engine::run_step`](crate::Engine::run_step) runs its commands. The builder itself is in a crate of its own.

mod archive;
mod overlay;
mod scratch;

pub use archive::{is_archive, pack, receive, unpack};
pub use overlay::Overlay;
pub use scratch::Scratch;

pub use crate::container::step::{Step, StepExit};
pub use crate::volume::copy_up::copy_content;
