//! `swarm.loopback`: ports that answer on a loopback address of every node, and nowhere else.
//!
//! They are a label, and no entry among a service's ports. So whoever does not know them publishes nothing, and a client
//! that drops unknown fields keeps them.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use swarm_proto::v1::port_config::Protocol;
use swarm_proto::v1::{Annotations, LoopbackPort, PortConfig, Task};

use crate::labels::Labels;

/// The label's name.
pub const LABEL: &str = "swarm.loopback";
/// Every task has a copy of the label, and every node a socket for each port.
pub const PORTS_MAX: usize = 128;

/// Why the label is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum InvalidPorts {
    /// An entry is malformed, or its address is no loopback address.
    #[error(
        "expected ports on loopback addresses, such as 127.0.0.1:8080:80 or [::1]:53:53/udp, separated by commas"
    )]
    Malformed,
    /// The list is too long.
    #[error("expected at most {PORTS_MAX} ports")]
    TooMany,
    /// One number has two targets.
    #[error("the port {0} must have the same target on all of its addresses")]
    TwoTargets(u32),
}

/// Parses the label. Without it, there are no ports.
///
/// # Errors
/// Why the value is invalid.
pub fn read(labels: &Labels) -> Result<Vec<LoopbackPort>, InvalidPorts> {
    labels.get(LABEL).map_or(Ok(Vec::new()), |text| parse(text))
}

/// Parses a value of the label.
///
/// # Errors
/// Why the value is invalid.
pub fn parse(text: &str) -> Result<Vec<LoopbackPort>, InvalidPorts> {
    let mut ports = Vec::new();
    let mut targets = BTreeMap::new();
    for (index, entry) in text.split(',').enumerate() {
        if index == PORTS_MAX {
            return Err(InvalidPorts::TooMany);
        }
        let port = parse_entry(entry.trim()).ok_or(InvalidPorts::Malformed)?;
        let earlier = targets.insert((port.protocol, port.published_port), port.target_port);
        if earlier.is_some_and(|target| target != port.target_port) {
            return Err(InvalidPorts::TwoTargets(port.published_port));
        }
        if !ports.contains(&port) {
            ports.push(port);
        }
    }
    Ok(ports)
}

fn parse_entry(entry: &str) -> Option<LoopbackPort> {
    let (numbers, protocol) = match entry.split_once('/') {
        None => (entry, Protocol::Tcp),
        Some((numbers, "tcp")) => (numbers, Protocol::Tcp),
        Some((numbers, "udp")) => (numbers, Protocol::Udp),
        Some(_) => return None,
    };
    let (published, target) = numbers.rsplit_once(':')?;
    let (published, target): (SocketAddr, u16) = (published.parse().ok()?, target.parse().ok()?);
    (published.ip().is_loopback() && published.port() != 0 && target != 0).then(|| LoopbackPort {
        address: published.ip().to_string(),
        protocol: protocol.into(),
        published_port: published.port().into(),
        target_port: target.into(),
    })
}

/// The ports of a service or a task; none if the label is invalid.
pub fn of(annotations: Option<&Annotations>) -> Vec<LoopbackPort> {
    annotations.and_then(|it| read(&it.labels).ok()).unwrap_or_default()
}

/// Whether a task serves such a port.
pub fn is_used_by(task: &Task) -> bool {
    !of(task.service_annotations.as_ref()).is_empty()
}

/// The ingress port that has the same number. Two services can't have both, since the ingress router knows no addresses.
pub fn as_ingress(port: &LoopbackPort) -> PortConfig {
    let LoopbackPort { protocol, published_port, target_port, .. } = *port;
    PortConfig { protocol, published_port, target_port, ..PortConfig::default() }
}

/// A port without its target, as in `127.0.0.1:8080/tcp`.
pub fn shown(port: &LoopbackPort) -> String {
    let LoopbackPort { address, published_port, .. } = port;
    let protocol = port.protocol().as_str_name().to_lowercase();
    if address.contains(':') {
        format!("[{address}]:{published_port}/{protocol}")
    } else {
        format!("{address}:{published_port}/{protocol}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_only_ports_on_loopback_addresses() {
        let many = vec!["127.0.0.1:1:1"; PORTS_MAX + 1].join(",");
        for (text, expected) in [
            ("127.0.0.1:8080:80", Ok("127.0.0.1:8080/tcp")),
            ("127.0.0.2:53:5/udp, [::1]:53:5/udp", Ok("127.0.0.2:53/udp [::1]:53/udp")),
            ("127.0.0.1:1:2,127.0.0.1:1:2/tcp", Ok("127.0.0.1:1/tcp")),
            ("127.0.0.1:1:2,[::1]:1:3", Err(InvalidPorts::TwoTargets(1))),
            ("0.0.0.0:8080:80", Err(InvalidPorts::Malformed)),
            ("8080:80", Err(InvalidPorts::Malformed)),
            ("127.0.0.1:0:80", Err(InvalidPorts::Malformed)),
            ("127.0.0.1:1:2/sctp", Err(InvalidPorts::Malformed)),
            ("", Err(InvalidPorts::Malformed)),
            (&many, Err(InvalidPorts::TooMany)),
        ] {
            let found = parse(text).map(|ports| Vec::from_iter(ports.iter().map(shown)).join(" "));
            assert_eq!(found, expected.map(str::to_owned), "{text}");
        }
    }
}
