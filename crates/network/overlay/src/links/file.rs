//! The file with the links that wait for an answer on their new path. It outlasts a reboot, since such a link would
//! otherwise count as new, and take a path that is blocked.

use std::fs;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use swarm_base::file::{self, Durability};

use crate::definition::Path;
use crate::node_number::NodeNumber;

/// The version of the format. A file with another version is ignored.
const VERSION: u32 = 1;

#[derive(Serialize, Deserialize)]
struct Content {
    version: u32,
    /// The number of the other node, and the new path.
    switches: Vec<(u16, Path)>,
}

#[derive(Debug, Default)]
pub(crate) struct SwitchFile {
    /// `None` if nothing is to be kept.
    path: Option<PathBuf>,
    pub(crate) switches: Vec<(NodeNumber, Path)>,
}

impl SwitchFile {
    pub(crate) fn open(path: PathBuf) -> Self {
        let content = fs::read(&path).ok().and_then(|text| serde_json::from_slice(&text).ok());
        let content = content.filter(|content: &Content| content.version == VERSION);
        let switches = content.into_iter().flat_map(|content| content.switches);
        let switches = switches.map(|(node, to)| (NodeNumber(node), to)).collect();
        Self { path: Some(path), switches }
    }

    /// Does nothing if the file has these switches.
    pub(crate) fn save(&mut self, switches: Vec<(NodeNumber, Path)>) {
        let Some(path) = self.path.as_ref().filter(|_| switches != self.switches) else { return };
        let numbered = switches.iter().map(|(node, to)| (node.0, *to)).collect();
        let content = Content { version: VERSION, switches: numbered };
        let write = || match switches[..] {
            [] => fs::remove_file(path),
            _ => {
                file::replace(path, &serde_json::to_vec(&content)?, 0o600, Durability::ProcessCrash)
            }
        };
        if let Err(error) = write() {
            tracing::warn!(path = %path.display(), %error, "can't save which links are switching");
        }
        self.switches = switches;
    }
}
