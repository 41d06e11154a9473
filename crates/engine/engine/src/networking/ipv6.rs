//! A container's use of IPv6: whether it has turned it off, and which network has its default route.

use std::cmp::Reverse;

use swarm_base::error::Result;
use swarm_network::netlink::Netlink;
use swarm_network::netns;

use super::Networking;
use crate::container::Record;
use crate::container::network::endpoint_sysctls;

/// Whether the container turns IPv6 off on all of its interfaces.
pub(crate) fn is_off(record: &Record) -> bool {
    disables(record, "all")
}

/// Whether the container turns IPv6 off on the interface that it gets on this network.
pub(super) fn is_off_on(record: &Record, network: &str, interface: &str) -> bool {
    let of_endpoint = record.networks.get(network).is_some_and(endpoint_sysctls::disables_ipv6);
    of_endpoint || is_off(record) || disables(record, interface)
}

fn disables(record: &Record, interface: &str) -> bool {
    let key = format!("net.ipv6.conf.{interface}.disable_ipv6");
    let mut sysctls = record.host.sysctls.iter().flatten();
    sysctls.any(|(name, value)| name.replace('/', ".") == key && value.trim() == "1")
}

impl Networking {
    /// The network with the default route for IPv6: the one with the highest `--gw-priority`, then the one with the
    /// route for IPv4, then the first by name.
    pub(super) fn choose_gateway_v6(&self, record: &Record) -> Option<String> {
        let ranked = record.networks.iter().filter_map(|(name, settings)| {
            record.sandbox.attachments.get(name)?.ipv6?;
            let network = self.network_of(record, name).ok()?;
            let has_ipv4_route = record.sandbox.gateway.as_ref() == Some(name);
            let rank = (settings.gw_priority.unwrap_or(0), has_ipv4_route, Reverse(name));
            (network.is_usable() && network.definition.has_gateway()).then_some(rank)
        });
        ranked.max().map(|(.., Reverse(name))| name.clone())
    }

    /// Sets that route in the container's namespace.
    pub(super) fn route_ipv6(&self, record: &Record) -> Result<()> {
        let chosen = self.choose_gateway_v6(record);
        let Some(attachment) = chosen.and_then(|name| record.sandbox.attachments.get(&name)) else {
            return Ok(());
        };
        let namespace = self.machine.config.netns_path(record.id.as_str());
        Ok(netns::run_in(namespace, || attachment.add_default_route_v6(&mut Netlink::open()?))??)
    }
}
