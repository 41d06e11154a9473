//! The file with the links that wait for an answer on their new path. It outlasts a reboot, since such a link would
//! otherwise count as new, and take a path that is blocked.

use std::fs;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use swarm_base::file::{self, Durability};

use super::{Scope, Unanswered};
use crate::definition::Path;
use crate::node_number::NodeNumber;

/// The version of the format. A file with another version is ignored.
const VERSION: u32 = 1;

#[derive(Serialize, Deserialize)]
struct Content {
    version: u32,
    switches: Vec<Entry>,
}

#[derive(Serialize, Deserialize)]
struct Entry {
    /// The ID of the network that has begun to ask for encryption; `None` for the swarm's setting.
    network: Option<String>,
    node: u16,
    to: Path,
}

impl From<Entry> for Unanswered {
    fn from(Entry { network, node, to }: Entry) -> Self {
        let scope = network.map_or(Scope::Ordinary, |id| Scope::Network(id.into()));
        Self { scope, node: NodeNumber(node), to }
    }
}

impl From<&Unanswered> for Entry {
    fn from(Unanswered { scope, node, to }: &Unanswered) -> Self {
        let network = match scope {
            Scope::Ordinary => None,
            Scope::Network(id) => Some(id.to_string()),
        };
        Self { network, node: node.0, to: *to }
    }
}

#[derive(Debug, Default)]
pub(crate) struct SwitchFile {
    /// `None` if nothing is to be kept.
    path: Option<PathBuf>,
    pub(crate) switches: Vec<Unanswered>,
}

impl SwitchFile {
    pub(crate) fn open(path: PathBuf) -> Self {
        let content = fs::read(&path).ok().and_then(|text| serde_json::from_slice(&text).ok());
        let content = content.filter(|content: &Content| content.version == VERSION);
        let switches = content.into_iter().flat_map(|content| content.switches);
        Self { path: Some(path), switches: switches.map(Unanswered::from).collect() }
    }

    /// Does nothing if the file has these switches.
    pub(crate) fn save(&mut self, switches: Vec<Unanswered>) {
        let Some(path) = self.path.as_ref().filter(|_| switches != self.switches) else { return };
        let entries = switches.iter().map(Entry::from).collect();
        let content = Content { version: VERSION, switches: entries };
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
