//! What a client asks to be built.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bollard_stubs::models::HostConfig;

use crate::{Built, CacheOptions, Upload};

/// A build of a Dockerfile.
pub struct Request {
    /// The main context.
    pub context: Context,
    /// The Dockerfile's path; `None` tries `Dockerfile`, then `dockerfile`.
    pub dockerfile: Option<String>,
    /// Where that path starts, if not in the main context.
    pub dockerfile_context: Option<Context>,
    /// The contexts of `--build-context`.
    pub contexts: BTreeMap<String, Context>,
    /// The stage to build; the last one by default.
    pub target: Option<String>,
    /// The values of `--build-arg`.
    pub arguments: BTreeMap<String, String>,
    /// The values of `--label`.
    pub labels: BTreeMap<String, String>,
    /// The stages that ignore the cache. An empty list means all of them.
    pub no_cache: Option<Vec<String>>,
    /// The caches of other builds.
    pub cache: CacheOptions,
    /// Whether base images are pulled even if the node has them.
    pub pull: bool,
    /// The platform to build for; this machine's by default.
    pub platform: Option<String>,
    /// The settings of the steps' containers. Only the network mode, extra hosts, limits, ulimits, `/dev/shm` and the
    /// cgroup parent are used.
    pub host: HostConfig,
    /// The host name of the steps' containers.
    pub hostname: Option<String>,
    /// What the client allows the Dockerfile to ask for.
    pub entitlements: BTreeSet<Entitlement>,
    /// Whether one step runs at a time, in the order of the file, so that their output does not mix.
    pub is_sequential: bool,
}

/// A source of files.
#[derive(Clone)]
pub enum Context {
    /// A directory of the client, by its name there.
    Directory(String),
    /// What the client has uploaded.
    Upload(Arc<Upload>),
    /// A Git repository, or the URL of an archive or of a Dockerfile.
    Remote(String),
    /// An image.
    Image(String),
    /// The result of another build.
    Built(Arc<Built>),
}

/// A privilege of `RUN` that both the client and the daemon must grant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Entitlement {
    /// `--network=host`.
    NetworkHost,
    /// `--security=insecure`.
    SecurityInsecure,
    /// `--device`.
    Device,
}

impl Request {
    /// A build with default options.
    pub fn new(context: Context) -> Self {
        Self {
            context,
            dockerfile: None,
            dockerfile_context: None,
            contexts: BTreeMap::new(),
            target: None,
            arguments: BTreeMap::new(),
            labels: BTreeMap::new(),
            no_cache: None,
            cache: CacheOptions::default(),
            pull: false,
            platform: None,
            host: HostConfig::default(),
            hostname: None,
            entitlements: BTreeSet::new(),
            is_sequential: false,
        }
    }
}

impl Entitlement {
    /// All of them.
    pub const ALL: [Self; 3] = [Self::NetworkHost, Self::SecurityInsecure, Self::Device];

    /// Its name in `--allow`.
    pub fn name(self) -> &'static str {
        match self {
            Self::NetworkHost => "network.host",
            Self::SecurityInsecure => "security.insecure",
            Self::Device => "device",
        }
    }
}
