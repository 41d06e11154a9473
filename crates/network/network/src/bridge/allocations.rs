//! The bridge's allocations: addresses, ports and endpoints. Changes no container, but binds the ports that it
//! allocates.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6, TcpListener, UdpSocket};
use std::os::fd::OwnedFd;
use std::sync::Arc;

use ipnet::{Ipv4Net, Ipv6Net};
use parking_lot::Mutex;
use serde_json::value::{RawValue, to_raw_value};

use crate::ipam::Ipam;
use crate::ports::{PortError, PortTable};
use crate::proxy::{self, ProxiedPort};
use crate::{Error, MacAddress, PortMapping, PortRequest, Protocol, Result};

use super::publication::{Method, Publication};
use super::state::Record;
use super::{AttachRequest, Attachment, BridgeConfig, Ipv6Attachment};

/// The interface of a container's first network.
const CONTAINER_INTERFACE: &str = "eth0";

#[derive(Debug)]
pub(super) struct Allocations {
    /// The bridge's own address and its subnet; none if it has no IPv4.
    subnet: Option<Ipv4Net>,
    addresses: Ipam,
    /// Unspecified if containers have none.
    gateway: Ipv4Addr,
    gateway_v6: Ipv6Addr,
    publication: Publication,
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
    /// The attachment for the state file, which every change of another endpoint writes again.
    json: Arc<RawValue>,
    sockets: Sockets,
}

/// The sockets that keep other programs off an endpoint's published ports.
#[derive(Debug, Default)]
struct Sockets {
    /// Sockets that are never read: packets for these ports are translated before they arrive there.
    translated: Vec<OwnedFd>,
    /// The sockets for the container's proxy, until it gets them.
    proxied: Vec<(PortMapping<IpAddr>, OwnedFd)>,
}

/// The ports of a container that is being connected.
#[derive(Debug, Default)]
struct Published {
    ports: Vec<PortMapping>,
    ports_v6: Vec<PortMapping<Ipv6Addr>>,
    sockets: Sockets,
}

impl Published {
    fn add(&mut self, mapping: PortMapping<IpAddr>, socket: Option<OwnedFd>, how: Publication) {
        match mapping.host_ip {
            IpAddr::V4(address) => self.ports.push(mapping.on(address)),
            IpAddr::V6(address) => self.ports_v6.push(mapping.on(address)),
        }
        if how.is_proxied(&mapping) {
            self.sockets.proxied.extend(socket.map(|socket| (mapping, socket)));
        } else {
            self.sockets.translated.extend(socket);
        }
    }
}

impl Allocations {
    /// Starts empty or with the recorded allocations, except those that no longer fit the subnet.
    pub(super) fn new(config: &BridgeConfig, subnet: Ipv4Net, recorded: Option<Record>) -> Self {
        let mut allocations = Self {
            subnet: config.has_ipv4.then_some(subnet),
            gateway: subnet.addr(),
            gateway_v6: config.ipv6.map_or(Ipv6Addr::UNSPECIFIED, |own| own.addr()),
            publication: Publication::of(config),
            addresses: Ipam::new(subnet, subnet.addr())
                .restricted(&config.ranges, &config.reserved),
            ipv6: config.ipv6.map(|own| {
                (own, Ipam::new(own, own.addr()).restricted(&config.ranges, &config.reserved))
            }),
            ports: config.ports.clone(),
            endpoints: BTreeMap::new(),
            generation: 1,
            changed_udp_ports: BTreeSet::new(),
        };
        if !config.has_gateway_v4() {
            allocations.addresses.release(subnet.addr());
            allocations.gateway = Ipv4Addr::UNSPECIFIED;
        }
        if let Some((own, pool)) = allocations.ipv6.as_mut().filter(|_| !config.has_gateway_v6()) {
            pool.release(own.addr());
            allocations.gateway_v6 = Ipv6Addr::UNSPECIFIED;
        }
        if let Some(record) = recorded {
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
        let mut ipv6 = None;
        if !request.is_without_ipv6 {
            let planned = self.plan_address_v6(request.ipv6);
            ipv6 = planned.inspect_err(|_| self.addresses.release(ipv4))?;
        }
        let attachment = Attachment {
            ipv4,
            prefix_len: self.subnet.map_or(0, |subnet| subnet.prefix_len()),
            gateway: self.gateway,
            mac: request.mac.unwrap_or_else(|| MacAddress::for_endpoint(ipv4)),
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

    /// Returns the sockets of the ports that a container's proxy serves. Another call opens new ones, for which the
    /// previous ones must be closed. A port that can't be opened again only causes a warning, since the container is
    /// running.
    pub(super) fn take_proxied(&mut self, container_id: &str) -> Vec<ProxiedPort> {
        let Some(endpoint) = self.endpoints.get_mut(container_id) else { return Vec::new() };
        let attachment = &endpoint.attachment;
        let mut sockets = std::mem::take(&mut endpoint.sockets.proxied);
        if sockets.is_empty() {
            for port in attachment.published().iter().filter(|it| self.publication.is_proxied(it)) {
                let socket = reserve_again(container_id, port, self.publication);
                sockets.extend(socket.map(|socket| (*port, socket)));
            }
        }
        // More programs listen on IPv4 than on IPv6.
        let Some(&address) = attachment.addresses().first() else { return Vec::new() };
        let ports = sockets.into_iter().map(|(port, socket)| ProxiedPort {
            protocol: port.protocol,
            socket,
            to: SocketAddr::new(address, port.container_port),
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

    /// The ports on IPv6 of the containers that have such an address, with that address.
    pub(super) fn published_v6(&self) -> Vec<(PortMapping<Ipv6Addr>, Ipv6Addr)> {
        let mut published = Vec::new();
        for Endpoint { attachment, .. } in self.endpoints.values() {
            let Some(ipv6) = attachment.ipv6 else { continue };
            published.extend(attachment.ports_v6.iter().map(|port| (*port, ipv6.address.addr())));
        }
        published
    }

    pub(super) fn record(&self, subnet: Ipv4Net) -> Record<Arc<RawValue>> {
        let endpoints =
            self.endpoints.iter().map(|(id, endpoint)| (id.clone(), endpoint.json.clone()));
        Record::new(subnet, endpoints.collect())
    }

    fn plan_address(&mut self, requested: Option<Ipv4Addr>) -> Result<Ipv4Addr> {
        match requested {
            _ if self.subnet.is_none() => Ok(Ipv4Addr::UNSPECIFIED),
            Some(address) => self.addresses.reserve(address).map(|()| address),
            None => self.addresses.allocate_lowest(),
        }
    }

    fn plan_address_v6(&mut self, requested: Option<Ipv6Addr>) -> Result<Option<Ipv6Attachment>> {
        let Some((own, pool)) = &mut self.ipv6 else { return Ok(None) };
        let address = match requested {
            Some(address) => pool.reserve(address).map(|()| address)?,
            None => pool.allocate_lowest()?,
        };
        let address = Ipv6Net::new_assert(address, own.prefix_len());
        Ok(Some(Ipv6Attachment { address, gateway: self.gateway_v6 }))
    }

    /// Allocates all of the ports, or none.
    fn plan_ports(&mut self, ports: &[PortRequest]) -> std::result::Result<Published, PortError> {
        let mut published = Published::default();
        let has_ipv6 = !ports.is_empty() && proxy::is_ipv6_available();
        for port in ports {
            if let Err(error) = self.plan_port(port, has_ipv6, &mut published) {
                self.release(&published.ports, &published.ports_v6);
                return Err(error);
            }
        }
        Ok(published)
    }

    fn plan_port(
        &self,
        port: &PortRequest,
        has_ipv6: bool,
        published: &mut Published,
    ) -> std::result::Result<(), PortError> {
        let how = self.publication;
        let parts = how.divide(port, has_ipv6)?;
        if let Some(request) = parts.on_host {
            let bind = |address, protocol| reserve(address, protocol, how);
            for (mapping, socket) in self.ports.lock().allocate(&request, has_ipv6, bind)? {
                published.add(mapping, socket, how);
            }
        }
        parts.routed.into_iter().for_each(|mapping| published.add(mapping, None, how));
        Ok(())
    }

    fn release(&mut self, ports: &[PortMapping], ports_v6: &[PortMapping<Ipv6Addr>]) {
        ports.iter().for_each(|port| self.ports.lock().release(port));
        ports_v6.iter().for_each(|port| self.ports.lock().release(port));
    }

    /// Restores an endpoint from before a restart. Its container is running, so what can't be restored only causes a
    /// warning.
    fn adopt(&mut self, container_id: &str, attachment: Attachment) {
        if attachment.has_ipv4()
            && let Err(error) = self.addresses.reserve(attachment.ipv4)
        {
            tracing::warn!(container.id = container_id, %error, "can't restore an endpoint from before the restart");
            return;
        }
        if let Some(ipv6) = attachment.ipv6
            && let Err(error) = self.plan_address_v6(Some(ipv6.address.addr()))
        {
            tracing::warn!(container.id = container_id, %error, "can't restore an IPv6 address from before the restart");
        }
        let mut sockets = Sockets::default();
        for port in attachment.published().iter().filter(|port| !port.is_routed()) {
            self.ports.lock().take(port);
            // The container's proxy has the sockets of its ports.
            if !self.publication.is_proxied(port) {
                sockets.translated.extend(reserve_again(container_id, port, self.publication));
            }
        }
        self.insert(container_id, attachment, sockets);
    }

    fn insert(&mut self, container_id: &str, attachment: Attachment, sockets: Sockets) {
        self.note_change(&attachment);
        let json = to_raw_value(&attachment).expect("an attachment has only plain fields").into();
        self.endpoints.insert(container_id.into(), Endpoint { attachment, json, sockets });
    }

    fn note_change(&mut self, attachment: &Attachment) {
        let udp = attachment.ports.iter().filter(|port| port.protocol == Protocol::Udp);
        self.changed_udp_ports.extend(udp.map(|port| port.host_port));
        if !attachment.ports.is_empty() || !attachment.ports_v6.is_empty() {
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
fn reserve(
    address: SocketAddr,
    protocol: Protocol,
    how: Publication,
) -> io::Result<Option<OwnedFd>> {
    Ok(match (address, protocol) {
        // The proxy's code for datagrams uses IPv6 sockets, which serve IPv4 at its mapped addresses.
        (SocketAddr::V4(address), Protocol::Udp | Protocol::Sctp) if how.v4 == Method::Proxied => {
            let mapped = SocketAddrV6::new(address.ip().to_ipv6_mapped(), address.port(), 0, 0);
            Some(proxy::listen(mapped, protocol)?)
        }
        (SocketAddr::V6(address), _) => Some(proxy::listen(address, protocol)?),
        (SocketAddr::V4(_), Protocol::Tcp) => Some(TcpListener::bind(address)?.into()),
        (SocketAddr::V4(_), Protocol::Udp) => Some(UdpSocket::bind(address)?.into()),
        (SocketAddr::V4(_), Protocol::Sctp) => None,
    })
}

/// Reserves a port again for a container that is already running.
fn reserve_again(
    container_id: &str,
    port: &PortMapping<IpAddr>,
    how: Publication,
) -> Option<OwnedFd> {
    let address = SocketAddr::new(port.host_ip, port.host_port);
    let protocol = port.protocol;
    reserve(address, protocol, how).unwrap_or_else(|error| {
        tracing::warn!(container.id = container_id, %address, %protocol, %error, "another program took a published port");
        None
    })
}

/// A random ID for an endpoint.
pub fn new_endpoint_id() -> String {
    hex::encode(rand::random::<[u8; 32]>())
}
