//! Discovery: the list of engines from the command line, a file, or a store where agents register them.

mod edits;
mod file;
mod follow;
mod pattern;
mod register;
mod url;

pub(crate) use edits::Edits;
#[cfg(any(test, fuzzing))]
pub(crate) use file::read;
pub(crate) use file::{read_file, read_file_aside};
pub(crate) use follow::{entries, follow};
pub(crate) use register::register;
pub(crate) use swarm_kv::{HostPort, HostPortError, is_dialable};
pub(crate) use url::{OPTIONS, Source, StoreUrl};

/// Why engines that were listed before are missing now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Absence {
    /// A user removed them.
    Removed,
    /// Their agents exited, or are being restarted.
    Expired,
    /// The store was unavailable or lost its data, and the agents have not registered again yet.
    Forgotten,
}
