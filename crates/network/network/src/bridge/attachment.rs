//! What a container asks of a bridge, and what it gets.

use std::cmp::Reverse;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::PathBuf;

use ipnet::Ipv6Net;
use serde::{Deserialize, Serialize};

use crate::{MacAddress, PortMapping, PortRequest};

/// A container to connect.
#[derive(Debug, Clone, Default)]
pub struct AttachRequest {
    /// The container's ID.
    pub container_id: String,
    /// The container's name, for error messages.
    pub name: String,
    /// The path that its network namespace is mounted on.
    pub netns: PathBuf,
    /// The requested address, if any.
    pub ipv4: Option<Ipv4Addr>,
    /// The requested IPv6 address, if any.
    pub ipv6: Option<Ipv6Addr>,
    /// Additional link-local addresses.
    pub link_local: Vec<IpAddr>,
    /// The interface's name in the container; `eth0` by default.
    pub interface: Option<String>,
    /// Whether the container's default route for IPv4 stays as it is.
    pub is_secondary: bool,
    /// Whether the container has turned IPv6 off, and so gets no such address.
    pub is_without_ipv6: bool,
    /// The requested Ethernet address, if any.
    pub mac: Option<MacAddress>,
    /// Ports to publish.
    pub ports: Vec<PortRequest>,
}

/// A connected container. Store it with the container and pass it to [`crate::Bridge::restore`] after a restart.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attachment {
    /// The endpoint's ID, 64 hexadecimal digits.
    pub endpoint_id: String,
    /// The container's address; unspecified if the network has no IPv4.
    pub ipv4: Ipv4Addr,
    /// The length of the subnet's prefix.
    pub prefix_len: u8,
    /// The gateway's address; unspecified if the link needs none.
    pub gateway: Ipv4Addr,
    /// The container's Ethernet address.
    pub mac: MacAddress,
    /// The interface's name in the container.
    pub interface: String,
    /// The name of the interface's other end, on the host.
    pub host_interface: String,
    /// The ports published on IPv4, which the kernel translates. A host port of 0 means that the port is routed.
    pub ports: Vec<PortMapping>,
    /// The ports published on IPv6, which the container's proxy serves.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ports_v6: Vec<PortMapping<Ipv6Addr>>,
    /// Set if the bridge has IPv6.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ipv6: Option<Ipv6Attachment>,
}

/// The IPv6 addresses of an [`Attachment`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ipv6Attachment {
    /// The container's address, with the subnet's prefix.
    pub address: Ipv6Net,
    /// The bridge's address.
    pub gateway: Ipv6Addr,
}

impl Attachment {
    /// Whether the container has an IPv4 address here.
    pub fn has_ipv4(&self) -> bool {
        !self.ipv4.is_unspecified()
    }

    /// Makes this the default route for IPv6, if it has IPv6, through a connection in the container's namespace.
    pub fn add_default_route_v6(&self, netlink: &mut crate::netlink::Netlink) -> crate::Result<()> {
        let Some(ipv6) = self.ipv6 else { return Ok(()) };
        let index = netlink.link_index(&self.interface)?;
        if ipv6.gateway.is_unspecified() {
            return netlink.add_default_route_on(index, true);
        }
        netlink.add_default_route_v6(index, ipv6.gateway)
    }

    /// Makes this the default route for IPv4, through a connection in the container's namespace.
    pub fn add_default_route(&self, netlink: &mut crate::netlink::Netlink) -> crate::Result<()> {
        if !self.has_ipv4() {
            return Ok(());
        }
        if !self.gateway.is_unspecified() {
            return netlink.add_default_route(self.gateway);
        }
        let index = netlink.link_index(&self.interface)?;
        netlink.add_default_route_on(index, false)
    }

    /// The container's addresses, IPv4 first.
    pub fn addresses(&self) -> Vec<IpAddr> {
        let ipv6 = self.ipv6.map(|ipv6| ipv6.address.addr().into());
        self.has_ipv4().then_some(self.ipv4.into()).into_iter().chain(ipv6).collect()
    }

    /// All published ports. Those of one container port are in Docker's order: by host port from the highest down, so
    /// that a port on all IPv4 addresses is followed by the same one on IPv6.
    pub fn published(&self) -> Vec<PortMapping<IpAddr>> {
        let ipv4 = self.ports.iter().map(|port| port.on(port.host_ip.into()));
        let ipv6 = self.ports_v6.iter().map(|port| port.on(port.host_ip.into()));
        let mut published: Vec<PortMapping<IpAddr>> = ipv4.chain(ipv6).collect();
        published.sort_by_key(|port| {
            let is_first = port.is_routed() && port.host_ip.is_ipv4();
            (port.container_port, port.protocol, Reverse((is_first, port.host_port)))
        });
        published
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A record of the first release, which has ports on IPv4 only.
    const RELEASED: &str = r#"{"endpoint_id":"e1","ipv4":"172.17.0.2","prefix_len":16,"gateway":"172.17.0.1",
        "mac":"02:42:ac:11:00:02","interface":"eth0","host_interface":"veth1","ports":[
        {"container_port":80,"protocol":"tcp","host_ip":"0.0.0.0","host_port":8080},
        {"container_port":80,"protocol":"tcp","host_ip":"0.0.0.0","host_port":8081}]}"#;

    #[test]
    fn records_are_compatible_with_the_first_release() {
        let mut attachment: Attachment = serde_json::from_str(RELEASED).expect("a record");
        assert_eq!(attachment.ports_v6, []);
        let text = |attachment: &Attachment| serde_json::to_value(attachment).expect("JSON");
        let released: serde_json::Value = serde_json::from_str(RELEASED).expect("JSON");
        assert_eq!(text(&attachment), released);
        // That release reads the fields that it knows, and these have not changed.
        attachment.ports_v6.push(attachment.ports[0].on(Ipv6Addr::UNSPECIFIED));
        let mut written = text(&attachment);
        let added = written.as_object_mut().and_then(|fields| fields.remove("ports_v6"));
        assert_eq!(added.expect("a field")[0]["host_ip"], "::");
        assert_eq!(written, released);
    }

    #[test]
    fn published_ports_are_in_dockers_order() {
        let mut attachment: Attachment = serde_json::from_str(RELEASED).expect("a record");
        for (address, port) in [("::1", 8082), ("::", 8081), ("::", 8080)] {
            let mapping = attachment.ports[0].on(address.parse().expect("an address"));
            attachment.ports_v6.push(PortMapping { host_port: port, ..mapping });
        }
        let shown = attachment.published();
        let shown: Vec<_> =
            shown.iter().map(|p| format!("{}:{}", p.host_ip, p.host_port)).collect();
        assert_eq!(shown, ["::1:8082", "0.0.0.0:8081", ":::8081", "0.0.0.0:8080", ":::8080"]);
    }
}
