//! Plugins: programs that provide volumes or take logs, and that the daemon calls over HTTP.
//!
//! `discovery` finds the plugins that somebody else runs, by their sockets and spec files. `store` keeps the managed
//! ones (`docker plugin`) on disk, and the module `plugin_manager` installs and runs those. Users of a plugin get an
//! [`Endpoint`] from [`Plugins`], whichever sort it is. Mirrors moby's `daemon/pkg/plugin` and `pkg/plugins`.
//!
//! No lock that other plugins or containers need is held during a call, and every call has a time limit.

pub(crate) mod client;
pub(crate) mod config;
mod describe;
pub(crate) mod discovery;
mod lookup;
pub(crate) mod managed;
pub(crate) mod privileges;
pub(crate) mod settings;
pub(crate) mod store;
pub(crate) mod supervisor;

pub use client::Endpoint;
pub(crate) use client::Failure;
pub use config::Kind;
pub use privileges::Privilege;
pub use store::Plugins;
pub(crate) use store::is_installed;
