//! The way out over IPv6 for containers on a bridge that has only IPv4.
//!
//! A container that gets it has a default route, and an address that is its IPv4 address after a fixed prefix. So nothing is
//! allocated or stored. The address has no name and no subnet, and the host masquerades it. The bridge's rules for IPv4
//! apply to IPv6 too.
//!
//! The bridge has only a link-local address, which the host can't take as the source of its own connections.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::path::PathBuf;
use std::sync::atomic::Ordering;

use ipnet::Ipv6Net;
use swarm_blocking::on_thread;

use super::{Attachment, Bridge, BridgeConfig, GatewayMode};
use crate::addresses::source_towards;
use crate::firewall::forwarding::{self, IpVersion};
use crate::netlink::{MAIN_TABLE, Netlink, Route};
use crate::{Result, ipv6, netns, sysctl};

/// The bridge's address. It comes last, so it also marks the outlet as complete.
const GATEWAY: Ipv6Addr = Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0x5357, 0, 1);
/// With a unique local address, programs prefer IPv4 for a name that has both (RFC 6724). So they behave as without IPv6.
const PREFIX: Ipv6Addr = Ipv6Addr::new(0xfd73, 0x7761, 0x726d, 1, 0, 0, 0, 0);
/// For a host whose IPv4 leads nowhere. Programs take an address for documentation for a global one, and prefer IPv6.
const PREFERRED_PREFIX: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0x7377, 0x6172, 0, 0, 0, 0);
/// An address that is reserved for documentation, so that only a default route leads to it.
const OUTSIDE_V4: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 83);
/// IPv6 needs this much.
const MTU_MIN: u32 = 1280;

impl Bridge {
    /// Gives a connected container the way out, if the host has IPv6 and the bridge can have an outlet. Returns whether it
    /// did. A second call changes nothing.
    pub async fn route_through_outlet(&self, netns: PathBuf, own: Attachment) -> Result<bool> {
        if !can_have_outlet(self.config()) || !ipv6::is_connected() {
            return Ok(false);
        }
        let bridge = self.clone();
        on_thread(move || {
            if !bridge.open_outlet()? {
                return Ok(false);
            }
            let has_ipv4 = source_towards(OUTSIDE_V4.into()).is_some();
            let address = embed(if has_ipv4 { PREFIX } else { PREFERRED_PREFIX }, own.ipv4);
            netns::run_in(netns, || set_up_inside(&own.interface, address))?.map(|()| true)
        })
        .await?
    }

    /// Returns false if the host does not forward IPv6, and the daemon may not change that.
    fn open_outlet(&self) -> Result<bool> {
        let mut is_open = self.inner.is_outlet_open.lock();
        if *is_open {
            return Ok(true);
        }
        let is_forwarded = if self.config().ip_forward {
            forwarding::enable_filtered(IpVersion::V6)?
        } else {
            IpVersion::V6.is_forwarded()
        };
        if !is_forwarded {
            return Ok(false);
        }
        if !self.inner.has_outlet_rules.load(Ordering::Acquire) {
            self.inner.add_outlet_rules()?;
            self.guard_rules();
        }
        let setting = |name| format!("ipv6/conf/{}/{name}", self.name());
        for name in ["accept_dad", "accept_redirects", "disable_ipv6"] {
            sysctl::set(&setting(name), "0")?;
        }
        let (link, subnet) = (self.inner.index, self.subnet());
        let mut netlink = self.inner.netlink.lock();
        for prefix in [PREFIX, PREFERRED_PREFIX] {
            let first = embed(prefix, subnet.network());
            let destination = Ipv6Net::new_assert(first, 96 + subnet.prefix_len()).into();
            netlink.set_route(&Route { destination, link, gateway: None, table: MAIN_TABLE })?;
        }
        netlink.add_address_v6(link, Ipv6Net::new_assert(GATEWAY, 64))?;
        *is_open = true;
        Ok(true)
    }
}

/// Whether containers of an earlier daemon may use an outlet, so that the bridge needs its rules.
pub(super) fn is_in_use(config: &BridgeConfig) -> bool {
    config.ipv6.is_none() && ipv6::has_address(&config.name, GATEWAY)
}

/// Only a bridge of our own that simply masquerades has one. Otherwise the user has chosen how its packets leave.
fn can_have_outlet(config: &BridgeConfig) -> bool {
    let masquerades = config.has_rules
        && config.ip_masq
        && config.mode_v4 != GatewayMode::Routed
        && config.outgoing_addresses.is_empty();
    let is_gateway = config.has_address_v4() && !config.internal && !config.keeps_addresses;
    masquerades && is_gateway && config.ipv6.is_none() && config.mtu >= MTU_MIN
}

fn embed(prefix: Ipv6Addr, address: Ipv4Addr) -> Ipv6Addr {
    Ipv6Addr::from_bits(prefix.to_bits() | u128::from(address.to_bits()))
}

fn set_up_inside(interface: &str, address: Ipv6Addr) -> Result<()> {
    // No other container may become its router. A link that returns its own frames would fail duplicate address detection.
    for (name, value) in
        [("accept_ra", "0"), ("accept_dad", "0"), ("ndisc_notify", "1"), ("disable_ipv6", "0")]
    {
        sysctl::set(&format!("ipv6/conf/{interface}/{name}"), value)?;
    }
    let mut netlink = Netlink::open()?;
    let link = netlink.link_index(interface)?;
    netlink.add_address_without_route(link, Ipv6Net::from(address).into())?;
    netlink.add_default_route_v6(link, GATEWAY)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bridge_with_choices_of_the_user_has_no_outlet() {
        let usual = || BridgeConfig::new("");
        assert!(can_have_outlet(&BridgeConfig { icc: false, ..usual() }));
        for config in [
            BridgeConfig { internal: true, ..usual() },
            BridgeConfig { ip_masq: false, ..usual() },
            BridgeConfig { has_rules: false, ..usual() },
            BridgeConfig { inhibit_ipv4: true, ..usual() },
            BridgeConfig { keeps_addresses: true, ..usual() },
            BridgeConfig { mode_v4: GatewayMode::Routed, ..usual() },
            BridgeConfig { outgoing_addresses: vec![[192, 0, 2, 1].into()], ..usual() },
            BridgeConfig { ipv6: "fd00::1/64".parse().ok(), ..usual() },
            BridgeConfig { mtu: 1279, ..usual() },
        ] {
            assert!(!can_have_outlet(&config), "{config:?}");
        }
    }
}
