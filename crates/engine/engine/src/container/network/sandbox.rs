//! The state of a running container's network namespace, which Docker calls its sandbox.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use swarm_network::Attachment;

use crate::lessor::Lease;

/// Empty while the container does not run, or shares a namespace.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Sandbox {
    /// The endpoints, by the names of their networks. Among them may be the gateway bridge, which users did not ask for.
    pub(crate) attachments: BTreeMap<String, Attachment>,
    /// The addresses on overlay networks, by the names of the networks.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) leases: BTreeMap<String, Lease>,
    /// The name of the ingress network, if the container is on it. It has no names there.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ingress: Option<String>,
    /// The network that has the default route and the published ports.
    pub(crate) gateway: Option<String>,
    /// Whether the container has been given a default route for IPv6.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_ipv6_route: bool,
    /// Whether the embedded DNS server serves the container. This lasts until the container ends, because programs read
    /// `/etc/resolv.conf` once.
    pub(crate) has_resolver: bool,
    /// The environment variables that describe linked containers.
    pub(crate) link_env: Vec<String>,
}
