//! The ports that a container asks to publish. Pure.

use std::collections::BTreeSet;
use std::net::IpAddr;

use bollard_stubs::models::{HostConfig, PortBinding};
use swarm_base::error::{Error, Result};
use swarm_network::{Attachment, HostPort, PortRequest};

use crate::container::Record;
use crate::container::network::ports::parse_port;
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
        // Docker treats an empty list as one binding that leaves everything open.
        let any = [PortBinding::default()];
        let bindings = match bindings.as_deref() {
            Some([]) => &any,
            other => other.unwrap_or_default(),
        };
        for binding in bindings {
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

/// Makes the requests that leave the host port open ask for the one that the running container has.
pub(super) fn keep_chosen(requests: &mut [PortRequest], record: &Record) {
    let published = record.sandbox.attachments.values().flat_map(Attachment::published);
    let published = published.filter(|port| !port.is_routed());
    let mut chosen: BTreeSet<_> =
        published.map(|port| (port.protocol, port.container_port, port.host_port)).collect();
    requests.sort_by_key(|request| !matches!(request.host_port, HostPort::Fixed(_)));
    for request in requests {
        let (first, last) = match request.host_port {
            HostPort::Fixed(port) => (port, port),
            HostPort::Range(first, last) => (first, last.max(first)),
            HostPort::Ephemeral => (0, u16::MAX),
        };
        let key = |host_port| (request.protocol, request.container_port, host_port);
        if let Some(found) = chosen.range(key(first)..=key(last)).next().copied() {
            chosen.remove(&found);
            request.host_port = HostPort::Fixed(found.2);
        }
    }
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
