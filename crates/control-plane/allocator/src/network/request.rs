//! Reads and checks what the specification of an overlay network asks for.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::ops::RangeInclusive;

use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use swarm_proto::network::{MTU_OPTION, VNI_OPTION};
use swarm_proto::v1::ipam_config::AddressFamily;
use swarm_proto::v1::network_spec::ConfigFrom;
use swarm_proto::v1::{IpamConfig, NetworkSpec};

use super::{IPAM_DRIVER, NetworkError, vni};

/// Every task has a copy of its networks, and a route for each subnet.
const SUBNETS_MAX: usize = 64;
/// The longest IPv4 prefix leaves the gateway and one more address.
const IPV4_PREFIX_MAX: u8 = 30;
/// The last 32 bits of an IPv6 address are the IPv4 address.
const IPV6_PREFIX_MAX: u8 = 96;
/// From the smallest datagram that every IPv4 host accepts to the largest one.
const MTUS: RangeInclusive<u32> = 576..=65_535;
/// IPv6 does not work on links with a smaller MTU.
const IPV6_MTU_MIN: u32 = 1280;

/// Addresses that cannot be routed to a container: "this network", loopback, multicast, and the link-local ones, which
/// nodes use for their tunnels.
const SPECIAL: [IpNet; 7] = [
    ipv4([0, 0, 0, 0], 8),
    ipv4([127, 0, 0, 0], 8),
    ipv4([169, 254, 0, 0], 16),
    ipv4([224, 0, 0, 0], 4),
    ipv6(0, 80),
    ipv6(0xfe80, 10),
    ipv6(0xff00, 8),
];

/// The subnets, IPv4 first, and the VXLAN IDs that a specification names.
pub(super) struct Request {
    pub(super) subnets: Vec<Subnet>,
    pub(super) vnis: Vec<u32>,
}

/// A subnet with its settings.
pub(super) struct Subnet {
    pub(super) prefix: IpNet,
    range: Option<IpNet>,
    gateway: Option<IpAddr>,
    reserved: BTreeMap<String, IpAddr>,
}

impl Request {
    pub(super) fn parse(spec: &NetworkSpec) -> Result<Self, NetworkError> {
        if matches!(&spec.config_from, Some(ConfigFrom::Network(name)) if !name.is_empty()) {
            return Err(NetworkError::ConfigFrom);
        }
        let driver = spec.ipam.as_ref().and_then(|ipam| ipam.driver.as_ref());
        if let Some(driver) = driver.filter(|it| !["", IPAM_DRIVER].contains(&it.name.as_str())) {
            return Err(NetworkError::IpamDriver(driver.name.clone()));
        }
        let option = |key| spec.driver_config.as_ref()?.options.get(key);
        option(MTU_OPTION).map_or(Ok(()), |value| check_mtu(value, spec.ipv6_enabled))?;
        let vnis = option(VNI_OPTION).map_or(Ok(Vec::new()), |list| vni::parse(list))?;
        let configs = spec.ipam.as_ref().map_or(&[][..], |ipam| &ipam.configs);
        if configs.len() > SUBNETS_MAX {
            return Err(NetworkError::TooManySubnets(SUBNETS_MAX));
        }
        let mut subnets: Vec<Subnet> = Vec::new();
        for config in configs {
            let subnet = Subnet::parse(config)?;
            subnet.check_beside(&subnets, spec.ipv6_enabled)?;
            subnets.push(subnet);
        }
        subnets.sort_by_key(|subnet| !subnet.is_ipv4());
        Ok(Self { subnets, vnis })
    }
}

impl Subnet {
    pub(super) fn whole(prefix: IpNet) -> Self {
        Self { prefix, range: None, gateway: None, reserved: BTreeMap::new() }
    }

    pub(super) fn is_ipv4(&self) -> bool {
        matches!(self.prefix, IpNet::V4(_))
    }

    /// The stored form. As in Docker, the default gateway is the first free address of the range.
    pub(super) fn config(&self) -> Result<IpamConfig, NetworkError> {
        let reserved: BTreeSet<&IpAddr> = self.reserved.values().collect();
        let range = self.range.unwrap_or(self.prefix);
        let mut hosts =
            [range.network()].into_iter().chain(range.hosts()).chain([range.broadcast()]);
        let first = || hosts.find(|it| is_host(self.prefix, *it) && !reserved.contains(it));
        let gateway = self.gateway.or_else(first);
        let gateway = gateway.ok_or_else(|| self.unusable("no address is left for the gateway"))?;
        Ok(IpamConfig {
            family: if self.is_ipv4() { AddressFamily::Ipv4 } else { AddressFamily::Ipv6 }.into(),
            subnet: self.prefix.to_string(),
            range: self.range.map_or_default(|range| range.to_string()),
            gateway: gateway.to_string(),
            reserved: self
                .reserved
                .iter()
                .map(|(name, it)| (name.clone(), it.to_string()))
                .collect(),
        })
    }

    fn parse(config: &IpamConfig) -> Result<Self, NetworkError> {
        let prefix: IpNet = read("subnet", &config.subnet)?;
        let mut subnet = Self::whole(prefix);
        subnet.check_prefix()?;
        let outside =
            |what, text: &str| NetworkError::Outside { subnet: prefix, what, text: text.into() };
        if !config.range.is_empty() {
            let range = read::<IpNet>("range", &config.range)?.trunc();
            if !prefix.contains(&range) {
                return Err(outside("range", &config.range));
            }
            if !subnet.is_ipv4() {
                return Err(subnet.unusable(
                    "it cannot have a range, because IPv6 addresses follow from IPv4 addresses",
                ));
            }
            subnet.range = Some(range);
        }
        let mut taken = BTreeSet::new();
        let mut reserve = |what, text: &str| match read(what, text)? {
            address if !prefix.contains(&address) => Err(outside(what, text)),
            address if is_host(prefix, address) && taken.insert(address) => Ok(address),
            _ => Err(NetworkError::Reserved { what, text: text.into() }),
        };
        if !config.gateway.is_empty() {
            subnet.gateway = Some(reserve("gateway", &config.gateway)?);
        }
        for (name, text) in BTreeMap::from_iter(&config.reserved) {
            subnet.reserved.insert(name.clone(), reserve("auxiliary address", text)?);
        }
        Ok(subnet)
    }

    fn check_prefix(&self) -> Result<(), NetworkError> {
        Err(match self.prefix {
            prefix if prefix != prefix.trunc() => NetworkError::HostBits(prefix),
            IpNet::V4(prefix) if prefix.prefix_len() > IPV4_PREFIX_MAX => {
                self.unusable("it is too small; the longest prefix is /30")
            }
            IpNet::V6(prefix) if prefix.prefix_len() > IPV6_PREFIX_MAX => {
                self.unusable("it is too small; the longest prefix is /96")
            }
            prefix if SPECIAL.iter().any(|special| overlap(*special, prefix)) => {
                self.unusable("it has unspecified, loopback, link-local or multicast addresses")
            }
            _ => return Ok(()),
        })
    }

    fn check_beside(&self, others: &[Self], has_ipv6: bool) -> Result<(), NetworkError> {
        if !self.is_ipv4() && !has_ipv6 {
            return Err(self.unusable("the network does not enable IPv6"));
        }
        if !self.is_ipv4() && !others.iter().all(Self::is_ipv4) {
            return Err(self.unusable("an overlay network can have only one IPv6 subnet"));
        }
        match others.iter().find(|other| overlap(other.prefix, self.prefix)) {
            Some(other) => Err(NetworkError::OverlappingSubnets(other.prefix, self.prefix)),
            None => Ok(()),
        }
    }

    fn unusable(&self, problem: &'static str) -> NetworkError {
        NetworkError::UnusableSubnet { subnet: self.prefix, problem }
    }
}

pub(super) fn overlap(one: IpNet, other: IpNet) -> bool {
    one.contains(&other) || other.contains(&one)
}

/// Whether an interface can have this address of the subnet.
fn is_host(subnet: IpNet, address: IpAddr) -> bool {
    address != subnet.network() && (address.is_ipv6() || address != subnet.broadcast())
}

fn read<T: std::str::FromStr>(what: &'static str, text: &str) -> Result<T, NetworkError> {
    text.parse().map_err(|_| NetworkError::InvalidAddress { what, text: text.to_owned() })
}

/// Zero means the default, as in Docker.
fn check_mtu(value: &str, has_ipv6: bool) -> Result<(), NetworkError> {
    let least = if has_ipv6 { IPV6_MTU_MIN } else { *MTUS.start() };
    let most = *MTUS.end();
    match value.parse() {
        Ok(mtu) if mtu == 0 || (least..=most).contains(&mtu) => Ok(()),
        _ => Err(NetworkError::InvalidOption {
            option: MTU_OPTION,
            value: value.to_owned(),
            expected: format!("it must be a number from {least} to {most}"),
        }),
    }
}

const fn ipv4([a, b, c, d]: [u8; 4], length: u8) -> IpNet {
    IpNet::V4(Ipv4Net::new_assert(Ipv4Addr::new(a, b, c, d), length))
}

const fn ipv6(first: u16, length: u8) -> IpNet {
    IpNet::V6(Ipv6Net::new_assert(Ipv6Addr::new(first, 0, 0, 0, 0, 0, 0, 0), length))
}
