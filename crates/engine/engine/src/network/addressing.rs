//! The subnets of a network: `--subnet`, `--gateway`, `--ip-range` and `--aux-address`. Pure.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::str::FromStr;

use bollard_stubs::models::IpamConfig;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use swarm_base::error::{Error, Result};
use swarm_network::ipam::is_host;

/// One subnet of a network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Subnet {
    pub(crate) prefix: IpNet,
    pub(crate) gateway: IpAddr,
    pub(crate) range: Option<IpNet>,
    pub(crate) reserved: BTreeMap<String, IpAddr>,
}

impl Subnet {
    /// Checks the user's settings for a subnet. The default gateway is the first free address of the range.
    pub(super) fn new(prefix: IpNet, config: &IpamConfig) -> Result<Self> {
        let refused = |why: &str| Error::invalid(format!("invalid subnet {prefix}: {why}"));
        let first = prefix.network();
        if prefix != prefix.trunc() {
            return Err(refused(&format!("it should be {}", prefix.trunc())));
        }
        if prefix.prefix_len() == prefix.max_prefix_len() {
            return Err(refused("it is too small for a gateway and a container"));
        }
        let is_special = matches!(first, IpAddr::V6(first) if first.to_ipv4_mapped().is_some());
        if is_special || first.is_unspecified() || first.is_loopback() || first.is_multicast() {
            return Err(refused("its addresses are reserved"));
        }
        let range: Option<IpNet> = parse_optional("ip-range", config.ip_range.as_deref())?;
        if let Some(range) = range.filter(|range| !prefix.contains(range)) {
            return Err(Error::invalid(format!(
                "invalid ip-range {range}: parent subnet {prefix} doesn't contain ip-range"
            )));
        }
        let host = |what: &str, text| match parse_optional(what, text)? {
            Some(address) if !is_host(prefix, address) => Err(Error::invalid(format!(
                "invalid {what} {address}: parent subnet {prefix} doesn't contain this address"
            ))),
            address => Ok(address),
        };
        let mut reserved = BTreeMap::new();
        for (name, text) in config.auxiliary_addresses.iter().flatten() {
            reserved.extend(
                host("auxiliary address", Some(text.as_str()))?
                    .map(|address| (name.clone(), address)),
            );
        }
        let taken: std::collections::BTreeSet<IpAddr> = reserved.values().copied().collect();
        let pool = range.unwrap_or(prefix);
        let mut candidates = std::iter::once(pool.network()).chain(pool.hosts());
        let gateway = host("gateway", config.gateway.as_deref())?
            .or_else(|| {
                candidates.find(|address| is_host(prefix, *address) && !taken.contains(address))
            })
            .ok_or_else(|| refused("no address is left for the gateway"))?;
        Ok(Self { prefix, gateway, range, reserved })
    }

    pub(super) fn is_ipv6(&self) -> bool {
        self.gateway.is_ipv6()
    }

    pub(crate) fn overlaps(&self, other: IpNet) -> bool {
        self.prefix.contains(&other) || other.contains(&self.prefix)
    }

    pub(super) fn json(&self) -> IpamConfig {
        let reserved =
            self.reserved.iter().map(|(name, address)| (name.clone(), address.to_string()));
        IpamConfig {
            subnet: Some(self.prefix.to_string()),
            ip_range: self.range.map(|range| range.to_string()),
            gateway: Some(self.gateway.to_string()),
            auxiliary_addresses: (!self.reserved.is_empty()).then(|| reserved.collect()),
        }
    }
}

/// The subnets that a request names. Like Docker, this ignores those of IPv6 unless the network has IPv6.
pub(super) fn requested(configs: &[IpamConfig], has_ipv6: bool) -> Result<Vec<Subnet>> {
    let mut subnets: Vec<Subnet> = Vec::new();
    for config in configs {
        let Some(prefix) = parse_optional("subnet", config.subnet.as_deref())? else {
            if [&config.gateway, &config.ip_range]
                .into_iter()
                .flatten()
                .any(|text| !text.is_empty())
            {
                return Err(Error::invalid(
                    "every ip-range or gateway must have a corresponding subnet",
                ));
            }
            continue;
        };
        let subnet = Subnet::new(prefix, config)?;
        if subnets.iter().any(|other| other.overlaps(subnet.prefix)) {
            return Err(Error::forbidden("Pool overlaps with other one on this address space"));
        }
        subnets.push(subnet);
    }
    subnets.retain(|subnet| has_ipv6 || !subnet.is_ipv6());
    Ok(subnets)
}

/// Parses a field that clients leave out or send empty.
pub(crate) fn parse_optional<T: FromStr>(what: &str, text: Option<&str>) -> Result<Option<T>> {
    let parse =
        |text: &str| text.parse().map_err(|_| Error::invalid(format!("invalid {what}: {text}")));
    text.filter(|text| !text.is_empty()).map(parse).transpose()
}

pub(super) fn ipv4(prefix: IpNet) -> Option<ipnet::Ipv4Net> {
    match prefix {
        IpNet::V4(prefix) => Some(prefix),
        IpNet::V6(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chooses_gateways_and_names_mistakes() {
        for (configs, expect) in [
            (r#"{"Subnet":"10.1.0.0/16"},{"Subnet":"fd00::/64"},{}"#, "10.1.0.1 fd00::1"),
            (r#"{"Subnet":"10.1.0.0/16","IPRange":"10.1.5.0/24"}"#, "10.1.5.0"),
            (r#"{"Subnet":"10.1.0.0/16","AuxiliaryAddresses":{"a":"10.1.0.1"}}"#, "10.1.0.2"),
            (r#"{"Subnet":"10.1.0.0/16","Gateway":"10.1.0.0"}"#, "invalid gateway 10.1.0.0"),
            (r#"{"Subnet":"10.1.0.0/16","Gateway":"fd00::1"}"#, "invalid gateway fd00::1"),
            (r#"{"Subnet":"10.1.0.0/16","IPRange":"10.0.0.0/8"}"#, "invalid ip-range 10.0.0.0/8"),
            (r#"{"Subnet":"10.1.0.1/16"}"#, "it should be 10.1.0.0/16"),
            (r#"{"Subnet":"10.1.0.0/31"}"#, "10.1.0.0"),
            (r#"{"Subnet":"10.1.0.0/32"}"#, "too small"),
            (r#"{"Subnet":"0.0.0.0/0"}"#, "reserved"),
            (r#"{"Subnet":"fe80::/64"}"#, "fe80::1"),
            (r#"{"Subnet":"x"}"#, "invalid subnet: x"),
            (r#"{"Gateway":"10.1.0.1"}"#, "corresponding subnet"),
            (r#"{"Subnet":"10.1.0.0/16"},{"Subnet":"10.2.0.0/16"}"#, "10.1.0.1 10.2.0.1"),
        ] {
            let parsed: Vec<IpamConfig> =
                serde_json::from_str(&format!("[{configs}]")).expect("JSON");
            match requested(&parsed, true) {
                Ok(subnets) => {
                    let gateways: Vec<_> = subnets.iter().map(|s| s.gateway.to_string()).collect();
                    assert_eq!(gateways.join(" "), expect);
                }
                Err(error) => assert!(error.to_string().contains(expect), "{configs}: {error}"),
            }
        }
    }
}
