//! The ports of a container: those that it exposes, and those that are published on the host.

use bollard_stubs::models::{PortSummary, PortSummaryTypeEnum};
use swarm_base::error::{Error, Result};
use swarm_network::{Attachment, Protocol};

use crate::container::record::Record;

/// Parses `80/tcp`.
pub(crate) fn parse_port(text: &str) -> Result<(u16, Protocol)> {
    swarm_network::ports::parse_port(text)
        .ok_or_else(|| Error::invalid(format!("invalid port specification: \"{text}\"")))
}

/// The ports that a container exposes, and the host ports on which they are published.
pub(crate) fn ports(record: &Record) -> Vec<PortSummary> {
    let mut all = Vec::new();
    let mappings = record.sandbox.attachments.values().flat_map(Attachment::published);
    for mapping in mappings {
        all.push(PortSummary {
            ip: Some(mapping.host_ip.to_string()),
            private_port: mapping.container_port,
            public_port: (!mapping.is_routed()).then_some(mapping.host_port),
            typ: Some(port_type(mapping.protocol)),
        });
    }
    for port in record.config.exposed_ports.iter().flatten().filter(|_| record.is_running()) {
        let Ok((number, protocol)) = parse_port(port) else { continue };
        let typ = Some(port_type(protocol));
        if !all.iter().any(|p| p.private_port == number && p.typ == typ) {
            all.push(PortSummary { ip: None, private_port: number, public_port: None, typ });
        }
    }
    all
}

fn port_type(protocol: Protocol) -> PortSummaryTypeEnum {
    match protocol {
        Protocol::Tcp => PortSummaryTypeEnum::TCP,
        Protocol::Udp => PortSummaryTypeEnum::UDP,
        Protocol::Sctp => PortSummaryTypeEnum::SCTP,
    }
}
