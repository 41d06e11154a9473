//! The ports that a container asks to publish. Pure.

use std::net::IpAddr;

use bollard_stubs::models::HostConfig;
use swarm_network::{HostPort, PortRequest};

use crate::container::Record;
use crate::container::ports::parse_port;
use crate::error::{Error, Result};
use crate::network::parse_optional;

/// The ports to publish: those with bindings, and all exposed ones for `-P`.
pub(super) fn port_requests(
    record: &Record,
    default_ip: Option<IpAddr>,
) -> Result<Vec<PortRequest>> {
    let mut requests = Vec::new();
    let bindings = record.host.port_bindings.clone().unwrap_or_default();
    let mut sorted: Vec<_> = bindings.iter().collect();
    sorted.sort_by_key(|(port, _)| port.as_str());
    for (port, bindings) in sorted {
        let (container_port, protocol) = parse_port(port)?;
        for binding in bindings.iter().flatten() {
            let host_ip = parse_optional("IP address", binding.host_ip.as_deref())?.or(default_ip);
            let host_port = parse_host_port(binding.host_port.as_deref().unwrap_or_default())?;
            requests.push(PortRequest { container_port, protocol, host_ip, host_port });
        }
    }
    if publishes_all(&record.host) {
        for port in record.config.exposed_ports.iter().flatten() {
            if bindings.contains_key(port) {
                continue;
            }
            let (container_port, protocol) = parse_port(port)?;
            let host_port = HostPort::Ephemeral;
            requests.push(PortRequest { container_port, protocol, host_ip: default_ip, host_port });
        }
    }
    // Assign fixed ports first, so that a request for any port does not take a port that another request needs.
    requests.sort_by_key(|request| request.host_port == HostPort::Ephemeral);
    Ok(requests)
}

fn publishes_all(host: &HostConfig) -> bool {
    host.publish_all_ports == Some(true)
}

fn parse_host_port(text: &str) -> Result<HostPort> {
    let invalid = || Error::invalid(format!("invalid port specification: \"{text}\""));
    let port = |text: &str| text.parse::<u16>().map_err(|_| invalid());
    match text.split_once('-') {
        None if text.is_empty() || text == "0" => Ok(HostPort::Ephemeral),
        None => Ok(HostPort::Fixed(port(text)?)),
        Some((first, last)) => Ok(HostPort::Range(port(first)?, port(last)?)),
    }
}
