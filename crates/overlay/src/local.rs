//! The containers of this node on a network, and their files.
//!
//! The files describe the state of the kernel, which a power cut erases. So they are not synced.

use std::collections::BTreeMap;
use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use swarm_base::file::{self, Durability};
use swarm_network::Attachment;

use crate::own_routing::OwnRouting;
use crate::{Result, error};

/// The version of the format. Files with another version are ignored.
pub(crate) const VERSION: u32 = 1;

/// The containers on one network, by address.
pub(crate) type Locals = BTreeMap<Ipv4Addr, Local>;

/// A container of this node on one network.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Local {
    pub(crate) version: u32,
    pub(crate) container_id: String,
    pub(crate) attachment: Attachment,
    /// On the ingress network: all addresses of the container, with their prefixes.
    pub(crate) addresses: Vec<IpNet>,
    /// Whether the node itself knows that the container can take connections, or that it can't. The managers may not
    /// know yet.
    #[serde(default)]
    pub(crate) is_ready: Option<bool>,
    /// The container's network namespace. None if an older daemon has connected it.
    #[serde(default)]
    pub(crate) netns: Option<PathBuf>,
    #[serde(default)]
    pub(crate) routing: OwnRouting,
}

impl Local {
    pub(crate) fn save(&self, folder: &Path) -> Result<()> {
        let path = self.path(folder);
        let write =
            || file::replace(&path, &serde_json::to_vec(self)?, 0o600, Durability::ProcessCrash);
        write().map_err(error::file(&path))
    }

    pub(crate) fn delete(&self, folder: &Path) {
        // The next daemon removes a file that no container claims.
        let _ = fs::remove_file(self.path(folder));
    }

    fn path(&self, folder: &Path) -> PathBuf {
        folder.join(format!("{}.json", self.attachment.ipv4))
    }
}

/// Reads the files in a network's folder.
pub(crate) fn load(folder: &Path) -> Locals {
    let paths = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    let paths = paths.filter(|path| path.extension().is_some_and(|extension| extension == "json"));
    let read = |path: PathBuf| {
        let local = fs::read(&path).ok().and_then(|text| serde_json::from_slice(&text).ok());
        let local = local.filter(|local: &Local| local.version == VERSION);
        if local.is_none() {
            tracing::warn!(path = %path.display(), "ignoring an endpoint's file that can't be read");
        }
        local
    };
    paths.filter_map(read).map(|local| (local.attachment.ipv4, local)).collect()
}
