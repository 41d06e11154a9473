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
use swarm_proto::endpoints::EndpointRecord;
use swarm_proto::id::ContainerId;
use swarm_proto::network::recipient;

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
    pub(crate) container_id: ContainerId,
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
    /// The hash of its service's ID, or of its own if it has no service. None if an older daemon has connected it.
    #[serde(default)]
    pub(crate) recipient: Option<u64>,
    #[serde(default)]
    pub(crate) routing: OwnRouting,
}

impl Local {
    /// Whether this is the container that a record of its address describes. Restored managers may mean an earlier one.
    /// `service` is the record's [`service_recipient`].
    pub(crate) fn is_meant_by(&self, service: Option<u64>) -> bool {
        self.recipient
            .is_none_or(|own| own == service.unwrap_or_else(|| recipient(&self.container_id)))
    }

    pub(crate) fn save(&self, directory: &Path) -> Result<()> {
        let path = self.path(directory);
        let write =
            || file::replace(&path, &serde_json::to_vec(self)?, 0o600, Durability::ProcessCrash);
        write().map_err(error::file(&path))
    }

    pub(crate) fn delete(&self, directory: &Path) {
        // The next daemon removes a file that no container claims.
        let _ = fs::remove_file(self.path(directory));
    }

    fn path(&self, directory: &Path) -> PathBuf {
        directory.join(format!("{}.json", self.attachment.ipv4))
    }
}

/// The recipient that a container would be with this record.
pub(crate) fn recipient_of(record: Option<&EndpointRecord>, container_id: &str) -> u64 {
    let service = record.and_then(|record| service_recipient(&record.service_id));
    service.unwrap_or_else(|| recipient(container_id))
}

/// The recipient of a service's tasks. Attached containers have an empty service ID, and a recipient each.
pub(crate) fn service_recipient(service_id: &str) -> Option<u64> {
    (!service_id.is_empty()).then(|| recipient(service_id))
}

/// Reads the files in a network's directory.
pub(crate) fn load(directory: &Path) -> Locals {
    let paths = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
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
