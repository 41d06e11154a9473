//! The types of `docker cp` that the Engine API's models lack.

use serde::Serialize;

/// How an archive is unpacked into a container.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ExtractOptions {
    /// Refuse to replace a directory with something else, and the reverse.
    pub keep_kinds: bool,
    /// Give the files to the container's user, if it has one, instead of the owners in the archive.
    pub chown_to_user: bool,
}

/// A path in a container, with the keys of the header `X-Docker-Container-Path-Stat`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct PathStat {
    /// The last part of the path.
    pub name: String,
    /// The size in bytes.
    pub size: u64,
    /// Type and permissions, as Go's `os.FileMode`.
    pub mode: u32,
    /// The time of the last modification, RFC 3339.
    pub mtime: String,
    /// For a symbolic link, the absolute path to which it finally leads.
    pub link_target: String,
}
