//! The settings of a network that matter to a node, and the addresses that follow from them. Pure.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use swarm_proto::network::{MTU_OPTION, VNI_OPTION};
use swarm_proto::v1::Network;

use crate::{Error, Result};

/// An IPv6 address ends with the 32 bits of the IPv4 address.
const IPV6_PREFIX_MAX: u8 = 96;

/// The way that a network's packets take between nodes. Each has a UDP port, and can fail without the other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Path {
    Plain,
    Encrypted,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Definition {
    pub(crate) vni: u32,
    /// The gateways, with the prefixes of their subnets. There is at least one.
    pub(crate) gateways: Vec<Ipv4Net>,
    pub(crate) gateway_v6: Option<Ipv6Net>,
    pub(crate) is_ingress: bool,
    pub(crate) is_encrypted: bool,
    /// The user's limit for outer packets.
    pub(crate) mtu: Option<u32>,
}

impl Definition {
    pub(crate) fn of(network: &Network) -> Result<Self> {
        let vni = network.option(VNI_OPTION).and_then(|list| list.split(',').next()?.parse().ok());
        let (mut gateways, mut gateway_v6) = (Vec::new(), None);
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
        Ok(Self {
            vni: vni.ok_or(Error::Definition("VXLAN identifier"))?,
            gateways,
            gateway_v6: gateway_v6.filter(|_| network.has_ipv6()),
            is_ingress: network.is_ingress(),
            is_encrypted: network.is_encrypted(),
            mtu: network.option(MTU_OPTION).and_then(|mtu| mtu.parse().ok()).filter(|mtu| *mtu > 0),
        })
    }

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
