//! Networks, a service's attachments to them, and its ports.

use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::{Named, is_default, values};

#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct Network {
    pub(crate) name: String,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) external: bool,
    pub(crate) attachable: Option<bool>,
    pub(crate) internal: Option<bool>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) labels: Named<String>,
    #[serde(skip_serializing)]
    pub(crate) driver: String,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) driver_opts: Named<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) ipam: Ipam,
}

#[derive(Clone, Default, PartialEq, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct Ipam {
    pub(crate) driver: Option<String>,
    pub(crate) config: Vec<Pool>,
}

#[derive(Clone, PartialEq, Deserialize, Serialize)]
pub(crate) struct Pool {
    pub(crate) subnet: Option<String>,
}

#[derive(Clone, Default, PartialEq, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct Attachment {
    pub(crate) aliases: Vec<String>,
    #[serde(skip_serializing)]
    pub(crate) ipv4_address: Option<String>,
    /// Only the translation sets these, since a file's own would be those of the bridge driver.
    #[serde(skip_deserializing, skip_serializing_if = "is_default")]
    pub(crate) driver_opts: Named<String>,
}

#[derive(Clone, Default, PartialEq, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct Port {
    pub(crate) host_ip: Option<IpAddr>,
    pub(crate) target: u16,
    #[serde(deserialize_with = "values::first_port")]
    pub(crate) published: Option<u16>,
    pub(crate) protocol: Protocol,
    pub(crate) mode: Option<String>,
}

#[derive(Clone, Copy, Default, PartialEq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Protocol {
    #[default]
    #[serde(alias = "TCP")]
    Tcp,
    #[serde(alias = "UDP")]
    Udp,
    #[serde(alias = "SCTP")]
    Sctp,
}

impl Network {
    pub(crate) fn external(name: &str) -> Self {
        Self { name: name.to_owned(), external: true, ..Self::default() }
    }
}

impl Port {
    /// Whether only the task's own node publishes the port.
    pub(crate) fn is_in_host_mode(&self) -> bool {
        self.mode.as_deref() == Some("host")
    }
}

impl fmt::Display for Protocol {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        self.serialize(formatter)
    }
}
