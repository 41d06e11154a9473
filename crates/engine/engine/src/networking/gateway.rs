//! The network through which a container reaches the outside. It has the default route and the published ports.

use std::cmp::Reverse;

use swarm_base::error::Result;
use swarm_network::netlink::Netlink;
use swarm_network::netns;

use super::port_requests::{keep_chosen, port_requests};
use super::{Networking, proxy};
use crate::container::{Container, Record};
use crate::network::GATEWAY_BRIDGE;

impl Networking {
    /// Chooses as Docker does: by `--gw-priority`, then networks with IPv6, then by name. But the present gateway wins
    /// a tie of priorities, since a change breaks the container's connections. An overlay network has no gateway, so a
    /// container without another one gets the gateway bridge. A network without IPv4 comes last.
    pub(super) fn choose_gateway(&self, record: &Record) -> Option<String> {
        let ranked = record.networks.iter().filter_map(|(name, settings)| {
            let network = self.network_of(record, name).ok()?;
            let is_present = record.sandbox.gateway.as_ref() == Some(name);
            let rank = (
                !network.definition.disable_ipv4,
                settings.gw_priority.unwrap_or(0),
                is_present,
                network.definition.has_ipv6(),
            );
            (network.is_usable() && network.definition.has_gateway())
                .then_some((rank, Reverse(name)))
        });
        // A container whose network is unknown for the moment keeps what it has.
        let has_bridge = record.sandbox.attachments.contains_key(GATEWAY_BRIDGE);
        let is_open = |name: &String| {
            let network = self.network_of(record, name);
            network.map_or(has_bridge, |own| own.definition.ingress || !own.definition.internal)
        };
        let mut overlays =
            record.sandbox.leases.keys().filter(|name| record.networks.contains_key(*name));
        let own = ranked.max().map(|(_, Reverse(name))| name.clone());
        own.or_else(|| overlays.any(is_open).then(|| GATEWAY_BRIDGE.to_owned()))
    }

    /// Moves the default route and the published ports of a running container to this network, and updates the sandbox
    /// in `record`. After an error the container has no gateway.
    pub(super) async fn move_gateway(
        &self,
        container: &Container,
        record: &mut Record,
        to: Option<String>,
    ) -> Result<()> {
        if record.sandbox.gateway == to {
            return Ok(());
        }
        let id = container.id.as_str();
        record.sandbox.gateway = None;
        proxy::kill_and_wait(container).await;
        for (name, attachment) in &mut record.sandbox.attachments {
            if !attachment.published().is_empty() {
                *attachment = self
                    .networks
                    .local
                    .named(name)?
                    .require_bridge()?
                    .publish(id, &record.name, &[])
                    .await?;
            }
        }
        let Some(name) = to else { return Ok(()) };
        if !record.sandbox.attachments.contains_key(&name) {
            self.attach_endpoint(record, &name).await?;
        }
        let network = self.networks.local.named(&name)?;
        if network.lan.is_none() {
            let mut ports = port_requests(record, network.definition.host_binding()?)?;
            container.read(|stored| keep_chosen(&mut ports, stored));
            let attachment = network.require_bridge()?.publish(id, &record.name, &ports).await?;
            record.sandbox.attachments.insert(name.clone(), attachment);
        }
        let attachment = record.sandbox.attachments.get(&name);
        netns::run_in(self.machine.config.netns_path(id), || {
            attachment.map_or(Ok(()), |own| own.add_default_route(&mut Netlink::open()?))
        })??;
        self.start_proxy(container, Some(&name)).await?;
        record.sandbox.gateway = Some(name);
        Ok(())
    }
}
