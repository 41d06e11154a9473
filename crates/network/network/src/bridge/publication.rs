//! How a bridge publishes a port in each address family. Pure.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::{BridgeConfig, GatewayMode};
use crate::ports::PortError;
use crate::{PortMapping, PortRequest, Protocol};

/// What brings a client's packets to the container.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Method {
    /// The kernel translates a port of the host.
    Translated,
    /// The container's proxy listens on a port of the host.
    Proxied,
    /// Clients use the container's own address.
    Routed,
    /// Nothing does, since containers lack this family.
    Unavailable,
}

/// The method of each family.
#[derive(Debug, Clone, Copy)]
pub(super) struct Publication {
    pub(super) v4: Method,
    v6: Method,
}

/// A request, divided by what its parts need.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Parts {
    /// These need no port of the host.
    pub(super) routed: Vec<PortMapping<IpAddr>>,
    pub(super) on_host: Option<PortRequest>,
}

impl Publication {
    pub(super) fn of(config: &BridgeConfig) -> Self {
        let v4 = if !config.has_ipv4 {
            Method::Unavailable
        } else if config.mode_v4 == GatewayMode::Routed {
            Method::Routed
        } else if config.has_rules {
            Method::Translated
        } else {
            Method::Proxied
        };
        let is_routed = config.ipv6.is_some() && config.mode_v6 == GatewayMode::Routed;
        Self { v4, v6: if is_routed { Method::Routed } else { Method::Proxied } }
    }

    /// Divides a request. One for a single address of the host is never routed, which would open it to everybody.
    pub(super) fn divide(
        self,
        request: &PortRequest,
        host_has_ipv6: bool,
    ) -> Result<Parts, PortError> {
        let all_v4 = IpAddr::V4(Ipv4Addr::UNSPECIFIED);
        let all_v6 = IpAddr::V6(Ipv6Addr::UNSPECIFIED);
        let addresses = match request.host_ip.map(|address| address.to_canonical()) {
            Some(address) if self.method(address) == Method::Unavailable => {
                return Err(PortError::NoIpv4(address));
            }
            Some(address) => vec![address],
            // A container's proxy does not support SCTP.
            None if self.v6 == Method::Routed
                || (host_has_ipv6 && request.protocol != Protocol::Sctp) =>
            {
                vec![all_v4, all_v6]
            }
            None => vec![all_v4],
        };
        let mut parts = Parts::default();
        let mut on_host = Vec::new();
        for host_ip in addresses {
            let PortRequest { container_port, protocol, .. } = *request;
            match self.method(host_ip) {
                Method::Unavailable => {}
                Method::Routed if host_ip.is_unspecified() => {
                    parts.routed.push(PortMapping {
                        container_port,
                        protocol,
                        host_ip,
                        host_port: 0,
                    });
                }
                _ => on_host.push(host_ip),
            }
        }
        parts.on_host = match on_host[..] {
            [] => None,
            [address] => Some(PortRequest { host_ip: Some(address), ..request.clone() }),
            _ => Some(request.clone()),
        };
        Ok(parts)
    }

    /// Whether the container's proxy serves this port.
    pub(super) fn is_proxied(self, port: &PortMapping<IpAddr>) -> bool {
        !port.is_routed() && (port.host_ip.is_ipv6() || self.v4 == Method::Proxied)
    }

    fn method(self, address: IpAddr) -> Method {
        if address.is_ipv4() { self.v4 } else { self.v6 }
    }
}

#[cfg(test)]
mod tests {
    use super::Method::{Proxied, Routed, Translated, Unavailable};
    use super::*;
    use crate::HostPort;

    #[test]
    fn each_family_gets_its_part_of_a_request() {
        for (v4, v6, host_ip, expect) in [
            (Translated, Proxied, None, "routed [], on the host Some(None)"),
            (Translated, Routed, None, "routed [::], on the host Some(Some(0.0.0.0))"),
            (Routed, Proxied, None, "routed [0.0.0.0], on the host Some(Some(::))"),
            (Routed, Routed, None, "routed [0.0.0.0, ::], on the host None"),
            (Routed, Routed, Some("127.0.0.1"), "routed [], on the host Some(Some(127.0.0.1))"),
            (Unavailable, Proxied, None, "routed [], on the host Some(Some(::))"),
            (
                Unavailable,
                Proxied,
                Some("10.0.0.1"),
                "can't publish a port on 10.0.0.1: the network has no IPv4",
            ),
        ] {
            let request = PortRequest {
                container_port: 80,
                protocol: Protocol::Tcp,
                host_ip: host_ip.map(|text| text.parse().expect("an address")),
                host_port: HostPort::Fixed(8080),
            };
            let shown = match (Publication { v4, v6 }).divide(&request, true) {
                Ok(Parts { routed, on_host }) => {
                    let routed: Vec<_> = routed.iter().map(|port| port.host_ip).collect();
                    format!("routed {routed:?}, on the host {:?}", on_host.map(|it| it.host_ip))
                }
                Err(error) => error.to_string(),
            };
            assert_eq!(shown, expect);
        }
    }
}
