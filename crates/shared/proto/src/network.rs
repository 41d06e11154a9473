//! Reads the fields of a network that managers and nodes must understand in the same way.

use std::hash::Hasher as _;

use fnv::FnvHasher;

use crate::v1::{Cluster, Network};

/// The name of the driver whose networks span nodes.
pub const OVERLAY: &str = "overlay";

/// The port that IANA assigns to VXLAN, for clusters that set none.
pub const VXLAN_PORT: u32 = 4789;

/// The name of each node's bridge through which containers on overlay networks reach the outside.
pub const GATEWAY_BRIDGE: &str = "docker_gwbridge";

/// The option in a network's driver state that lists its VXLAN identifiers, one for each subnet.
pub const VNI_OPTION: &str = "com.docker.network.driver.overlay.vxlanid_list";

/// The option that asks for encryption. As in Docker, its value does not matter.
pub const ENCRYPTED_OPTION: &str = "encrypted";

/// The option that limits the size of packets.
pub const MTU_OPTION: &str = "com.docker.network.driver.mtu";

/// The number that a node uses for itself while no leader of ours has given it one.
pub const UNNUMBERED: u32 = 65_535;

/// What keeps an overlay network from spanning our nodes and stock engines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Feature {
    /// It is encrypted, and our nodes lack ESP.
    Encryption,
    /// It has IPv6 addresses.
    Ipv6,
}

impl Feature {
    /// What users call it, in the plural.
    pub fn name(self) -> &'static str {
        match self {
            Self::Encryption => "encrypted networks",
            Self::Ipv6 => "overlay networks with IPv6",
        }
    }
}

/// The `recipient` in the endpoints of a service or an attached container: the FNV-1a hash of its ID.
pub fn recipient(id: &str) -> u64 {
    let mut hasher = FnvHasher::default();
    hasher.write(id.as_bytes());
    hasher.finish()
}

impl Network {
    /// Whether the network has the driver `overlay`, which is the default in a swarm.
    pub fn is_overlay(&self) -> bool {
        let driver = self.driver_state.as_ref().or(self.requested_driver());
        driver.is_none_or(|driver| [OVERLAY, ""].contains(&driver.name.as_str()))
    }

    /// Whether this is the network of published ports.
    pub fn is_ingress(&self) -> bool {
        self.spec.as_ref().is_some_and(|spec| spec.ingress)
    }

    /// Whether the network has IPv6 addresses too.
    pub fn has_ipv6(&self) -> bool {
        self.spec.as_ref().is_some_and(|spec| spec.ipv6_enabled)
    }

    /// Whether its traffic between nodes is encrypted.
    pub fn is_encrypted(&self) -> bool {
        self.option(ENCRYPTED_OPTION).is_some()
    }

    /// Why tasks on our nodes and on stock engines can't share this overlay network; `None` if they can.
    pub fn unshared_feature(&self, has_esp: bool) -> Option<Feature> {
        let features = [
            (self.has_ipv6(), Feature::Ipv6),
            (self.is_encrypted() && !has_esp, Feature::Encryption),
        ];
        features.into_iter().find_map(|(has, feature)| has.then_some(feature))
    }

    /// Whether this overlay network can span stock engines, given suitable kernels.
    pub fn is_shareable(&self) -> bool {
        self.unshared_feature(true).is_none()
    }

    /// The value of a driver's option.
    pub fn option(&self, key: &str) -> Option<&str> {
        let mut drivers = self.driver_state.iter().chain(self.requested_driver());
        drivers.find_map(|driver| driver.options.get(key)).map(String::as_str)
    }

    fn requested_driver(&self) -> Option<&crate::v1::Driver> {
        self.spec.as_ref()?.driver_config.as_ref()
    }
}

impl Cluster {
    /// The UDP port of VXLAN. WireGuard uses the next one.
    pub fn vxlan_port(&self) -> u32 {
        if self.vxlanudp_port == 0 { VXLAN_PORT } else { self.vxlanudp_port }
    }
}
