//! What a builder needs of the engine: directories for its work, overlays, archives, and images made of directories.
//!
//! [`Engine::run_step`](crate::Engine::run_step) runs its commands. The builder itself is in a crate of its own.

mod archive;
mod overlay;

pub use archive::{is_archive, pack, receive, unpack};
pub use overlay::Overlay;

pub use crate::engine::step::{Step, StepExit};
pub use crate::scratch::{Scratch, ScratchSpace};
pub use crate::volume::copy_up::copy_content;
