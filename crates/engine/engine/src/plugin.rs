//! Plugins: programs that provide volumes or take logs, and that the daemon calls over HTTP.
//!
//! `discovery` finds the plugins that somebody else runs, by their sockets and spec files. The engine itself runs the
//! managed ones (`docker plugin`): `store` keeps them on disk, `install` adds them, `lifecycle` enables, disables and
//! removes them, and `process` runs one. Users of a plugin get an [`Endpoint`] from [`Plugins`], whichever sort it is.
//! Mirrors moby's `daemon/pkg/plugin` and `pkg/plugins`.
//!
//! No lock that other plugins or containers need is held during a call, and every call has a time limit.

mod client;
pub(crate) mod config;
mod describe;
pub(crate) mod discovery;
mod install;
mod lifecycle;
mod log_sockets;
mod logs;
mod lookup;
mod privileges;
mod process;
mod sandbox;
pub(crate) mod settings;
mod socket_notes;
mod store;
mod supervisor;

pub use client::Endpoint;
pub(crate) use client::Failure;
pub use config::Kind;
pub use install::InstallRequest;
pub use privileges::Privilege;
pub use store::Plugins;
pub(crate) use store::is_installed;
