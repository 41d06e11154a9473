//! A container's use of IPv6: whether it has turned it off, and where its default route leads.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use swarm_base::error::Result;
use swarm_network::netlink::Netlink;
use swarm_network::netns;

use super::Networking;
use crate::container::network::endpoint_sysctls;
use crate::container::network::sandbox::Sandbox;
use crate::container::{Container, Record};

/// How often the daemon looks whether the host has got IPv6. Notifications would come for the link of every container.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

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
    sets_disable(record, interface, "1")
}

fn sets_disable(record: &Record, interface: &str, to: &str) -> bool {
    let key = format!("net.ipv6.conf.{interface}.disable_ipv6");
    let mut sysctls = record.host.sysctls.iter().flatten();
    sysctls.any(|(name, value)| name.replace('/', ".") == key && value.trim() == to)
}

/// Whether the container is to reach IPv6 through a network that has only IPv4. Other containers have what Docker gives them.
fn wants_outlet(record: &Record) -> bool {
    let is_of_swarm = record.is_task() || !record.sandbox.leases.is_empty();
    // A VPN or a firewall in the container may know only IPv4, and IPv6 would lead around it.
    let is_admin = |name: &String| {
        matches!(name.to_ascii_uppercase().trim_start_matches("CAP_"), "NET_ADMIN" | "ALL")
    };
    let has_own_rules =
        record.host.privileged == Some(true) || record.host.cap_add.iter().flatten().any(is_admin);
    record.is_step || is_of_swarm && (!has_own_rules || sets_disable(record, "all", "0"))
}

/// Where a container's default route for IPv6 leads.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum GatewayV6 {
    /// To this network, which has IPv6.
    Network(String),
    /// To the outlet of this network, which has the route for IPv4.
    Outlet(String),
}

impl Networking {
    /// The network with IPv6 that has the highest `--gw-priority`, then the one with the route for IPv4, then the first by
    /// name. Without any, an outlet.
    pub(super) fn choose_gateway_v6(&self, record: &Record) -> Option<GatewayV6> {
        let Sandbox { gateway, attachments, .. } = &record.sandbox;
        // The gateway bridge is not among the container's networks.
        let ranked = record.networks.keys().chain(gateway).filter_map(|name| {
            attachments.get(name)?.ipv6?;
            let network = self.network_of(record, name).ok()?;
            let priority = record.networks.get(name).and_then(|it| it.gw_priority);
            let rank = (priority.unwrap_or(0), gateway.as_ref() == Some(name), Reverse(name));
            (network.is_usable() && network.definition.has_gateway()).then_some(rank)
        });
        let outlet = || {
            let name = gateway.as_ref().filter(|_| wants_outlet(record))?;
            let is_off = is_off_on(record, name, &attachments.get(name)?.interface);
            (!is_off).then(|| GatewayV6::Outlet(name.clone()))
        };
        ranked.max().map(|(.., Reverse(name))| GatewayV6::Network(name.clone())).or_else(outlet)
    }

    /// Sets that route in the container's namespace, and notes it in `record`.
    pub(super) async fn route_ipv6(&self, record: &mut Record) -> Result<()> {
        let Some(chosen) = self.choose_gateway_v6(record) else { return Ok(()) };
        let (GatewayV6::Network(name) | GatewayV6::Outlet(name)) = &chosen;
        let Some(own) = record.sandbox.attachments.get(name).cloned() else { return Ok(()) };
        let namespace = self.machine.config.netns_path(record.id.as_str());
        if matches!(chosen, GatewayV6::Network(_)) {
            netns::run_in(namespace, || own.add_default_route_v6(&mut Netlink::open()?))??;
            record.sandbox.has_ipv6_route = true;
        } else if let Some(bridge) = self.network_of(record, name)?.bridge.clone() {
            // Nobody has asked for this route, so the container runs without it too.
            match bridge.route_through_outlet(namespace, own).await {
                Ok(is_routed) => record.sandbox.has_ipv6_route |= is_routed,
                Err(error) => {
                    tracing::warn!(container.id = %record.id, %error, "the container can't reach IPv6");
                }
            }
        }
        Ok(())
    }

    /// Gives running containers their route once the host has IPv6. They may have started before the host got it, or under
    /// an older daemon.
    pub(crate) fn follow_host_ipv6(self: &Arc<Self>) {
        let networking = Arc::downgrade(self);
        tokio::spawn(async move {
            let mut was_connected = false;
            while let Some(networking) = networking.upgrade() {
                let is_connected = swarm_network::ipv6::is_connected();
                if is_connected && !was_connected {
                    for container in networking.containers.all() {
                        tokio::spawn(networking.clone().add_missing_route(container));
                    }
                }
                was_connected = is_connected;
                drop(networking);
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        });
    }

    async fn add_missing_route(self: Arc<Self>, container: Arc<Container>) {
        let _operation = container.operation.lock().await;
        let old = container.record();
        // Older daemons have set the routes to the container's own networks, and it may have changed them since.
        let is_missing = match self.choose_gateway_v6(&old) {
            Some(GatewayV6::Network(name)) => !old.networks.contains_key(&name),
            chosen => chosen.is_some(),
        };
        if !old.is_running() || old.sandbox.has_ipv6_route || !is_missing {
            return;
        }
        let mut record = old.clone();
        let routed = self.route_ipv6(&mut record).await;
        let renewed = self.renew_resolv_conf(&container, &record, (&old, &self.host_dns()));
        container.update_and_save_if(false, |stored| {
            stored.sandbox.has_ipv6_route = record.sandbox.has_ipv6_route;
            stored.sandbox.has_ipv6_route
        });
        if let Err(error) = routed.and(renewed) {
            tracing::warn!(container.id = %container.id, %error, "the container can't reach IPv6");
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;
    use crate::container::ContainerId;

    #[test]
    fn tasks_get_an_outlet_unless_they_manage_their_network() {
        let task = json!({ "Labels": { "com.docker.swarm.task.id": "1" } });
        let on = json!({ "net.ipv6.conf.all.disable_ipv6": "0" });
        for (config, host, expect) in [
            (&json!({}), json!({}), false),
            (&task, json!({}), true),
            (&task, json!({ "CapAdd": ["CAP_SYS_TIME"] }), true),
            (&task, json!({ "CapAdd": ["CAP_NET_ADMIN"] }), false),
            (&task, json!({ "CapAdd": ["all"] }), false),
            (&task, json!({ "Privileged": true }), false),
            (&task, json!({ "CapAdd": ["NET_ADMIN"], "Sysctls": on }), true),
        ] {
            let parsed = from_value(config.clone()).ok().zip(from_value(host.clone()).ok());
            let (parsed_config, parsed_host) = parsed.expect("settings");
            let record = Record::new(ContainerId::random(), parsed_config, parsed_host);
            assert_eq!(wants_outlet(&record), expect, "{config} {host}");
        }
    }
}
