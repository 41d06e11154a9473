//! Whether a service may have a fixed address.
//!
//! The service holds that address, and all of its tasks get it. A successor can't wait for the end of its predecessor, since
//! it needs a node before that: to fetch its image or its data, or because the predecessor's node is lost.

use std::net::Ipv4Addr;

use ipnet::Ipv4Net;
use swarm_proto::v1::{Network, NetworkSpec, Service, Task};
use swarm_store::{Object as _, Tables};

use crate::holdings::Holder;

/// Returns the address with the prefix length of its subnet.
///
/// # Errors
/// Why the service of this name can't have the address, in words for users.
pub fn check(
    tables: &Tables,
    network: &Network,
    address: Ipv4Addr,
    service: &str,
) -> Result<Ipv4Net, String> {
    let refuse =
        |problem: &str| format!("the address {address} {problem} the network {}", network.name());
    let configs = || network.ipam.iter().flat_map(|ipam| &ipam.configs);
    let subnet = configs().find_map(|config| subnet_with(&config.subnet, address));
    let subnet = subnet.filter(|_| network.is_overlay());
    let subnet = subnet.ok_or_else(|| refuse("is not among the overlay addresses of"))?;
    if configs().any(|config| config.gateway.parse() == Ok(address)) {
        return Err(refuse("is the gateway of"));
    }
    if is_taken(tables, (&network.id, address.to_bits()), service) {
        return Err(refuse("is already in use in"));
    }
    Ok(Ipv4Net::new_assert(address, subnet.prefix_len()))
}

/// The tasks of a removed service don't count, since they are about to stop.
fn is_taken(tables: &Tables, wanted: (&str, u32), name: &str) -> bool {
    let by_service = |service: &Service| {
        let ips = service.endpoint.iter().flat_map(|endpoint| &endpoint.virtual_ips);
        let mut ips = ips.filter(|ip| ip.network_id == wanted.0);
        if service.name() == name {
            ips.any(|ip| crate::holdings::parse(&ip.addr) == Some(wanted.1))
        } else {
            service.holdings().contains(&wanted)
        }
    };
    let is_foreign = |task: &Task| {
        task.service_id.is_empty()
            || tables.get::<Service>(&task.service_id).is_some_and(|it| it.name() != name)
    };
    tables.iter::<Service>().any(|service| by_service(service))
        || tables.iter::<Task>().any(|it| it.holdings().contains(&wanted) && is_foreign(it))
}

/// Keeps a network that is yet to be created from giving this address to others, if one of its subnets has it.
pub fn reserve(network: &mut NetworkSpec, address: Ipv4Addr) {
    let mut configs = network.ipam.iter_mut().flat_map(|ipam| &mut ipam.configs);
    if let Some(config) = configs.find(|config| subnet_with(&config.subnet, address).is_some()) {
        config.reserved.insert(format!("fixed-{address}"), address.to_string());
    }
}

/// The subnet, if the address is one of its hosts.
fn subnet_with(subnet: &str, address: Ipv4Addr) -> Option<Ipv4Net> {
    subnet.parse().ok().filter(|it: &Ipv4Net| it.network() < address && address < it.broadcast())
}
