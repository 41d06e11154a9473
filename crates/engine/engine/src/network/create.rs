//! `docker network create`.

use std::net::Ipv6Addr;
use std::path::Path;

use bollard_stubs::models::{IpamConfig, NetworkCreateRequest};
use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use swarm_base::error::{Error, Result};
use swarm_docker_values::timestamp;
use swarm_network::netlink::Netlink;
use swarm_network::{Bridge, BridgeConfig};

use super::addressing::{self, Subnet, ipv4};
use super::config_only;
use super::definition::{BRIDGE, Definition, HOST, is_predefined};
use super::gateway_bridge::GATEWAY_INTERFACE;
use super::lan_options::{IPVLAN, MACVLAN};
use super::networks::Networks;
use super::options::{ENABLE_IPV4, ENABLE_IPV6};

/// The longest name in DNS, where `CONTAINER.NETWORK` is looked up.
const NAME_BYTES_MAX: usize = 253;

impl Networks {
    /// Creates a network of this node, and returns its ID.
    #[swarm_base::boxed]
    pub async fn create(&self, request: NetworkCreateRequest) -> Result<String> {
        let id = hex::encode(rand::random::<[u8; 32]>());
        let definition = define(&id, request)?;
        let _changes = self.local.changes.lock().await;
        self.add(definition).await.map(|()| id)
    }

    /// Creates this node's part of a network of the swarm, unless it exists. It is removed with its last container.
    #[swarm_base::boxed]
    pub async fn ensure_for_swarm(&self, id: &str, request: NetworkCreateRequest) -> Result<()> {
        if !id.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
            return Err(Error::invalid(format!("invalid network ID {id:?}")));
        }
        let definition = Definition { of_swarm: true, ..define(id, request)? };
        let _changes = self.local.changes.lock().await;
        match self.local.named(&definition.name) {
            Ok(present) if present.definition.id == id => return Ok(()),
            Ok(outdated) if outdated.definition.of_swarm => self.remove_unused(&outdated).await?,
            _ => {}
        }
        self.add(definition).await
    }

    /// The IPv4 subnets of this node's bridges.
    pub fn subnets(&self) -> Vec<Ipv4Net> {
        self.prefixes(|network| !network.is_lan()).into_iter().filter_map(ipv4).collect()
    }

    /// The subnets of this node's networks, overlay networks included.
    pub(super) fn taken_prefixes(&self) -> Vec<IpNet> {
        let overlays = self.overlay_networks();
        let subnets = overlays.iter().flat_map(|network| &network.definition.subnets);
        self.prefixes(|_| true).into_iter().chain(subnets.map(|subnet| subnet.prefix)).collect()
    }

    fn prefixes(&self, is_wanted: impl Fn(&Definition) -> bool) -> Vec<IpNet> {
        let networks = self.local.all();
        let all = networks.iter().map(|network| &network.definition);
        let wanted = all.filter(|network| !network.config_only && is_wanted(network));
        wanted.flat_map(|network| &network.subnets).map(|subnet| subnet.prefix).collect()
    }

    async fn add(&self, mut definition: Definition) -> Result<()> {
        let store = &self.local;
        if store.named(&definition.name).is_ok() {
            return Err(Error::conflict(format!(
                "network with name {} already exists",
                definition.name
            )));
        }
        config_only::copy(&mut definition, store)?;
        for (key, value) in self.default_options.get(&definition.driver).into_iter().flatten() {
            let is_overridden = (key == ENABLE_IPV4 && definition.has_chosen_ipv4)
                || (key == ENABLE_IPV6 && definition.enable_ipv6);
            if !is_overridden {
                definition.options.entry(key.clone()).or_insert_with(|| value.clone());
            }
        }
        if !definition.config_only {
            definition.enable_ipv6 |= definition.flag(ENABLE_IPV6)? == Some(true);
            if !definition.has_chosen_ipv4 && !definition.of_swarm {
                definition.disable_ipv4 |= definition.flag(ENABLE_IPV4)? == Some(false);
            }
            self.complete_subnets(&mut definition)?;
        }
        definition.version = definition.oldest_version();
        if definition.driver == BRIDGE {
            let config = definition.bridge_config(&store.defaults)?;
            let interface = config.name.clone();
            if interface == GATEWAY_INTERFACE && !self.has_interface(&interface) {
                // It stays until the next boot if the data root that knew it was erased.
                Bridge::remove(config).await?;
            }
            if Netlink::open()?.link_by_name(&interface)?.is_some() {
                return Err(Error::forbidden(format!(
                    "cannot create network {}: the interface {interface} already exists",
                    definition.name
                )));
            }
        }
        let network = store.add(definition).await?;
        self.note_gateway_subnet(&network.definition);
        network.publish(&self.events, "create", None);
        Ok(())
    }

    fn has_interface(&self, name: &str) -> bool {
        let store = &self.local;
        let networks = store.all();
        let mut configs = networks.iter().map(|own| own.definition.bridge_config(&store.defaults));
        configs.any(|config| config.is_ok_and(|config| config.name == name))
    }

    /// Checks that the subnets are free, and chooses those that are missing.
    fn complete_subnets(&self, definition: &mut Definition) -> Result<()> {
        if definition.disable_ipv4 {
            // On the LAN, a container may get its addresses from a DHCP server.
            if !definition.has_ipv6() && !definition.is_lan() {
                return Err(Error::invalid("IPv4 or IPv6 must be enabled"));
            }
            definition.subnets.retain(Subnet::is_ipv6);
        }
        let mut local = self.prefixes(|_| true);
        // Each link has its own link-local addresses.
        local.retain(|taken| !matches!(taken, IpNet::V6(it) if it.addr().is_unicast_link_local()));
        if local.iter().any(|taken| definition.subnets.iter().any(|own| own.overlaps(*taken))) {
            return Err(Error::forbidden("Pool overlaps with other one on this address space"));
        }
        let taken = self.taken_prefixes();
        let pools = &self.address_pools;
        if !definition.disable_ipv4 && definition.subnets.iter().all(Subnet::is_ipv6) {
            let prefix = self.choose_subnet(&definition.name, &taken)?;
            definition.subnets.push(Subnet::new(prefix.into(), &IpamConfig::default())?);
        }
        if definition.enable_ipv6 && !definition.subnets.iter().any(Subnet::is_ipv6) {
            // Without a pool, a random prefix of unique local addresses (RFC 4193).
            let address = Ipv6Addr::from_bits(0xfd << 120 | rand::random::<u128>() >> 8);
            let random = IpNet::V6(Ipv6Net::new_assert(address, 64).trunc());
            let prefix = swarm_network::subnet::choose_from(pools, true, &taken).unwrap_or(random);
            definition.subnets.push(Subnet::new(prefix, &IpamConfig::default())?);
        }
        definition.subnets.sort_by_key(Subnet::is_ipv6);
        Ok(())
    }
}

/// Checks the parts of a request for a network that do not depend on the node.
pub fn check_request(request: &NetworkCreateRequest) -> Result<()> {
    define("", request.clone()).map(drop)
}

/// The definition that a request asks for. It lacks the subnets that the request does not name.
pub(super) fn define(id: &str, request: NetworkCreateRequest) -> Result<Definition> {
    check_name(&request.name)?;
    check_features(&request)?;
    config_only::check(&request)?;
    let config_only = request.config_only == Some(true);
    let config_from = config_only::source(&request).map(str::to_owned);
    let driver = match request.driver.as_deref().unwrap_or_default() {
        _ if config_only => "null",
        "" => BRIDGE,
        driver => driver,
    };
    let ipam = request.ipam.unwrap_or_default();
    let mut definition = Definition {
        config_only,
        config_from,
        id: id.to_owned(),
        name: request.name,
        created: timestamp::now(),
        driver: driver.to_owned(),
        internal: request.internal.unwrap_or(false),
        attachable: request.attachable.unwrap_or(false),
        ipam_options: ipam.options,
        options: request.options.unwrap_or_default(),
        labels: request.labels.unwrap_or_default(),
        ..Definition::default()
    };
    let has_ipv6 = request.enable_ipv6.or(definition.flag(ENABLE_IPV6)?).unwrap_or(false);
    definition.subnets = addressing::requested(&ipam.config.unwrap_or_default(), has_ipv6)?;
    definition.enable_ipv6 = has_ipv6;
    let has_ipv4 = request.enable_ipv4.or(definition.flag(ENABLE_IPV4)?);
    definition.has_chosen_ipv4 = has_ipv4.is_some();
    definition.disable_ipv4 = has_ipv4 == Some(false);
    definition.version = definition.oldest_version();
    if definition.is_lan() {
        definition.lan_config(Path::new(""), Path::new(""))?;
    } else if !config_only {
        definition.bridge_config(&BridgeConfig::new(""))?;
    }
    Ok(definition)
}

/// Refuses a name that no network can have.
pub fn check_name(name: &str) -> Result<()> {
    if is_predefined(name) || name == "default" || name.starts_with("container:") {
        return Err(Error::forbidden(format!(
            "operation is not permitted on predefined {name} network "
        )));
    }
    if name.contains(char::is_control) {
        return Err(Error::invalid(
            "invalid name: a network's name must not have control characters",
        ));
    }
    if name.trim().is_empty() || name.len() > NAME_BYTES_MAX {
        return Err(Error::invalid(format!(
            "invalid name: a network's name must have 1 to {NAME_BYTES_MAX} bytes"
        )));
    }
    Ok(())
}

fn check_features(request: &NetworkCreateRequest) -> Result<()> {
    let no_plugin = |name| Err(Error::not_found(format!("plugin {name:?} not found")));
    match request.driver.as_deref().unwrap_or_default() {
        _ if request.config_only == Some(true) => {}
        "" | BRIDGE | MACVLAN | IPVLAN => {}
        driver @ (HOST | "null") => {
            return Err(Error::forbidden(format!(
                "only one instance of {driver:?} network is allowed"
            )));
        }
        driver @ "overlay" => {
            return Err(Error::unsupported(format!("the network driver {driver:?}")));
        }
        other => return no_plugin(other),
    }
    match request.ipam.as_ref().and_then(|ipam| ipam.driver.as_deref()).unwrap_or_default() {
        "" | "default" => {}
        other => return no_plugin(other),
    }
    let scope = request.scope.as_deref().unwrap_or_default();
    Err(if request.ingress == Some(true) {
        Error::forbidden("Ingress network can only be global scope network")
    } else if !["", "local", "swarm"].contains(&scope) {
        Error::invalid(format!("invalid scope {scope:?}: it must be local or swarm"))
    } else {
        return Ok(());
    })
}
