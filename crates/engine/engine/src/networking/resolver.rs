//! Tells the node's DNS server the names and the upstream servers of containers.

use std::collections::HashSet;
use std::net::IpAddr;

use bollard_stubs::models::EndpointSettings;
use swarm_base::error::{Result, io as io_error};
use swarm_dns::{ADDRESS, Asker, Endpoint, Sandbox, Supervisor, Upstream};
use swarm_network::addresses::source_towards;
use swarm_network::resolv;

use super::{Networking, files};
use crate::container::Record;
use crate::container::network::settings::split_link;
use crate::network::is_predefined;

/// The labels that `docker stack` and Compose give to their containers and networks.
const PROJECT_LABELS: [&str; 2] = ["com.docker.stack.namespace", "com.docker.compose.project"];
const TASK_LABEL: &str = "com.docker.swarm.task.id";
const SERVICE_LABEL: &str = "com.docker.swarm.service.id";

impl Networking {
    /// Takes over the DNS server for the containers that run.
    pub(super) fn start_resolver(&self, running: &[Record]) -> &Supervisor {
        let served = running.iter().filter(|record| record.sandbox.has_resolver);
        let sandboxes = served.map(|record| (record.id.to_string(), self.dns_sandbox(record)));
        let directory = self.machine.config.dns_dir();
        let launch = self.machine.launcher("dns", directory.join("log"));
        self.dns.get_or_init(|| Supervisor::start(directory, sandboxes.collect(), launch))
    }

    /// Makes the server follow a container's record.
    pub(crate) async fn publish_names(&self, record: &Record) -> Result<()> {
        let id = record.id.as_str();
        match self.dns.get().filter(|_| record.sandbox.has_resolver) {
            Some(dns) => dns
                .set(id, self.dns_sandbox(record))
                .await
                .map_err(io_error("the embedded DNS server")),
            None => self.withdraw_names(id).await,
        }
    }

    pub(super) async fn withdraw_names(&self, id: &str) -> Result<()> {
        let Some(dns) = self.dns.get() else { return Ok(()) };
        dns.remove(id).await.map_err(io_error("the embedded DNS server"))
    }

    fn dns_sandbox(&self, record: &Record) -> Sandbox {
        let endpoint = |network: String| {
            let settings = record.networks.get(&network).filter(|_| {
                !is_predefined(&network) && record.sandbox.ingress.as_ref() != Some(&network)
            })?;
            let lease = record.sandbox.leases.get(&network);
            let links = settings.links.iter().flatten().map(|link| split_link(link));
            Some(Endpoint {
                zone: lease.map_or_default(|lease| lease.network_id.clone()),
                names: dns_names(record, settings),
                addresses: record.sandbox.attachments.get(&network)?.addresses(),
                links: links
                    .map(|(name, alias)| (alias.to_ascii_lowercase(), name.to_owned()))
                    .collect(),
                network,
            })
        };
        let overrides = files::overrides(record, &self.machine.config);
        let mut of_host = resolv::host_servers(&self.host_dns().own);
        // The host skips a server at once if it has no route, as for IPv4 on a host with only IPv6. A container would wait.
        if of_host.iter().any(IpAddr::is_ipv6) {
            of_host.sort_by_cached_key(|server| source_towards(*server).is_none());
        }
        let mut networks = self.ordered_networks(record);
        networks.sort_by_key(|name| !self.is_of_own_project(record, name));
        let service_id = record.config.labels.as_ref().and_then(|it| it.get(SERVICE_LABEL));
        let asker = Asker {
            service_id: service_id.cloned().unwrap_or_default(),
            name: if service_id.is_some() {
                String::new()
            } else {
                record.name.as_str().to_owned()
            },
            has_own_servers: record.host.dns.as_ref().is_some_and(|it| !it.is_empty()),
        };
        Sandbox {
            asker: record.sandbox.gateway.is_some().then_some(asker),
            netns: self.machine.config.netns_path(record.id.as_str()),
            endpoints: networks.into_iter().filter_map(endpoint).collect(),
            upstreams: upstreams(overrides.servers, &of_host, record.sandbox.gateway.is_some()),
            search: resolv::search_domains(&self.host_dns().own, &overrides),
            is_task: record.config.labels.as_ref().is_some_and(|it| it.contains_key(TASK_LABEL)),
        }
    }

    /// Whether the network belongs to the container's stack or Compose project. Those answer first, since a shared network
    /// may have the same names from other projects.
    fn is_of_own_project(&self, record: &Record, network: &str) -> bool {
        let Ok(network) = self.network_of(record, network) else { return false };
        PROJECT_LABELS.iter().any(|label| {
            let own = record.config.labels.as_ref().and_then(|labels| labels.get(*label));
            own.is_some() && own == network.definition.labels.get(*label)
        })
    }
}

/// A container's names on a user-defined network, in Docker's order.
pub(super) fn dns_names(record: &Record, settings: &EndpointSettings) -> Vec<String> {
    let aliases = settings.aliases.iter().flatten().map(String::as_str);
    let names = [record.name.as_str()].into_iter().chain(aliases).chain([record.id.short()]);
    let mut seen = HashSet::from([""]);
    names
        .chain(record.config.hostname.as_deref())
        .filter(|name| seen.insert(name))
        .map(str::to_owned)
        .collect()
}

/// The servers of `--dns`, or else the host's. The host asks those that the container may be unable to reach, but not
/// for a container on internal networks only: queries could carry data out.
fn upstreams(chosen: &[String], of_host: &[IpAddr], has_gateway: bool) -> Vec<Upstream> {
    if !chosen.is_empty() {
        let addresses = chosen.iter().filter_map(|text| text.parse::<IpAddr>().ok());
        let addresses = addresses.filter(|address| address.to_canonical() != ADDRESS);
        return addresses.map(|address| Upstream { address, from_host: false }).collect();
    }
    let all = of_host.iter().map(|&address| Upstream {
        address,
        from_host: address.is_loopback() || address.is_ipv6(),
    });
    all.filter(|upstream| has_gateway || !upstream.from_host).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_host_asks_only_its_own_servers_and_never_for_internal_networks() {
        let of_host = [[127, 0, 0, 53].into(), [10, 0, 0, 53].into()];
        for (chosen, has_gateway, expect) in [
            ("", true, "127.0.0.53 true, 10.0.0.53 false"),
            ("", false, "10.0.0.53 false"),
            ("127.0.0.53 127.0.0.11 ::ffff:127.0.0.11", true, "127.0.0.53 false"),
        ] {
            let chosen: Vec<String> = chosen.split_whitespace().map(Into::into).collect();
            let found = upstreams(&chosen, &of_host, has_gateway);
            let found: Vec<_> =
                found.iter().map(|u| format!("{} {}", u.address, u.from_host)).collect();
            assert_eq!(found.join(", "), expect);
        }
    }
}
