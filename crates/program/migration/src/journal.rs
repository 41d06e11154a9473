//! `takeover.json` in our data root: what the command may have changed in the swarm. It exists until all is restored.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use serde::{Deserialize, Serialize};
use swarm_base::file::{self, Durability};
use swarm_client::objects::NodeId;

use crate::daemon::Starter;
use crate::plan::Tenant;

pub(crate) const FORMAT_VERSION: u32 = 1;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Journal {
    pub(crate) version: u32,
    pub(crate) node: NodeId,
    pub(crate) is_manager: bool,
    pub(crate) starter: Starter,
    /// The node's availability before; `None` if the user drains the node, since the command knows no manager.
    pub(crate) availability: Option<String>,
    pub(crate) tenants: Vec<Tenant>,
    pub(crate) ports: BTreeSet<u32>,
    /// Whether the tasks have gone. From then on the old daemon may be stopped.
    pub(crate) is_evacuated: bool,
}

impl Journal {
    pub(crate) fn load(data_root: &Path) -> anyhow::Result<Option<Self>> {
        let path = path(data_root);
        let parse = |bytes: Vec<u8>| {
            let journal: Self = serde_json::from_slice(&bytes)?;
            ensure!(journal.version == FORMAT_VERSION, "it has the format {}", journal.version);
            Ok(Some(journal))
        };
        match std::fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            read => read
                .map_err(Into::into)
                .and_then(parse)
                .with_context(|| format!("reading {}", path.display())),
        }
    }

    pub(crate) fn save(&self, data_root: &Path) -> anyhow::Result<()> {
        let path = path(data_root);
        file::replace(&path, &serde_json::to_vec_pretty(self)?, 0o600, Durability::Synced)
            .with_context(|| format!("writing {}", path.display()))
    }

    pub(crate) fn remove(data_root: &Path) -> std::io::Result<()> {
        file::remove(&path(data_root))?;
        file::sync_parent(&path(data_root))
    }
}

fn path(data_root: &Path) -> PathBuf {
    data_root.join("takeover.json")
}
