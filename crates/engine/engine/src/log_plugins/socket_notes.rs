//! A note beside each log pipe, which names the plugin's socket that was told about the pipe.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use crate::plugin::client::Endpoint;

/// Records which socket is told about a pipe.
pub(crate) fn remember(plugin: &Endpoint, pipe: &Path) {
    if let Some(socket) = identity(plugin)
        && let Err(error) = fs::write(note(pipe), socket)
    {
        tracing::warn!(plugin = plugin.name(), %error, "a restart of the plugin will go unnoticed");
    }
}

/// Reverts [`remember`].
pub(crate) fn forget(pipe: &Path) {
    let _ = fs::remove_file(note(pipe));
}

/// What tells a socket from earlier ones at its path; none for a plugin that is managed or listens on TCP.
pub(crate) fn identity(plugin: &Endpoint) -> Option<String> {
    let status = fs::metadata(plugin.socket().filter(|_| plugin.directories.is_empty())?).ok()?;
    Some(format!("{} {} {}", status.ino(), status.mtime(), status.mtime_nsec()))
}

pub(crate) fn note(pipe: &Path) -> PathBuf {
    pipe.with_extension("told")
}
