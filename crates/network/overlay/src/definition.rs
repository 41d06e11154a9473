//! The settings of a network that matter to a node, and the addresses that follow from them. Pure.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use serde::{Deserialize, Serialize};
use swarm_proto::network::{MTU_OPTION, VNI_OPTION};
use swarm_proto::v1::Network;

use crate::links::Scope;
use crate::plan::{ESP_TUNNEL, TUNNEL, WIREGUARD_TUNNEL};
use crate::view::OverlayView;
use crate::{Error, Result};

/// An IPv6 address ends with the 32 bits of the IPv4 address.
const IPV6_PREFIX_MAX: u8 = 96;

/// The way that a network's packets take between nodes. Each has a UDP port, and can fail without the other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Path {
    Plain,
    Encrypted,
}

impl Path {
    pub(crate) fn other(self) -> Self {
        if self == Self::Plain { Self::Encrypted } else { Self::Plain }
    }
}

/// How far a router that was built with a plain tunnel has come since its network asked for encryption.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Conversion {
    UnderWay,
    /// The plain tunnel accepts nothing any more.
    Done,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Definition {
    pub(crate) vni: u32,
    /// Stock engines use an identifier for each subnet. These are for the subnets after the first, if the network can
    /// have such nodes.
    pub(crate) further_vnis: Vec<u32>,
    /// The gateways, with the prefixes of their subnets. There is at least one.
    pub(crate) gateways: Vec<Ipv4Net>,
    pub(crate) gateway_v6: Option<Ipv6Net>,
    pub(crate) is_ingress: bool,
    /// Whether the router has no plain tunnel, so that [`TUNNEL`] leads through WireGuard.
    pub(crate) is_encrypted: bool,
    /// Set if the network asks for encryption, but the router is older than that wish. A new router would lose packets.
    pub(crate) conversion: Option<Conversion>,
    /// If the router uses WireGuard: the largest packet that passes there in one piece.
    pub(crate) wireguard_mtu: Option<u32>,
    /// Whether it also has tunnels through ESP, for the nodes that are known from Docker's gossip.
    pub(crate) has_esp: bool,
    /// The user's limit for outer packets.
    pub(crate) mtu: Option<u32>,
}

impl Definition {
    pub(crate) fn of(network: &Network) -> Result<Self> {
        let vnis = network.option(VNI_OPTION).unwrap_or_default().split(',');
        let mut vnis = vnis.map_while(|vni| vni.parse().ok());
        let mut gateways = Vec::new();
        let mut gateway_v6 = None;
        for config in network.ipam.iter().flat_map(|ipam| &ipam.configs) {
            let subnet: IpNet = config.subnet.parse().map_err(|_| Error::Definition("subnet"))?;
            let gateway = config.gateway.parse().ok().filter(|gateway| subnet.contains(gateway));
            match gateway.ok_or(Error::Definition("gateway"))? {
                IpAddr::V4(gateway) => gateways.extend(Ipv4Net::new(gateway, subnet.prefix_len())),
                IpAddr::V6(gateway) if subnet.prefix_len() <= IPV6_PREFIX_MAX => {
                    gateway_v6 = gateway_v6.or(Ipv6Net::new(gateway, subnet.prefix_len()).ok());
                }
                IpAddr::V6(_) => {}
            }
        }
        if gateways.is_empty() {
            return Err(Error::Definition("IPv4 subnet"));
        }
        let further = if network.is_shareable() { gateways.len() - 1 } else { 0 };
        Ok(Self {
            vni: vnis.next().ok_or(Error::Definition("VXLAN identifier"))?,
            further_vnis: vnis.take(further).collect(),
            gateways,
            gateway_v6: gateway_v6.filter(|_| network.has_ipv6()),
            is_ingress: network.is_ingress(),
            is_encrypted: network.is_encrypted(),
            conversion: None,
            wireguard_mtu: None,
            has_esp: false,
            mtu: network.option(MTU_OPTION).and_then(|mtu| mtu.parse().ok()).filter(|mtu| *mtu > 0),
        })
    }

    /// The settings on a node with this view.
    pub(crate) fn in_view(network: &Network, view: &OverlayView) -> Result<Self> {
        let has_esp =
            network.is_encrypted() && network.is_shareable() && !view.ipsec_keys().is_empty();
        Ok(Self { has_esp, ..Self::of(network)? })
    }

    /// The identifier of each subnet.
    pub(crate) fn vnis(&self) -> impl Iterator<Item = u32> {
        std::iter::once(self.vni).chain(self.further_vnis.iter().copied())
    }

    /// The names and identifiers of the VXLAN devices that lead to stock engines, one for each subnet.
    fn stock_tunnels(&self) -> impl Iterator<Item = (String, u32)> {
        let vnis = self.vnis().filter(|_| !self.is_encrypted || self.has_esp);
        vnis.zip(1..).map(|(vni, number)| match number {
            _ if self.is_encrypted => (format!("{ESP_TUNNEL}{number}"), vni),
            1 => (TUNNEL.to_owned(), vni),
            _ => (format!("{TUNNEL}{number}"), vni),
        })
    }

    /// Whether the router has [`WIREGUARD_TUNNEL`] beside its plain tunnel.
    pub(crate) fn has_both_paths(&self) -> bool {
        !self.is_encrypted && self.wireguard_mtu.is_some()
    }

    /// The name of the VXLAN device that leads to our other nodes on a path, if the router has it.
    pub(crate) fn device(&self, path: Path) -> Option<&'static str> {
        if path == self.path() {
            return Some(TUNNEL);
        }
        self.has_both_paths().then_some(WIREGUARD_TUNNEL)
    }

    /// The links that the network with this ID takes.
    pub(crate) fn scope(&self, id: &str) -> Scope {
        let asks = self.is_encrypted || self.conversion.is_some();
        if asks { Scope::Network(id.into()) } else { Scope::Ordinary }
    }

    /// The names and identifiers of the VXLAN devices for stock engines beside [`TUNNEL`].
    pub(crate) fn further_tunnels(&self) -> impl Iterator<Item = (String, u32)> {
        self.stock_tunnels().filter(|(name, _)| name != TUNNEL)
    }

    /// The name of the VXLAN device on which stock engines expect the frames for an address.
    pub(crate) fn tunnel_to(&self, address: Ipv4Addr) -> Option<String> {
        let mut tunnels = self.stock_tunnels().zip(&self.gateways);
        let found = tunnels.find(|(_, subnet)| subnet.contains(&address));
        found
            .map(|(tunnel, _)| tunnel)
            .or_else(|| self.stock_tunnels().next())
            .map(|(name, _)| name)
    }

    /// The path of [`TUNNEL`]. Nodes watch each other once for all networks that have the same.
    pub(crate) fn path(&self) -> Path {
        if self.is_encrypted { Path::Encrypted } else { Path::Plain }
    }

    pub(crate) fn has_ipv6(&self) -> bool {
        self.gateway_v6.is_some()
    }

    /// For each of the network's address families, whether it is IPv6.
    pub(crate) fn families(&self) -> impl Iterator<Item = bool> + use<> {
        std::iter::once(false).chain(self.has_ipv6().then_some(true))
    }

    /// The first gateway of a family.
    pub(crate) fn gateway(&self, is_ipv6: bool) -> IpAddr {
        match self.gateway_v6.filter(|_| is_ipv6) {
            Some(gateway) => gateway.addr().into(),
            None => self.gateways[0].addr().into(),
        }
    }

    /// All gateways with their prefixes, IPv4 first.
    pub(crate) fn all_gateways(&self) -> impl Iterator<Item = IpNet> {
        self.gateways.iter().copied().map(IpNet::V4).chain(self.gateway_v6.map(IpNet::V6))
    }

    /// The IPv6 address that belongs to an IPv4 address, with the subnet's prefix.
    pub(crate) fn ipv6(&self, address: Ipv4Addr) -> Option<Ipv6Net> {
        let subnet = self.gateway_v6?;
        let bits = subnet.network().to_bits() | u128::from(address.to_bits());
        Ipv6Net::new(Ipv6Addr::from_bits(bits), subnet.prefix_len()).ok()
    }

    /// An IPv4 address in one of the network's families.
    pub(crate) fn address(&self, address: Ipv4Addr, is_ipv6: bool) -> IpAddr {
        self.ipv6(address).filter(|_| is_ipv6).map_or(address.into(), |ipv6| ipv6.addr().into())
    }

    /// An IPv4 address in all of the network's families.
    pub(crate) fn addresses(&self, address: Ipv4Addr) -> impl Iterator<Item = IpAddr> {
        self.families().map(move |is_ipv6| self.address(address, is_ipv6))
    }
}

#[cfg(test)]
mod tests {
    use swarm_proto::network::ENCRYPTED_OPTION;
    use swarm_proto::v1::{Driver, IpamConfig, IpamOptions, NetworkSpec};

    use super::*;

    const VNI: (&str, &str) = (VNI_OPTION, "4097");
    const IPV4: (&str, &str) = ("10.0.0.0/24", "10.0.0.1");
    const IPV6: (&str, &str) = ("fd00::/64", "fd00::1");

    /// A network with these subnets and their gateways, and these options of the driver.
    fn network(subnets: &[(&str, &str)], options: &[(&str, &str)], ipv6_enabled: bool) -> Network {
        let configs = subnets.iter().map(|&(subnet, gateway)| IpamConfig {
            subnet: subnet.into(),
            gateway: gateway.into(),
            ..IpamConfig::default()
        });
        let options = options.iter().map(|&(key, value)| (key.into(), value.into())).collect();
        Network {
            spec: Some(NetworkSpec { ipv6_enabled, ..NetworkSpec::default() }),
            driver_state: Some(Driver { name: "overlay".into(), options }),
            ipam: Some(IpamOptions { configs: configs.collect(), driver: None }),
            ..Network::default()
        }
    }

    fn joined(items: impl Iterator<Item = impl ToString>) -> String {
        items.map(|item| item.to_string()).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_network_has_all_ipv4_gateways_and_the_first_usable_ipv6_one() {
        let second = ("10.1.0.0/16", "10.1.0.9");
        let smallest = ("fd01::/96", "fd01::1");
        let too_small = ("fd02::/97", "fd02::1");
        for (subnets, ipv6_enabled, expect) in [
            (vec![IPV4, second], false, "10.0.0.1/24 10.1.0.9/16"),
            (vec![IPV6, IPV4], true, "10.0.0.1/24 fd00::1/64"),
            (vec![IPV4, IPV6], false, "10.0.0.1/24"),
            (vec![IPV4, smallest, IPV6], true, "10.0.0.1/24 fd01::1/96"),
            (vec![IPV4, too_small], true, "10.0.0.1/24"),
            (vec![IPV4, too_small, IPV6], true, "10.0.0.1/24 fd00::1/64"),
        ] {
            let definition = Definition::of(&network(&subnets, &[VNI], ipv6_enabled)).unwrap();
            assert_eq!(joined(definition.all_gateways()), expect, "{subnets:?}");
        }
    }

    #[test]
    fn an_unusable_network_is_refused_with_what_it_lacks() {
        for (subnets, options, lacking) in [
            (vec![], vec![VNI], "IPv4 subnet"),
            (vec![IPV6], vec![VNI], "IPv4 subnet"),
            (vec![("10.0.0.0", "10.0.0.1")], vec![VNI], "subnet"),
            (vec![("10.0.0.0/24", "")], vec![VNI], "gateway"),
            (vec![("10.0.0.0/24", "10.0.1.1")], vec![VNI], "gateway"),
            (vec![("10.0.0.0/24", "fd00::1")], vec![VNI], "gateway"),
            (vec![IPV4], vec![], "VXLAN identifier"),
            (vec![IPV4], vec![(VNI_OPTION, "x,4097")], "VXLAN identifier"),
        ] {
            let error = Definition::of(&network(&subnets, &options, true)).unwrap_err();
            let expect = format!("the network has no valid {lacking}");
            assert_eq!(error.to_string(), expect, "{subnets:?} {options:?}");
        }
    }

    #[test]
    fn options_give_the_identifier_the_mtu_and_the_path() {
        for (options, expect) in [
            (vec![(VNI_OPTION, "5000,5001")], (5000, None, Path::Plain)),
            (vec![VNI, (MTU_OPTION, "1400")], (4097, Some(1400), Path::Plain)),
            (vec![VNI, (MTU_OPTION, "0")], (4097, None, Path::Plain)),
            (vec![VNI, (MTU_OPTION, "large")], (4097, None, Path::Plain)),
            (vec![VNI, (ENCRYPTED_OPTION, "")], (4097, None, Path::Encrypted)),
        ] {
            let definition = Definition::of(&network(&[IPV4], &options, false)).unwrap();
            assert_eq!((definition.vni, definition.mtu, definition.path()), expect, "{options:?}");
        }
    }

    #[test]
    fn an_ipv6_address_ends_with_the_ipv4_address() {
        for (ipv6_enabled, addresses, gateway) in
            [(true, "10.0.0.17 fd00::a00:11", "fd00::1"), (false, "10.0.0.17", "10.0.0.1")]
        {
            let definition = Definition::of(&network(&[IPV4, IPV6], &[VNI], ipv6_enabled)).unwrap();
            assert_eq!(joined(definition.addresses(Ipv4Addr::new(10, 0, 0, 17))), addresses);
            assert_eq!(definition.gateway(true).to_string(), gateway);
        }
    }
}
