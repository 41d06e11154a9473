//! The options of the drivers `macvlan` and `ipvlan`, and the network that a definition describes. Pure.

use std::path::Path;

use ipnet::IpNet;
use swarm_base::error::{Error, Result};
use swarm_network::LanConfig;
use swarm_network::netlink::LanKind;

use super::definition::Definition;
use super::options::check_interface_name;

pub(super) const MACVLAN: &str = "macvlan";
pub(super) const IPVLAN: &str = "ipvlan";

impl Definition {
    /// Whether containers are on the LAN of one of the host's interfaces.
    pub(crate) fn is_lan(&self) -> bool {
        [MACVLAN, IPVLAN].contains(&self.driver.as_str())
    }

    /// That interface.
    pub(super) fn parent(&self) -> Option<&str> {
        self.option("parent").filter(|_| self.is_lan())
    }

    /// Whether containers reach other networks through this one.
    pub(crate) fn has_gateway(&self) -> bool {
        !self.internal && (!self.is_lan() || self.parent().is_some())
    }

    /// Fails if an option is wrong. Like Docker, this ignores unknown ones.
    pub(super) fn lan_config(&self, state_dir: &Path, netns_dir: &Path) -> Result<LanConfig> {
        let driver = &self.driver;
        let kind = if driver == MACVLAN {
            let mode = self.option("macvlan_mode").unwrap_or("bridge");
            LanKind::macvlan(mode).ok_or_else(|| {
                format!("requested macvlan mode '{mode}' is not valid, 'bridge' mode is the macvlan driver default")
            })
        } else {
            let mode = self.option("ipvlan_mode").unwrap_or("l2");
            let flag = self.option("ipvlan_flag").unwrap_or("bridge");
            LanKind::ipvlan(mode, flag).ok_or_else(|| {
                format!("requested ipvlan mode '{mode}' with flag '{flag}' is not valid: the modes are l2, l3 and l3s, the flags bridge, private and vepa")
            })
        };
        self.parent().map(check_interface_name).transpose()?;
        check_interface_name(&format!("{}0", self.interface_prefix()))?;
        if self.parent() == Some("lo") {
            return Err(Error::invalid(format!(
                "loopback interface is not a valid {driver} parent link"
            )));
        }
        let subnets = self.subnets.iter();
        Ok(LanConfig {
            id: self.id.clone(),
            kind: kind.map_err(Error::invalid)?,
            parent: self.parent().map(str::to_owned),
            gateways: subnets
                .clone()
                .filter_map(|own| IpNet::new(own.gateway, own.prefix.prefix_len()).ok())
                .collect(),
            ranges: subnets.clone().filter_map(|own| own.range).collect(),
            reserved: subnets.flat_map(|own| own.reserved.values().copied()).collect(),
            internal: !self.has_gateway(),
            state_dir: state_dir.to_owned(),
            netns_dir: netns_dir.to_owned(),
        })
    }
}
