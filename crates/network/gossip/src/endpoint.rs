//! An endpoint, and its two records: one for its route and, while it serves, one for its names. The key of
//! the first is also the key of the second, or its beginning.

use std::net::{IpAddr, Ipv4Addr};

use ipnet::Ipv4Net;
use prost::Message as _;
use ring::digest::{SHA256, digest};

use crate::MemberName;

pub(crate) const PEER_TABLE: &str = "overlay_peer_table";
pub(crate) const LISTING_TABLE: &str = "endpoint_table";

/// How a stock engine writes that a service has no virtual IP.
const NO_ADDRESS: &str = "<nil>";

/// A container, or a stock engine's load balancer, on one network.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    /// Tells it from other holders of its address.
    pub id: String,
    /// Its address, with the prefix of its subnet.
    pub address: Ipv4Net,
    /// The Ethernet address of frames for it.
    pub mac: [u8; 6],
    /// Where its node receives VXLAN.
    pub tunnel_end: IpAddr,
    /// None until it serves.
    pub listing: Option<Listing>,
}

/// The names under which an endpoint is found.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Listing {
    /// The name of its container.
    pub name: String,
    /// Its other names.
    pub aliases: Vec<String>,
    /// None for a container that is no task.
    pub service: Option<Service>,
    /// It is about to stop, and gets no new connections.
    pub is_disabled: bool,
}

/// A service on one network.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Service {
    /// Its ID in the swarm.
    pub id: String,
    /// Its name.
    pub name: String,
    /// Its other names on this network.
    pub aliases: Vec<String>,
    /// None in the mode `dnsrr`.
    pub virtual_ip: Option<Ipv4Addr>,
    /// On the ingress network: the ports that the task serves. A stock engine balances over the tasks with equal lists.
    pub ports: Vec<Port>,
}

/// A port in ingress mode.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Port {
    /// The name that the user gave it.
    #[prost(string, tag = "1")]
    pub name: String,
    /// As in the swarm's API.
    #[prost(int32, tag = "2")]
    pub protocol: i32,
    /// The port in the task.
    #[prost(uint32, tag = "3")]
    pub target: u32,
    /// The port on every node.
    #[prost(uint32, tag = "4")]
    pub published: u32,
}

#[derive(prost::Message)]
struct PeerRecord {
    #[prost(string, tag = "1")]
    address: String,
    #[prost(string, tag = "2")]
    mac: String,
    #[prost(string, tag = "3")]
    tunnel_end: String,
}

#[derive(prost::Message)]
struct ListingRecord {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    service_name: String,
    #[prost(string, tag = "3")]
    service_id: String,
    #[prost(string, tag = "4")]
    virtual_ip: String,
    #[prost(string, tag = "5")]
    address: String,
    #[prost(message, repeated, tag = "6")]
    ports: Vec<Port>,
    #[prost(string, repeated, tag = "7")]
    service_aliases: Vec<String>,
    #[prost(string, repeated, tag = "8")]
    aliases: Vec<String>,
    #[prost(bool, tag = "9")]
    is_disabled: bool,
}

impl Endpoint {
    /// The endpoint that records describe; `None` if the route is unusable.
    pub(crate) fn of_records(key: &str, peer: &[u8], listing: Option<&[u8]>) -> Option<Self> {
        let peer = PeerRecord::decode(peer).ok()?;
        let listing = listing.and_then(|listing| ListingRecord::decode(listing).ok());
        let mac: [u8; 6] = hex::decode(peer.mac.replace(':', "")).ok()?.try_into().ok()?;
        let tunnel_end: IpAddr = peer.tunnel_end.parse().ok()?;
        // The kernel refuses such a neighbour, and the whole network would fail.
        let is_unicast = mac[0] & 1 == 0
            && mac != [0; 6]
            && !tunnel_end.is_multicast()
            && !tunnel_end.is_unspecified();
        is_unicast.then_some(Self {
            id: key.to_owned(),
            address: peer.address.parse().ok()?,
            mac,
            tunnel_end,
            listing: listing.map(Listing::of),
        })
    }

    /// The key stays the same through a restart, and changes with the route.
    pub(crate) fn key(&self, owner: &MemberName) -> String {
        let identity = [owner.0.as_bytes(), self.id.as_bytes(), &self.peer_value()].join(&0);
        hex::encode(digest(&SHA256, &identity))
    }

    pub(crate) fn peer_value(&self) -> Vec<u8> {
        let mac = self.mac.map(|byte| hex::encode([byte])).join(":");
        let tunnel_end = self.tunnel_end.to_string();
        PeerRecord { address: self.address.to_string(), mac, tunnel_end }.encode_to_vec()
    }
}

impl Listing {
    fn of(record: ListingRecord) -> Self {
        let service = (!record.service_id.is_empty()).then(|| Service {
            id: record.service_id,
            name: record.service_name,
            aliases: record.service_aliases,
            virtual_ip: record.virtual_ip.parse().ok(),
            ports: record.ports,
        });
        Self {
            name: record.name,
            aliases: record.aliases,
            service,
            is_disabled: record.is_disabled,
        }
    }

    /// The key of the record, given that of the route. A container that is no task can be renamed, and a new value
    /// needs a new key.
    pub(crate) fn key(&self, route_key: &str) -> String {
        if self.service.is_some() {
            return route_key.to_owned();
        }
        let names = digest(&SHA256, &self.value(Ipv4Addr::UNSPECIFIED));
        format!("{route_key}-{:.12}", hex::encode(names))
    }

    /// The value of the record while the endpoint is not disabled.
    pub(crate) fn value(&self, address: Ipv4Addr) -> Vec<u8> {
        let service = self.service.clone().unwrap_or_default();
        let record = ListingRecord {
            name: self.name.clone(),
            service_name: service.name,
            service_id: service.id,
            virtual_ip: service.virtual_ip.map_or(NO_ADDRESS.to_owned(), |ip| ip.to_string()),
            address: address.to_string(),
            ports: service.ports,
            service_aliases: service.aliases,
            aliases: self.aliases.clone(),
            is_disabled: false,
        };
        record.encode_to_vec()
    }
}

/// The value of a listing that is disabled. Protocol buffers merge when they are concatenated.
pub(crate) fn disabled(value: &[u8]) -> Vec<u8> {
    [value, &ListingRecord { is_disabled: true, ..Default::default() }.encode_to_vec()].concat()
}
