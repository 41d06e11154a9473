//! The bridge's allocations: addresses, ports and endpoints. Changes no container, but binds the ports that it
//! allocates.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV4, TcpListener, UdpSocket};
use std::os::fd::OwnedFd;
use std::sync::{Arc, Mutex};

use ipnet::{Ipv4Net, Ipv6Net};

use crate::ipam::Ipam;
use crate::ports::{PortError, PortTable};
use crate::proxy::{self, ProxiedPort};
use crate::{Error, MacAddress, PortMapping, PortRequest, Protocol, Result};

use super::state::Record;
use super::{AttachRequest, Attachment, BridgeConfig, Ipv6Attachment, lock};

/// The interface of a container's first network.
const CONTAINER_INTERFACE: &str = "eth0";

#[derive(Debug)]
pub(super) struct Allocations {
    subnet: Ipv4Net,
    addresses: Ipam,
    lowest_first: bool,
    /// The bridge's own IPv6 address, and the pool of its subnet.
    ipv6: Option<(Ipv6Net, Ipam<Ipv6Addr>)>,
    ports: Arc<Mutex<PortTable>>,
    endpoints: BTreeMap<String, Endpoint>,
    /// Counts changes to the published ports. Starts at 1; 0 means that rules were never loaded.
    generation: u64,
    /// The host's UDP ports that were published or withdrawn since the rules were last generated.
    pub(super) changed_udp_ports: BTreeSet<u16>,
}

#[derive(Debug)]
struct Endpoint {
    attachment: Attachment,
    sockets: Sockets,
}

/// The sockets that keep other programs off an endpoint's published ports.
#[derive(Debug, Default)]
struct Sockets {
    /// Sockets that are never read: packets for these ports are translated before they arrive there.
    translated: Vec<OwnedFd>,
    /// The sockets on IPv6, in the order of the attachment, until the container's proxy gets them.
    proxied: Vec<OwnedFd>,
}

/// The ports of a container that is being connected.
#[derive(Debug, Default)]
struct Published {
    ports: Vec<PortMapping>,
    ports_v6: Vec<PortMapping<Ipv6Addr>>,
    sockets: Sockets,
}

impl Published {
    fn add(&mut self, mapping: &PortMapping<IpAddr>, socket: Option<OwnedFd>) {
        match mapping.host_ip {
            IpAddr::V4(address) => {
                self.ports.push(mapping.on(address));
                self.sockets.translated.extend(socket);
            }
            IpAddr::V6(address) => {
                self.ports_v6.push(mapping.on(address));
                self.sockets.proxied.extend(socket);
            }
        }
    }
}

impl Allocations {
    /// Starts empty or with the recorded allocations, except those that no longer fit the subnet.
    pub(super) fn new(config: &BridgeConfig, subnet: Ipv4Net, recorded: Option<Record>) -> Self {
        let mut allocations = Self {
            subnet,
            addresses: Ipam::new(subnet, subnet.addr())
                .restricted(&config.ranges, &config.reserved),
            lowest_first: config.lowest_first,
            ipv6: config.ipv6.map(|own| {
                (own, Ipam::new(own, own.addr()).restricted(&config.ranges, &config.reserved))
            }),
            ports: config.ports.clone(),
            endpoints: BTreeMap::new(),
            generation: 1,
            changed_udp_ports: BTreeSet::new(),
        };
        if let Some(record) = recorded {
            allocations.addresses.set_cursor(record.cursor);
            for (container_id, attachment) in record.endpoints {
                allocations.adopt(&container_id, attachment);
            }
        }
        // The flows to these ports are still right.
        allocations.changed_udp_ports.clear();
        allocations
    }

    /// Allocates an address and ports for a container.
    pub(super) fn plan(&mut self, request: &AttachRequest) -> Result<Attachment> {
        if self.endpoints.contains_key(&request.container_id) {
            return Err(Error::AlreadyAttached(request.container_id.clone()));
        }
        let endpoint_id = new_endpoint_id();
        let ipv4 = self.plan_address(request.ipv4)?;
        let ipv6 =
            self.plan_address_v6(request.ipv6).inspect_err(|_| self.addresses.release(ipv4))?;
        let attachment = Attachment {
            ipv4,
            prefix_len: self.subnet.prefix_len(),
            gateway: self.subnet.addr(),
            mac: request.mac.unwrap_or_else(|| MacAddress::from_ipv4(ipv4)),
            interface: request.interface.clone().unwrap_or_else(|| CONTAINER_INTERFACE.into()),
            // A link's name has at most 15 characters.
            host_interface: format!("veth{}", &endpoint_id[..11]),
            endpoint_id,
            ports: Vec::new(),
            ports_v6: Vec::new(),
            ipv6,
        };
        let id = &request.container_id;
        self.insert(id, attachment, Sockets::default());
        self.replace_ports(id, &request.name, &request.ports).inspect_err(|_| drop(self.remove(id)))
    }

    /// Frees an endpoint's ports and allocates these instead. After an error it has none.
    pub(super) fn replace_ports(
        &mut self,
        container_id: &str,
        name: &str,
        ports: &[PortRequest],
    ) -> Result<Attachment> {
        let found = self.endpoints.remove(container_id).map(|endpoint| endpoint.attachment);
        let mut attachment = found.ok_or_else(|| Error::NotAttached(container_id.into()))?;
        self.release(&attachment.ports, &attachment.ports_v6);
        self.note_change(&attachment);
        let (published, refusal) = match self.plan_ports(ports) {
            Ok(published) => (published, None),
            Err(reason) => (Published::default(), Some(reason)),
        };
        (attachment.ports, attachment.ports_v6) = (published.ports, published.ports_v6);
        self.insert(container_id, attachment.clone(), published.sockets);
        match refusal {
            None => Ok(attachment),
            Some(reason) => {
                Err(Error::Publish { name: name.into(), endpoint: attachment.endpoint_id, reason })
            }
        }
    }

    /// Frees all allocations of a container.
    pub(super) fn remove(&mut self, container_id: &str) -> Option<Attachment> {
        let endpoint = self.endpoints.remove(container_id)?;
        self.addresses.release(endpoint.attachment.ipv4);
        if let (Some((_, pool)), Some(ipv6)) = (&mut self.ipv6, endpoint.attachment.ipv6) {
            pool.release(ipv6.address.addr());
        }
        self.release(&endpoint.attachment.ports, &endpoint.attachment.ports_v6);
        self.note_change(&endpoint.attachment);
        Some(endpoint.attachment)
    }

    /// Keeps or adds exactly these endpoints, and removes all others.
    pub(super) fn keep_only(&mut self, attached: &[(String, Attachment)]) {
        let keep: BTreeMap<&str, &Attachment> =
            attached.iter().map(|(id, attachment)| (id.as_str(), attachment)).collect();
        let drop: Vec<String> = self
            .endpoints
            .iter()
            .filter(|(id, endpoint)| keep.get(id.as_str()) != Some(&&endpoint.attachment))
            .map(|(id, _)| id.clone())
            .collect();
        drop.iter().for_each(|id| log_dropped(self.remove(id)));
        for (container_id, attachment) in attached {
            if !self.endpoints.contains_key(container_id) {
                self.adopt(container_id, attachment.clone());
            }
        }
        // After a restart, the rules are reloaded even if nothing has changed here.
        self.generation += 1;
    }

    /// Returns the sockets of a container's ports on IPv6, for its proxy. Another call opens new ones, for which the
    /// previous ones must be closed. A port that can't be opened again only causes a warning, since the container is
    /// running.
    pub(super) fn take_proxied(&mut self, container_id: &str) -> Vec<ProxiedPort> {
        let Some(endpoint) = self.endpoints.get_mut(container_id) else { return Vec::new() };
        let attachment = &endpoint.attachment;
        let planned = std::mem::take(&mut endpoint.sockets.proxied);
        let mut sockets: Vec<Option<OwnedFd>> = planned.into_iter().map(Some).collect();
        if sockets.is_empty() {
            sockets.extend(attachment.ports_v6.iter().map(|port| {
                let address = SocketAddr::new(port.host_ip.into(), port.host_port);
                reserve_again(container_id, address, port.protocol)
            }));
        }
        let ports = attachment.ports_v6.iter().zip(sockets);
        let ports = ports.filter_map(|(port, socket)| {
            let to = SocketAddrV4::new(attachment.ipv4, port.container_port);
            Some(ProxiedPort { protocol: port.protocol, socket: socket?, to })
        });
        ports.collect()
    }

    pub(super) fn generation(&self) -> u64 {
        self.generation
    }

    pub(super) fn attachment(&self, container_id: &str) -> Option<Attachment> {
        self.endpoints.get(container_id).map(|endpoint| endpoint.attachment.clone())
    }

    pub(super) fn attachments(&self) -> Vec<(String, Attachment)> {
        self.endpoints
            .iter()
            .map(|(id, endpoint)| (id.clone(), endpoint.attachment.clone()))
            .collect()
    }

    pub(super) fn host_interfaces(&self) -> BTreeSet<String> {
        self.endpoints.values().map(|endpoint| endpoint.attachment.host_interface.clone()).collect()
    }

    pub(super) fn published(&self) -> Vec<(PortMapping, Ipv4Addr)> {
        let attachments = self.endpoints.values().map(|endpoint| &endpoint.attachment);
        attachments.flat_map(|a| a.ports.iter().map(|port| (*port, a.ipv4))).collect()
    }

    pub(super) fn record(&self, subnet: Ipv4Net) -> Record {
        Record::new(subnet, self.addresses.cursor(), self.attachments())
    }

    fn plan_address(&mut self, requested: Option<Ipv4Addr>) -> Result<Ipv4Addr> {
        match requested {
            Some(address) => self.addresses.reserve(address).map(|()| address),
            None if self.lowest_first => self.addresses.allocate_lowest(),
            None => self.addresses.allocate(),
        }
    }

    fn plan_address_v6(&mut self, requested: Option<Ipv6Addr>) -> Result<Option<Ipv6Attachment>> {
        let Some((own, pool)) = &mut self.ipv6 else { return Ok(None) };
        let address = match requested {
            Some(address) => pool.reserve(address).map(|()| address)?,
            None => pool.allocate_lowest()?,
        };
        let address = Ipv6Net::new_assert(address, own.prefix_len());
        Ok(Some(Ipv6Attachment { address, gateway: own.addr() }))
    }

    /// Allocates all of the ports, or none.
    fn plan_ports(&mut self, ports: &[PortRequest]) -> std::result::Result<Published, PortError> {
        let mut published = Published::default();
        let has_ipv6 = !ports.is_empty() && proxy::is_ipv6_available();
        for port in ports {
            let allocated = lock(&self.ports).allocate(port, has_ipv6, reserve);
            match allocated {
                Ok(allocated) => {
                    allocated.into_iter().for_each(|(mapping, socket)| {
                        published.add(&mapping, socket);
                    });
                }
                Err(error) => {
                    self.release(&published.ports, &published.ports_v6);
                    return Err(error);
                }
            }
        }
        Ok(published)
    }

    fn release(&mut self, ports: &[PortMapping], ports_v6: &[PortMapping<Ipv6Addr>]) {
        ports.iter().for_each(|port| lock(&self.ports).release(port));
        ports_v6.iter().for_each(|port| lock(&self.ports).release(port));
    }

    /// Restores an endpoint from before a restart. Its container is running, so what can't be restored only causes a
    /// warning.
    fn adopt(&mut self, container_id: &str, attachment: Attachment) {
        if let Err(error) = self.addresses.reserve(attachment.ipv4) {
            tracing::warn!(container.id = container_id, %error, "can't restore an endpoint from before the restart");
            return;
        }
        if let Some(ipv6) = attachment.ipv6
            && let Err(error) = self.plan_address_v6(Some(ipv6.address.addr()))
        {
            tracing::warn!(container.id = container_id, %error, "can't restore an IPv6 address from before the restart");
        }
        let mut sockets = Sockets::default();
        for port in &attachment.ports {
            lock(&self.ports).take(port);
            let address = SocketAddr::new(port.host_ip.into(), port.host_port);
            sockets.translated.extend(reserve_again(container_id, address, port.protocol));
        }
        // The container's proxy has the sockets of these.
        attachment.ports_v6.iter().for_each(|port| lock(&self.ports).take(port));
        self.insert(container_id, attachment, sockets);
    }

    fn insert(&mut self, container_id: &str, attachment: Attachment, sockets: Sockets) {
        self.note_change(&attachment);
        self.endpoints.insert(container_id.into(), Endpoint { attachment, sockets });
    }

    fn note_change(&mut self, attachment: &Attachment) {
        let udp = attachment.ports.iter().filter(|port| port.protocol == Protocol::Udp);
        self.changed_udp_ports.extend(udp.map(|port| port.host_port));
        if !attachment.ports.is_empty() {
            self.generation += 1;
        }
    }
}

fn log_dropped(attachment: Option<Attachment>) {
    if let Some(attachment) = attachment {
        tracing::info!(address = %attachment.ipv4, "dropping an endpoint whose container is gone");
    }
}

/// Reserves a port with the kernel, so that no other program gets it. Returns none if only the port table protects it.
fn reserve(address: SocketAddr, protocol: Protocol) -> io::Result<Option<OwnedFd>> {
    Ok(match (address, protocol) {
        (SocketAddr::V6(address), _) => Some(proxy::listen(address, protocol)?),
        (SocketAddr::V4(_), Protocol::Tcp) => Some(TcpListener::bind(address)?.into()),
        (SocketAddr::V4(_), Protocol::Udp) => Some(UdpSocket::bind(address)?.into()),
        (SocketAddr::V4(_), Protocol::Sctp) => None,
    })
}

/// Reserves a port again for a container that is already running.
fn reserve_again(container_id: &str, address: SocketAddr, protocol: Protocol) -> Option<OwnedFd> {
    reserve(address, protocol).unwrap_or_else(|error| {
        tracing::warn!(container.id = container_id, %address, %protocol, %error, "another program took a published port");
        None
    })
}

/// A random ID for an endpoint.
pub fn new_endpoint_id() -> String {
    hex::encode(rand::random::<[u8; 32]>())
}
