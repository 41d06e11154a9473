//! dockerd's flags for the addresses of the default bridge and of new networks.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::net::{IpAddr, Ipv6Addr};

use anyhow::{Context as _, bail};
use clap::Args;
use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use swarm_engine::EngineConfig;
use swarm_network::{BridgeConfig, DirectAccess, subnet};

use super::boolean;

#[derive(Debug, Clone, Args)]
pub(crate) struct NetworkFlags {
    /// IPv4 range for the containers on the default bridge
    #[arg(long, value_name = "cidr")]
    fixed_cidr: Option<Ipv4Net>,
    /// Enable IPv6 on the default bridge
    #[arg(long, value_name = "bool", default_value_t = false, action = clap::ArgAction::Set, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = boolean)]
    ipv6: bool,
    /// IPv6 address and subnet of the default bridge
    #[arg(long, value_name = "cidr")]
    bip6: Option<Ipv6Net>,
    /// IPv6 range for the containers on the default bridge
    #[arg(long, value_name = "cidr")]
    fixed_cidr_v6: Option<Ipv6Net>,
    /// Host address for ports published from the default bridge
    #[arg(long, value_name = "ip")]
    ip: Option<IpAddr>,
    /// Enable IP forwarding in the kernel
    #[arg(long, value_name = "bool", default_value_t = true, action = clap::ArgAction::Set, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = boolean)]
    ip_forward: bool,
    /// Do not set the policy of the FORWARD chain to DROP when enabling IP forwarding
    #[arg(long, value_name = "bool", default_value_t = false, action = clap::ArgAction::Set, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = boolean)]
    ip_forward_no_drop: bool,
    /// Load packet rules for bridge networks
    #[arg(long, value_name = "bool", default_value_t = true, action = clap::ArgAction::Set, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = boolean)]
    iptables: bool,
    /// Let other hosts reach published ports at the addresses of containers
    #[arg(long, value_name = "bool", default_value_t = false, action = clap::ArgAction::Set, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = boolean)]
    allow_direct_routing: bool,
    /// Address pools for this node's networks (base=CIDR,size=BITS)
    #[arg(long = "default-address-pool", value_name = "pool", value_parser = pool)]
    pools: Vec<(IpNet, u8)>,
    /// Default options of new networks (driver=option=value)
    #[arg(long = "default-network-opt", value_name = "list")]
    network_options: Vec<String>,
}

impl NetworkFlags {
    /// Whether the user decides what the host forwards, so that the daemon sets no policy.
    pub(crate) fn leaves_forward_policy(&self) -> bool {
        self.ip_forward_no_drop || !self.iptables
    }

    /// Copies the settings into the engine's.
    pub(crate) fn apply(&self, config: &mut EngineConfig) -> anyhow::Result<()> {
        config.host_binding = self.ip.filter(|address| !address.is_unspecified());
        config.address_pools.clone_from(&self.pools);
        config.has_packet_rules = self.iptables;
        config.allows_direct_routing = self.allow_direct_routing;
        for text in &self.network_options {
            let parts = text
                .split_once('=')
                .and_then(|(driver, rest)| Some((driver, rest.split_once('=')?)));
            let (driver, (key, value)) = parts.with_context(|| {
                format!("invalid default network option {text:?}: expected driver=option=value")
            })?;
            config
                .network_options
                .entry(driver.to_owned())
                .or_default()
                .insert(key.to_owned(), value.to_owned());
        }
        Ok(())
    }

    /// Refuses ranges outside the bridge's subnets.
    pub(super) fn check(&self, bip: Option<Ipv4Net>) -> anyhow::Result<()> {
        let v4 = self.fixed_cidr.map(IpNet::V4).zip(bip.map(IpNet::V4));
        let v6 = self.fixed_cidr_v6.map(IpNet::V6).zip(self.bip6.map(IpNet::V6));
        if let Some((range, own)) =
            v4.into_iter().chain(v6).find(|(range, own)| !own.contains(range))
        {
            bail!("the fixed-cidr {range} is not within the bridge's subnet {own}");
        }
        match self.bip6.or(self.fixed_cidr_v6) {
            Some(subnet) if subnet.prefix_len() > 126 => {
                bail!("the subnet {subnet} is too small for a bridge")
            }
            _ => Ok(()),
        }
    }

    /// Completes the default bridge. `present` has the addresses of a bridge that the user has named, which it keeps.
    pub(crate) fn apply_to_bridge(
        &self,
        config: &mut BridgeConfig,
        present: &[IpNet],
        engine_id: &str,
    ) {
        config.ip_forward = self.ip_forward;
        config.pools.clone_from(&self.pools);
        config.has_rules = self.iptables;
        if self.allow_direct_routing {
            config.direct_access = DirectAccess::Everybody;
        }
        let mut present_v4 = Vec::new();
        let mut present_v6 = Vec::new();
        for address in present {
            match address {
                IpNet::V4(address) => present_v4.push(*address),
                // The kernel gives every interface such an address.
                IpNet::V6(address) if address.addr().segments().starts_with(&[0xfe80, 0, 0, 0]) => {
                }
                IpNet::V6(address) => present_v6.push(*address),
            }
        }
        config.keeps_addresses = config.bip.is_none() && !present_v4.is_empty();
        let around_range =
            present_v4.iter().find(|own| self.fixed_cidr.is_some_and(|it| own.contains(&it)));
        let kept = around_range.or(present_v4.first()).copied();
        config.bip = config.bip.or(kept).or(self.fixed_cidr.map(|range| range.trunc()));
        config.ranges.extend(self.fixed_cidr.map(IpNet::V4));
        if self.ipv6 {
            config.ranges.extend(self.fixed_cidr_v6.map(IpNet::V6));
            let subnet = self.fixed_cidr_v6.unwrap_or_else(|| self.default_subnet_v6(engine_id));
            let first = Ipv6Addr::from_bits(subnet.network().to_bits().saturating_add(1));
            let mut present = present_v6.into_iter();
            let kept = present.find(|own| self.fixed_cidr_v6.is_none_or(|it| own.contains(&it)));
            config.ipv6 = self.bip6.or(kept).or(Ipv6Net::new(first, subnet.prefix_len()).ok());
        }
    }

    /// The first subnet of the pools, or else unique local addresses (RFC 4193) that are the same at each start.
    fn default_subnet_v6(&self, engine_id: &str) -> Ipv6Net {
        if let Some(IpNet::V6(subnet)) = subnet::choose_from(&self.pools, true, &[]) {
            return subnet;
        }
        let mut hasher = DefaultHasher::new();
        engine_id.hash(&mut hasher);
        Ipv6Net::new_assert(
            Ipv6Addr::from_bits(0xfd << 120 | u128::from(hasher.finish() >> 8) << 64),
            64,
        )
    }
}

fn pool(text: &str) -> Result<(IpNet, u8), &'static str> {
    let field = |name: &str| {
        text.split(',').find_map(|field| field.trim().strip_prefix(name)?.strip_prefix('='))
    };
    let parse = || {
        Some((field("base")?.parse::<IpNet>().ok()?.trunc(), field("size")?.parse::<u8>().ok()?))
    };
    let (base, size) = parse().ok_or("expected base=CIDR,size=BITS")?;
    if size > base.max_prefix_len() - 2 {
        return Err("subnets of that size have no space for a gateway and a container");
    }
    // As in dockerd, a pool that is smaller than its subnets is one subnet.
    Ok((base, size.max(base.prefix_len())))
}

#[cfg(test)]
mod tests {
    use clap::FromArgMatches as _;

    use super::*;

    #[test]
    fn a_bridge_of_the_user_keeps_the_addresses_around_the_ranges() {
        let all = "10.1.0.9/16 10.2.0.9/16 fe80::1/64 fd01::9/48 fd02::9/48";
        for (flags, present, expect) in [
            ("--ipv6", all, "10.1.0.9/16 fd01::9/48"),
            (
                "--ipv6 --fixed-cidr 10.2.5.0/24 --fixed-cidr-v6 fd02::/64",
                all,
                "10.2.0.9/16 fd02::9/48",
            ),
            (
                "--ipv6 --fixed-cidr 10.3.0.0/24 --fixed-cidr-v6 fd03::/64",
                all,
                "10.1.0.9/16 fd03::1/64",
            ),
            (
                "--ipv6 --fixed-cidr 10.3.0.0/24 --fixed-cidr-v6 fd03::/64",
                "",
                "10.3.0.0/24 fd03::1/64",
            ),
        ] {
            let command = NetworkFlags::augment_args(clap::Command::new("").no_binary_name(true));
            let parsed =
                NetworkFlags::from_arg_matches(&command.get_matches_from(flags.split(' ')));
            let present: Vec<IpNet> = present.split(' ').filter_map(|it| it.parse().ok()).collect();
            let mut config = BridgeConfig::new("");
            parsed.expect(flags).apply_to_bridge(&mut config, &present, "id");
            let addresses = config.bip.zip(config.ipv6).expect("both addresses");
            assert_eq!(format!("{} {}", addresses.0, addresses.1), expect, "{flags}");
        }
    }
}
