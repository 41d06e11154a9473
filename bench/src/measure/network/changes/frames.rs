//! The frames for the first of 100 nodes, on one network with 3,000 services. Pure.

use std::net::Ipv4Addr;

use swarm_proto::endpoints::endpoint_record::State;
use swarm_proto::endpoints::{EndpointRecord, Frame, NetworkUpdate, Peer, ServiceRecord};
use swarm_proto::network::{OVERLAY, VNI_OPTION};
use swarm_proto::v1::{Driver, IpamConfig, IpamOptions, Network};

pub(super) const NETWORK: &str = "large";
pub(super) const SERVICES: u32 = 3000;
pub(super) const TASKS: u32 = 3;
/// The address of the node's only container.
pub(super) const CONTAINER: Ipv4Addr = Ipv4Addr::new(10, 1, 0, 2);
const NODES: u32 = 100;
const OWN_NODE: u32 = 1;

/// A snapshot with a number of services. `slots` returns the tasks of each.
pub(super) fn snapshot(services: u32, slots: impl Fn(u32) -> std::ops::Range<u32>) -> Frame {
    let own = EndpointRecord { address: CONTAINER.into(), node: OWN_NODE, ..Default::default() };
    let tasks = (0..services).flat_map(|number| slots(number).map(move |slot| task(number, slot)));
    let update = NetworkUpdate {
        definition: Some(definition()),
        services: (0..services).map(service).collect(),
        endpoints: tasks.chain([own]).collect(),
        ..NetworkUpdate::default()
    };
    // The addresses are on the lab's switch, where the first host is this node.
    let peer = |number| Peer { number, address: format!("10.77.0.{number}"), ..Peer::default() };
    let peers = (1..=NODES).map(peer).collect();
    Frame { is_snapshot: true, peers, own_number: OWN_NODE, vxlan_port: 4789, ..frame(update) }
}

pub(super) fn addition(service: u32, slot: u32) -> Frame {
    frame(NetworkUpdate { endpoints: vec![task(service, slot)], ..NetworkUpdate::default() })
}

pub(super) fn removal(service: u32, slot: u32) -> Frame {
    let removed_endpoints = vec![address(service, slot).into()];
    frame(NetworkUpdate { removed_endpoints, ..NetworkUpdate::default() })
}

pub(super) fn name(service: u32) -> String {
    format!("service{service}")
}

/// Each service has eight addresses: its virtual IP, and then those of its tasks.
pub(super) fn virtual_ip(service: u32) -> Ipv4Addr {
    (Ipv4Addr::new(10, 1, 1, 0).to_bits() + service * 8).into()
}

pub(super) fn address(service: u32, slot: u32) -> Ipv4Addr {
    (virtual_ip(service).to_bits() + 1 + slot).into()
}

fn frame(update: NetworkUpdate) -> Frame {
    Frame { networks: vec![NetworkUpdate { id: NETWORK.into(), ..update }], ..Frame::default() }
}

fn definition() -> Network {
    let subnet = "10.1.0.0/16".into();
    let gateway = "10.1.0.1".into();
    let configs = vec![IpamConfig { subnet, gateway, ..IpamConfig::default() }];
    let options = [(VNI_OPTION.to_owned(), "4097".to_owned())].into();
    Network {
        id: NETWORK.into(),
        driver_state: Some(Driver { name: OVERLAY.into(), options }),
        ipam: Some(IpamOptions { configs, ..IpamOptions::default() }),
        ..Network::default()
    }
}

fn service(number: u32) -> ServiceRecord {
    let id = format!("{number:025}");
    let virtual_ip = virtual_ip(number).into();
    ServiceRecord { id, name: name(number), virtual_ip, ..ServiceRecord::default() }
}

fn task(service: u32, slot: u32) -> EndpointRecord {
    let number = service * 8 + slot;
    EndpointRecord {
        address: address(service, slot).into(),
        service_id: format!("{service:025}"),
        node: OWN_NODE + 1 + number % (NODES - 1),
        state: State::Serving.into(),
        names: vec![format!("{}.{slot}.{number:025}", name(service)), format!("{number:012}")],
        ..EndpointRecord::default()
    }
}
