//! The options of the driver `bridge` (`--opt`), and the bridge that a definition describes. Pure.

use std::collections::HashMap;
use std::net::IpAddr;

use ipnet::{Ipv4Net, Ipv6Net};
use swarm_base::error::{Error, Result};
use swarm_network::{BridgeConfig, DirectAccess, GatewayMode};

use super::addressing::parse_optional;
use super::definition::Definition;

pub(super) const NAME: &str = "com.docker.network.bridge.name";
const ICC: &str = "com.docker.network.bridge.enable_icc";
const MASQUERADE: &str = "com.docker.network.bridge.enable_ip_masquerade";
const HOST_BINDING: &str = "com.docker.network.bridge.host_binding_ipv4";
const MTU: &str = "com.docker.network.driver.mtu";
const INTERFACE_PREFIX: &str = "com.docker.network.container_iface_prefix";
const DEFAULT_BRIDGE: &str = "com.docker.network.bridge.default_bridge";
pub(super) const ENABLE_IPV6: &str = "com.docker.network.enable_ipv6";
pub(super) const ENABLE_IPV4: &str = "com.docker.network.enable_ipv4";
const MODE_V4: &str = "com.docker.network.bridge.gateway_mode_ipv4";
const MODE_V6: &str = "com.docker.network.bridge.gateway_mode_ipv6";
const INHIBIT_IPV4: &str = "com.docker.network.bridge.inhibit_ipv4";
const TRUSTED_INTERFACES: &str = "com.docker.network.bridge.trusted_host_interfaces";
const HOST_IPV4: &str = "com.docker.network.host_ipv4";
const HOST_IPV6: &str = "com.docker.network.host_ipv6";

impl Definition {
    /// The name of a bridge network's interface.
    pub(super) fn interface(&self) -> String {
        self.option(NAME).map_or_else(|| format!("br-{:.12}", self.id), str::to_owned)
    }

    /// The bridge of a user-defined network. Fails if an option is wrong. Like Docker, this ignores unknown ones.
    pub(super) fn bridge_config(&self, defaults: &BridgeConfig) -> Result<BridgeConfig> {
        if let Some(value) = self.option(DEFAULT_BRIDGE).filter(|value| *value != "false") {
            return Err(Error::unsupported(format!("the option {DEFAULT_BRIDGE}={value}")));
        }
        if self.subnets.iter().filter(|own| own.is_ipv6()).count() > 1
            || self.subnets.iter().filter(|own| !own.is_ipv6()).count() > 1
        {
            return Err(Error::forbidden("bridge driver doesn't support multiple subnets"));
        }
        self.host_binding()?;
        check_interface_name(&format!("{}0", self.interface_prefix()))?;
        let name = self.interface();
        check_interface_name(&name)?;
        let mtu =
            parse_optional(MTU, self.option(MTU))?.filter(|mtu| *mtu != 0).unwrap_or(defaults.mtu);
        let least = if self.has_ipv6() { 1280 } else { 68 };
        if !(least..=65535).contains(&mtu) {
            return Err(Error::invalid(format!(
                "invalid {MTU}: {mtu} is not between {least} and 65535"
            )));
        }
        let mut config = BridgeConfig {
            name,
            mtu,
            icc: self.flag(ICC)?.unwrap_or(true),
            ip_masq: self.flag(MASQUERADE)?.unwrap_or(true),
            internal: self.internal,
            has_ipv4: !self.disable_ipv4,
            mode_v4: self.gateway_mode(MODE_V4)?,
            mode_v6: self.gateway_mode(MODE_V6)?,
            inhibit_ipv4: self.flag(INHIBIT_IPV4)?.unwrap_or(false),
            direct_access: self.direct_access(&defaults.direct_access)?,
            outgoing_addresses: self.outgoing_addresses()?,
            ..defaults.clone()
        };
        for subnet in &self.subnets {
            let length = subnet.prefix.prefix_len();
            match subnet.gateway {
                IpAddr::V4(gateway) => config.bip = Ipv4Net::new(gateway, length).ok(),
                IpAddr::V6(gateway) => config.ipv6 = Ipv6Net::new(gateway, length).ok(),
            }
            config.ranges.extend(subnet.range);
            config.reserved.extend(subnet.reserved.values());
        }
        Ok(config)
    }

    fn gateway_mode(&self, key: &str) -> Result<GatewayMode> {
        let mode = self.option(key).unwrap_or("nat").parse();
        let mode = mode.map_err(|error| Error::invalid(format!("invalid {key}: {error}")))?;
        if mode == GatewayMode::Isolated && !self.internal {
            return Err(Error::invalid(
                "gateway mode 'isolated' can only be used for an internal network",
            ));
        }
        Ok(mode)
    }

    fn direct_access(&self, of_daemon: &DirectAccess) -> Result<DirectAccess> {
        let names = self.option(TRUSTED_INTERFACES).unwrap_or_default().split(':');
        let names: Vec<_> = names.filter(|name| !name.is_empty()).map(str::to_owned).collect();
        names.iter().try_for_each(|name| check_interface_name(name))?;
        if names.is_empty() || *of_daemon == DirectAccess::Everybody {
            return Ok(of_daemon.clone());
        }
        Ok(DirectAccess::Interfaces(names))
    }

    fn outgoing_addresses(&self) -> Result<Vec<IpAddr>> {
        let v4 = parse_optional(HOST_IPV4, self.option(HOST_IPV4))?.map(IpAddr::V4);
        let v6 = parse_optional(HOST_IPV6, self.option(HOST_IPV6))?.map(IpAddr::V6);
        Ok(v4.into_iter().chain(v6).collect())
    }

    /// The host's address for published ports that name none; `None` means all addresses.
    pub(crate) fn host_binding(&self) -> Result<Option<IpAddr>> {
        parse_optional(
            HOST_BINDING,
            self.option(HOST_BINDING).filter(|address| *address != "0.0.0.0"),
        )
    }

    /// How the names of containers' interfaces begin.
    pub(crate) fn interface_prefix(&self) -> &str {
        self.option(INTERFACE_PREFIX).unwrap_or("eth")
    }

    pub(super) fn flag(&self, key: &str) -> Result<Option<bool>> {
        let parse = |text| {
            swarm_base::boolean(text).ok_or_else(|| {
                Error::invalid(format!("invalid {key}: {text} is neither true nor false"))
            })
        };
        self.option(key).map(parse).transpose()
    }

    pub(super) fn option(&self, key: &str) -> Option<&str> {
        self.options.get(key).map(String::as_str).filter(|value| !value.is_empty())
    }
}

/// The options that `docker network inspect bridge` shows.
pub(super) fn of_default_bridge(
    config: &BridgeConfig,
    host_binding: Option<IpAddr>,
) -> HashMap<String, String> {
    let options = [
        (DEFAULT_BRIDGE, "true".to_owned()),
        (ICC, config.icc.to_string()),
        (MASQUERADE, config.ip_masq.to_string()),
        (
            HOST_BINDING,
            host_binding.map_or_else(|| "0.0.0.0".to_owned(), |address| address.to_string()),
        ),
        (NAME, config.name.clone()),
        (MTU, config.mtu.to_string()),
    ];
    options.map(|(key, value)| (key.to_owned(), value)).into()
}

/// The options of the bridge for containers on overlay networks. It must not connect different networks.
pub(super) fn of_gateway_bridge(interface: &str) -> HashMap<String, String> {
    let options = [(NAME, interface), (ICC, "false"), (MASQUERADE, "true")];
    options.map(|(key, value)| (key.to_owned(), value.to_owned())).into()
}

/// Stricter than the kernel, because the name becomes a part of packet rules and of paths.
pub(crate) fn check_interface_name(name: &str) -> Result<()> {
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte));
    if is_plain && (1..=15).contains(&name.len()) && ![".", "..", "all", "default"].contains(&name)
    {
        return Ok(());
    }
    Err(Error::invalid(format!(
        "invalid interface name {name:?}: use at most 15 letters, digits, '_', '.' or '-'"
    )))
}
