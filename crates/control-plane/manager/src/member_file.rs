//! A manager's identity, stored beside its log to show whose log it is.
//!
//! A log that was copied from another node must not be used, because two members with one identity would vote twice.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use swarm_base::file::{self, Durability};

/// The format that this build writes. It refuses files in other formats.
const FORMAT_VERSION: u32 = 1;
const NAME: &str = "member.json";

/// A member's identity on disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MemberFile {
    version: u32,
    pub(crate) node_id: String,
    pub(crate) cluster_id: String,
    pub(crate) raft_id: u64,
    /// This member's address for the others.
    pub(crate) addr: String,
    /// The machine's own address, if the leader has replaced it with that of a NAT.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) replaced_addr: String,
    /// Whether the log has any entries. Older files lack this field.
    #[serde(default)]
    pub(crate) has_log: bool,
    /// Whether this node chose the Raft ID itself and does not know yet that it was admitted.
    #[serde(default)]
    pub(crate) is_asking: bool,
}

/// Why the log in this directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum MemberFileError {
    /// The file cannot be read or written.
    #[error("the manager's identity in {} cannot be read or saved", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        #[source]
        source: io::Error,
    },
    /// The file was written by a newer version.
    #[error(
        "the manager's identity has format {found}, and this version reads up to {FORMAT_VERSION}"
    )]
    Format {
        /// The format found.
        found: u32,
    },
    /// The log is a copy. Its manager is running on another machine.
    #[error(
        "the data in {} is a copy: manager {node_id} runs at {addr}. Two managers with one identity would vote twice, so this one is \
         not started; leave the swarm with --force here and join it anew, or stop the other one first",
        directory.display()
    )]
    Runs {
        /// The directory of the log.
        directory: PathBuf,
        /// The manager.
        node_id: String,
        /// The address at which it answers.
        addr: String,
    },
    /// The log belongs to another node.
    #[error(
        "the data in {} belongs to manager {owner}, and this node is {own}: a manager's data cannot be used by another \
         node; leave the swarm with --force and join it anew",
        directory.display()
    )]
    Foreign {
        /// The directory of the log.
        directory: PathBuf,
        /// The owner of the log.
        owner: String,
        /// This node's ID.
        own: String,
    },
}

impl MemberFileError {
    /// There is a log, but its member's identity file is missing.
    pub(crate) fn missing(directory: &Path) -> Self {
        Self::File { path: directory.join(NAME), source: io::ErrorKind::NotFound.into() }
    }
}

impl MemberFile {
    pub(crate) fn new(node_id: &str, cluster_id: &str, raft_id: u64, addr: &str) -> Self {
        Self {
            version: FORMAT_VERSION,
            node_id: node_id.to_owned(),
            cluster_id: cluster_id.to_owned(),
            raft_id,
            addr: addr.to_owned(),
            replaced_addr: String::new(),
            has_log: false,
            is_asking: false,
        }
    }

    /// The identity in a log's directory. None if no manager ever ran here, an error if it is another node's.
    pub(crate) fn load(
        directory: &Path,
        node_id: &str,
        cluster_id: &str,
    ) -> Result<Option<Self>, MemberFileError> {
        let path = directory.join(NAME);
        let failed = |source: io::Error| MemberFileError::File { path: path.clone(), source };
        let text = match fs::read(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(failed(error)),
        };
        let file: Self = serde_json::from_slice(&text).map_err(|error| failed(error.into()))?;
        if file.version != FORMAT_VERSION {
            return Err(MemberFileError::Format { found: file.version });
        }
        if file.node_id != node_id || file.cluster_id != cluster_id {
            return Err(MemberFileError::Foreign {
                directory: directory.to_owned(),
                owner: file.node_id,
                own: node_id.to_owned(),
            });
        }
        Ok(Some(file))
    }

    /// Saves the identity. It is durable when this returns.
    pub(crate) fn save(&self, directory: &Path) -> Result<(), MemberFileError> {
        let path = directory.join(NAME);
        self.write(directory, &path).map_err(|source| MemberFileError::File { path, source })
    }

    fn write(&self, directory: &Path, path: &Path) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        file::replace(path, &serde_json::to_vec_pretty(self)?, 0o600, Durability::Synced)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recognizes_another_nodes_data() {
        let directory = tempfile::tempdir().expect("a directory");
        let load = |node: &str, cluster: &str| MemberFile::load(directory.path(), node, cluster);
        assert_eq!(load("n1", "c1").expect("none yet"), None);
        let file = MemberFile::new("n1", "c1", 7, "10.0.0.1:2377");
        file.save(directory.path()).expect("saved");
        assert_eq!(load("n1", "c1").expect("own"), Some(file));
        let before = r#"{"version":1,"node_id":"n1","cluster_id":"c1","raft_id":7,"addr":""}"#;
        fs::write(directory.path().join(NAME), before).expect("written");
        let before = load("n1", "c1").expect("read").expect("there");
        assert!(!before.has_log && !before.is_asking, "defaults for older files");
        for (node, cluster) in [("n2", "c1"), ("n1", "c2")] {
            std::assert_matches!(load(node, cluster), Err(MemberFileError::Foreign { .. }));
        }
    }
}
