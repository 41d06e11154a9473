//! Finds out whether this machine can run overlay networks, by building the parts of a router in a scratch namespace.

use std::fmt::Display;
use std::io::ErrorKind;
use std::net::Ipv4Addr;
use std::os::fd::AsRawFd;
use std::path::Path;

use ipnet::Ipv4Net;
use swarm_base::log::causes;
use swarm_network::netlink::{Netlink, NewLink, Vxlan};
use swarm_network::{netns, nft, sysctl};
use swarm_wireguard::PrivateKey;

use super::{GATEWAY_MAC, esp};
use crate::definition::Definition;
use crate::plan::{TUNNEL, ruleset};

/// What a machine lacks, as sentences for users. An error is empty if it lacks nothing for that purpose.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Support {
    /// For any overlay network.
    pub overlay_error: String,
    /// For those with IPv6.
    pub ipv6_error: String,
    /// For encrypted ones.
    pub encryption_error: String,
    /// For encrypted ones that span stock engines.
    pub esp_error: String,
    /// The public key for encrypted networks, and for what the node says of its tasks; empty if it has none.
    pub wireguard_key: Vec<u8>,
}

impl Support {
    /// The lines for `docker info`.
    pub fn warnings(&self) -> Vec<String> {
        let errors = [
            ("overlay networks and ingress ports", &self.overlay_error),
            ("overlay networks with IPv6", &self.ipv6_error),
            ("encrypted overlay networks", &self.encryption_error),
        ];
        let errors = errors.into_iter().filter(|(_, error)| !error.is_empty());
        errors
            .map(|(what, error)| format!("WARNING: {what} do not work on this node: {error}"))
            .collect()
    }

    /// Takes some tens of milliseconds, or many seconds on a small machine that has to load kernel modules.
    pub(crate) fn probe(directory: &Path, key_path: &Path) -> Self {
        let path = directory.join("probe.netns");
        let made = netns::remove(&path).and_then(|()| netns::create(&path));
        let tried = made.and_then(|()| netns::run_in(&path, || try_parts(&path)));
        let tun = netns::run_in(&path, swarm_wireguard::check_support);
        let esp = netns::run_in(&path, try_esp);
        let _ = netns::remove(&path);
        let has_ipv6 = sysctl::exists("ipv6");
        let key = PrivateKey::load_or_create(key_path)
            .map_err(|error| format!("no key for WireGuard: {error}"));
        Self {
            overlay_error: failure(tried).unwrap_or_default(),
            ipv6_error: if has_ipv6 { "" } else { "the kernel has no IPv6" }.to_owned(),
            wireguard_key: key.iter().flat_map(PrivateKey::public_key).collect(),
            encryption_error: failure(tun).or(key.err()).unwrap_or_default(),
            esp_error: failure(esp).unwrap_or_default(),
        }
    }
}

/// The message of a check that ran in a namespace, if entering the namespace or the check itself failed.
fn failure(outcome: Result<Result<(), impl Display>, swarm_network::Error>) -> Option<String> {
    match outcome {
        Ok(checked) => checked.err().map(|error| error.to_string()),
        Err(error) => Some(causes(&error)),
    }
}

/// What a router needs and this machine lacks.
#[derive(Debug, thiserror::Error)]
enum MissingPart {
    #[error("the command nft is not installed")]
    Nft,
    #[error(transparent)]
    NewerNft(swarm_network::Error),
    #[error("the kernel has no {0}")]
    KernelFeature(&'static str),
    #[error("a security policy, such as that of SELinux, keeps the daemon from using IPsec")]
    IpsecPermission,
}

fn try_esp() -> Result<(), MissingPart> {
    esp::try_kernel().map_err(|error| {
        tracing::debug!(error = causes(&error), "encrypted networks can't span Docker Engines");
        match error {
            swarm_network::Error::Netlink { source, .. }
                if source.kind() == ErrorKind::PermissionDenied =>
            {
                MissingPart::IpsecPermission
            }
            _ => MissingPart::KernelFeature("ESP, which Docker Engines use for encryption"),
        }
    })
}

fn try_parts(path: &Path) -> Result<(), MissingPart> {
    let lacks = |what: &'static str| {
        move |error: swarm_network::Error| match error {
            swarm_network::Error::NftMissing => MissingPart::Nft,
            swarm_network::Error::NftOutdated(_) => MissingPart::NewerNft(error),
            error => {
                tracing::warn!(error = causes(&error), "overlay networks need {what}");
                MissingPart::KernelFeature(what)
            }
        }
    };
    let namespace = netns::open(path).map_err(lacks("network namespaces"))?;
    let mut netlink = Netlink::open().map_err(lacks("netlink"))?;
    let link = |name| NewLink { name, mac: GATEWAY_MAC, netns: namespace.as_raw_fd() };
    let local = Ipv4Addr::UNSPECIFIED.into();
    let vxlan = Vxlan { link: link(TUNNEL), vni: 1, port: 1, source_port: None, local, mtu: 1450 };
    netlink.add_vxlan(&vxlan).map_err(lacks("VXLAN"))?;
    let [near, far] = ruleset::RETURN_LINK;
    netlink.add_veth_between(link(near), link(far), 1450).map_err(lacks("veth"))?;
    let definition = Definition {
        vni: 1,
        further_vnis: Vec::new(),
        gateways: vec![Ipv4Net::new_assert(Ipv4Addr::new(10, 0, 0, 1), 24)],
        gateway_v6: None,
        is_ingress: true,
        is_encrypted: false,
        conversion: None,
        wireguard_mtu: None,
        has_esp: false,
        mtu: None,
    };
    let script = ruleset::router(&definition)
        + &ruleset::arrivals(&definition)
        + &ruleset::return_path(&definition);
    nft::apply(&script).map_err(lacks("nftables with NAT, zones and the family netdev"))
}
