//! What defines a network. User-defined ones are stored as `network/definitions/<id>.json`.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use serde::{Deserialize, Serialize};
use swarm_docker_values::timestamp;

use super::addressing::Subnet;

/// The newest version of the file's format. A network is written in the oldest one that can express it.
pub(super) const VERSION: u32 = 3;

/// The name of the default network, and of its driver.
pub const BRIDGE: &str = "bridge";
pub(crate) const HOST: &str = "host";
pub(crate) const NONE: &str = "none";

/// Whether this is the name of a network that every node has.
pub fn is_predefined(name: &str) -> bool {
    [BRIDGE, HOST, NONE].contains(&name)
}

/// A network's settings, which never change.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Definition {
    pub(super) version: u32,
    pub(crate) id: String,
    pub(crate) name: String,
    /// RFC 3339.
    pub(crate) created: String,
    pub(crate) driver: String,
    /// The network belongs to the swarm, and exists on this node while tasks use it.
    pub(crate) of_swarm: bool,
    pub(crate) internal: bool,
    pub(crate) attachable: bool,
    /// Only an overlay network can be the ingress network, and those are not stored.
    #[serde(skip)]
    pub(crate) ingress: bool,
    /// The network only holds settings for others.
    #[serde(default)]
    pub(crate) config_only: bool,
    /// The name of the network whose settings were copied.
    #[serde(default)]
    pub(crate) config_from: Option<String>,
    /// Whether the network needs a subnet for IPv6, even if it names none.
    #[serde(default)]
    pub(crate) enable_ipv6: bool,
    /// Whether containers get no IPv4 address.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) disable_ipv4: bool,
    /// Whether the request said so, one way or the other. The daemon's default options apply otherwise.
    #[serde(skip)]
    pub(super) has_chosen_ipv4: bool,
    /// A bridge has at most one for each address family, IPv4 first.
    pub(crate) subnets: Vec<Subnet>,
    pub(crate) ipam_options: Option<HashMap<String, String>>,
    pub(crate) options: HashMap<String, String>,
    pub(crate) labels: HashMap<String, String>,
}

impl Definition {
    /// A predefined network. Its ID is constant for an engine and differs between engines.
    pub(super) fn predefined(engine_id: &str, name: &str, driver: &str) -> Self {
        let part = |index: u8| {
            let mut hasher = DefaultHasher::new();
            (engine_id, name, index).hash(&mut hasher);
            format!("{:016x}", hasher.finish())
        };
        Self {
            id: (0..4).map(part).collect(),
            name: name.to_owned(),
            created: timestamp::ZERO.to_owned(),
            driver: driver.to_owned(),
            ..Self::default()
        }
    }

    /// The version for the network's file. Readers of version 1 take every network for a bridge, and those of version 2
    /// give every network IPv4.
    pub(super) fn oldest_version(&self) -> u32 {
        if self.disable_ipv4 {
            3
        } else if self.driver == BRIDGE {
            1
        } else {
            2
        }
    }

    pub(crate) fn has_ipv6(&self) -> bool {
        self.enable_ipv6 || self.subnets.iter().any(Subnet::is_ipv6)
    }
}
