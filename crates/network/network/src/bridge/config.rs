//! The settings of a bridge.

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use parking_lot::Mutex;

use super::GatewayMode;
use crate::ports::PortTable;

/// The bridge's configuration.
#[derive(Debug, Clone)]
pub struct BridgeConfig {
    /// The interface's name.
    pub name: String,
    /// The bridge's address and subnet. If unset, the first private range that overlaps with nothing on the host.
    pub bip: Option<Ipv4Net>,
    /// Whether containers get IPv4 addresses.
    pub has_ipv4: bool,
    /// The bridge's IPv6 address and subnet, if it has IPv6.
    pub ipv6: Option<Ipv6Net>,
    /// How other networks reach the containers over IPv4.
    pub mode_v4: GatewayMode,
    /// The same for IPv6.
    pub mode_v6: GatewayMode,
    /// Whether the gateway's IPv4 address belongs to a router that the user attaches, instead of the bridge.
    pub inhibit_ipv4: bool,
    /// Whether addresses that the bridge already has stay beside its own.
    pub keeps_addresses: bool,
    /// Who may reach published ports at the containers' own addresses, although the mode is `nat`.
    pub direct_access: DirectAccess,
    /// The host's addresses that replace those of containers. By default, that of the outgoing interface does.
    pub outgoing_addresses: Vec<IpAddr>,
    /// Whether the bridge has packet rules. Without them, nothing is masqueraded or filtered, and the containers'
    /// proxies serve all published ports.
    pub has_rules: bool,
    /// The parts of the subnets from which containers get addresses unless they ask for one; by default all.
    pub ranges: Vec<IpNet>,
    /// Addresses that no container gets.
    pub reserved: Vec<IpAddr>,
    /// Whether all traffic between the bridge and other networks is dropped.
    pub internal: bool,
    /// The host's published ports. All bridges of a daemon share them.
    pub ports: Arc<Mutex<PortTable>>,
    /// The maximum packet size.
    pub mtu: u32,
    /// Whether containers on the bridge may communicate with each other.
    pub icc: bool,
    /// Whether their traffic to outside networks gets the host's address.
    pub ip_masq: bool,
    /// Whether to turn on forwarding in the kernel.
    pub ip_forward: bool,
    /// The ranges from which a subnet is chosen, each with the length of its prefixes. Empty for Docker's.
    pub pools: Vec<(IpNet, u8)>,
    /// The directory of the state file; created if it is missing.
    pub state_dir: PathBuf,
}

/// Who may reach published ports at the containers' own addresses.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum DirectAccess {
    /// Only the host itself.
    #[default]
    Nobody,
    /// Whoever is behind these interfaces of the host.
    Interfaces(Vec<String>),
    /// Every host with a route.
    Everybody,
}

impl BridgeConfig {
    /// Whether the bridge itself has an IPv4 address.
    pub(super) fn has_address_v4(&self) -> bool {
        self.has_ipv4 && !self.inhibit_ipv4 && self.mode_v4 != GatewayMode::Isolated
    }

    /// Whether containers have a gateway for IPv4, whose address none of them may get.
    pub fn has_gateway_v4(&self) -> bool {
        self.has_address_v4() || (self.has_ipv4 && !self.internal)
    }

    /// Whether the bridge has an IPv6 address, which is the containers' gateway.
    pub fn has_gateway_v6(&self) -> bool {
        self.ipv6.is_some() && self.mode_v6 != GatewayMode::Isolated
    }

    /// Docker's defaults, on a bridge named `swarm0`.
    pub fn new(state_dir: impl Into<PathBuf>) -> Self {
        Self {
            name: "swarm0".into(),
            bip: None,
            has_ipv4: true,
            ipv6: None,
            mode_v4: GatewayMode::Nat,
            mode_v6: GatewayMode::Nat,
            inhibit_ipv4: false,
            keeps_addresses: false,
            direct_access: DirectAccess::Nobody,
            outgoing_addresses: Vec::new(),
            has_rules: true,
            ranges: Vec::new(),
            reserved: Vec::new(),
            internal: false,
            ports: Arc::default(),
            mtu: 1500,
            icc: true,
            ip_masq: true,
            ip_forward: true,
            pools: Vec::new(),
            state_dir: state_dir.into(),
        }
    }
}
