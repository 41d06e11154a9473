//! Seccomp: Docker's profile format, its default profile, and a compiler from profiles to programs for the kernel.
//!
//! `default.json` lists the system calls that Docker's default profile allows, for the architectures that this engine
//! supports. The shim installs the programs.

mod compile;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzzing;
mod profile;
mod program;
mod table;

pub use compile::{compile, warm_up};
pub use profile::{default_profile, parse};
