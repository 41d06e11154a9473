//! Notices that the data root is a copy. Containers outlive the daemon, so they may have gone on writing to the original.
//!
//! Each daemon notes in both of its roots which directory has its volumes. The note in the data root is copied along.
//! The note in the exec root describes the containers that still run.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use serde::{Deserialize, Serialize};
use swarm_base::error::{Error, Result, io as io_error};

use crate::config::EngineConfig;
use crate::container::Record;
use crate::container::record::FILE as RECORD_FILE;
use crate::shim_client::ShimClient;

const FILE: &str = "place.json";

/// Identifies the directory of the volumes, whatever its path. It may be on another disk than the rest of the data root.
#[derive(Debug, Serialize, Deserialize)]
struct Place {
    /// The path of the data root, for messages.
    data_root: String,
    /// A disk may get another number at each boot.
    device: u64,
    inode: u64,
    created: Option<SystemTime>,
}

impl Place {
    fn of(data_root: &Path) -> Result<Self> {
        let volumes = data_root.join("volumes");
        let status = fs::metadata(&volumes).map_err(io_error(volumes.display()))?;
        Ok(Self {
            data_root: data_root.display().to_string(),
            device: status.dev(),
            inode: status.ino(),
            created: status.created().ok(),
        })
    }

    fn noted_in(root: &Path) -> Option<Self> {
        serde_json::from_slice(&fs::read(root.join(FILE)).ok()?).ok()
    }

    /// A daemon must start even on a full disk, so a failure is only logged.
    fn note_in(&self, root: &Path) {
        let path = root.join(FILE);
        let text = serde_json::to_vec(self).unwrap_or_default();
        if fs::read(&path).ok().as_ref() != Some(&text)
            && let Err(error) = fs::write(&path, text)
        {
            tracing::warn!(path = %path.display(), %error, "a copy of the data root would go unnoticed");
        }
    }

    fn has_inode_of(&self, other: &Self) -> bool {
        self.inode == other.inode && self.created == other.created
    }
}

/// Refuses the data root if containers run on another copy of it. Returns a warning if they did so earlier.
pub(crate) async fn claim(config: &EngineConfig) -> Result<Option<String>> {
    let own = Place::of(&config.data_root)?;
    let origin = Place::noted_in(&config.data_root);
    if origin.is_some()
        && let Some(used) = Place::noted_in(&config.exec_root)
        && !(used.has_inode_of(&own) && used.device == own.device)
        && has_shims(config).await
    {
        return Err(Error::conflict(format!(
            "the data root is a copy, and lacks what the running containers write to the directory that was {}: \
             start the daemon on that directory, stop it with SIGPWR, and copy again. To use the copy as it is, reboot",
            used.data_root
        )));
    }
    let outdated =
        origin.filter(|origin| !origin.has_inode_of(&own) && has_unfinished_runs(config));
    own.note_in(&config.data_root);
    own.note_in(&config.exec_root);
    Ok(outdated.map(|origin| {
        format!(
            "The data root was copied from {} while containers were running. What they wrote afterwards is only in the original.",
            origin.data_root
        )
    }))
}

async fn has_shims(config: &EngineConfig) -> bool {
    for bundle in containers_in(&config.exec_root) {
        if ShimClient::connect(&bundle).await.is_ok() {
            return true;
        }
    }
    false
}

fn has_unfinished_runs(config: &EngineConfig) -> bool {
    containers_in(&config.data_root).iter().any(|directory| {
        Record::load(&directory.join(RECORD_FILE)).is_ok_and(|record| record.is_running())
            && !directory.join("exit.json").exists()
    })
}

fn containers_in(root: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(root.join("containers")).into_iter().flatten().flatten();
    entries.map(|entry| entry.path()).collect()
}
