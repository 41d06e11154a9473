//! The record of a cache entry, which is stored beside its files as `record.json`.

use std::path::Path;
use std::{fs, io};

use serde::{Deserialize, Serialize};
use swarm_docker_values::timestamp;
use swarm_image::Digest;

/// Version of the file's format.
pub(super) const VERSION: u32 = 1;
pub(super) const FILE: &str = "record.json";
/// A description is for people. The text of a step may be as long as the Dockerfile.
const DESCRIPTION_CHARACTERS_MAX: usize = 256;

/// What an entry holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Kind {
    /// What a step has changed, as a layer for overlayfs.
    Snapshot,
    Download,
    Checkout,
    /// The copy of a client's directory.
    Context,
    CacheMount,
}

/// An entry. Times are in nanoseconds since 1970.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) version: u32,
    pub(crate) kind: Kind,
    pub(crate) key: Digest,
    pub(crate) aliases: Vec<Digest>,
    /// The digest of a snapshot's step and of the files that it has read. Unlike the key, it is the same on every node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) content: Option<Digest>,
    /// The step has run because of `--no-cache`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_forced: bool,
    pub(crate) description: String,
    /// The ID of the snapshot below. Without it, this one is never found again.
    pub(crate) parent: Option<String>,
    pub(crate) size_bytes: u64,
    pub(crate) is_empty: bool,
    pub(crate) created: u64,
    pub(crate) last_used: u64,
    pub(crate) use_count: u64,
    /// The layer that was made of a snapshot. It has the files if the entry has none.
    pub(crate) layer: Option<Layer>,
    /// The boot in which the files were written, until they have reached the disk. No other boot can trust them.
    pub(crate) unflushed_in: Option<String>,
    /// A directory that changes is not used again.
    pub(crate) is_retired: bool,
}

/// A layer of the image store.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Layer {
    pub(crate) diff_id: Digest,
    pub(crate) chain: Digest,
}

impl Kind {
    /// Whether builds change the files.
    pub(super) fn is_mutable(self) -> bool {
        matches!(self, Self::Context | Self::CacheMount)
    }

    /// Whether a power cut makes the entry unusable until it is flushed. Programs cope with a damaged cache of their
    /// own, as they do outside builds.
    pub(super) fn needs_flush(self) -> bool {
        self != Self::CacheMount
    }

    /// BuildKit's name.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Snapshot | Self::Download => "regular",
            Self::Checkout => "source.git.checkout",
            Self::Context => "source.local",
            Self::CacheMount => "exec.cachemount",
        }
    }
}

impl Record {
    pub(crate) fn new(kind: Kind, key: Digest, description: &str) -> Self {
        let now = timestamp::now_nanos();
        Self {
            version: VERSION,
            kind,
            key,
            aliases: Vec::new(),
            content: None,
            is_forced: false,
            description: shortened(description),
            parent: None,
            size_bytes: 0,
            is_empty: false,
            created: now,
            last_used: now,
            use_count: 0,
            layer: None,
            unflushed_in: None,
            is_retired: false,
        }
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &Digest> {
        std::iter::once(&self.key).chain(&self.aliases)
    }

    /// Replaces the file without waiting for the disk. If a power cut damages it, the entry is dropped.
    pub(super) fn save(&self, directory: &Path) -> io::Result<()> {
        let new = directory.join("record.new");
        fs::write(&new, serde_json::to_vec(self)?)?;
        fs::rename(new, directory.join(FILE))
    }
}

/// As much of a description as a record keeps.
pub(super) fn shortened(description: &str) -> String {
    description.chars().take(DESCRIPTION_CHARACTERS_MAX).collect()
}
