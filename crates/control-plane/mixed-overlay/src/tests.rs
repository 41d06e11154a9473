//! What a node makes of its leader's frames, its own tasks and the gossip.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use swarm_gossip::{Endpoint, Listing, MemberName, Port, Service};
use swarm_proto::endpoints::endpoint_record::State;
use swarm_proto::endpoints::{EndpointRecord, Frame, Peer};
use swarm_proto::network::{ENCRYPTED_OPTION, UNNUMBERED};
use swarm_proto::v1::{
    Annotations, Driver, EncryptionKey, IpamConfig, IpamOptions, Network, NetworkAttachment,
    NetworkSpec, Node, PortConfig, SessionMessage, Task, TaskState, TaskStatus,
};

use crate::merge::{Heard, HeardNetwork, introduce, merge, merge_outdated};
use crate::own_tasks::OwnTasks;
use crate::settings::{Addresses, Settings};
use crate::tables::{Table, Tables};

/// The hosts: this node, another one of ours, and a stock engine.
const OWN: u8 = 1;
const OURS: u8 = 2;
const STOCK: u8 = 3;

fn host(number: u8) -> IpAddr {
    [10, 77, 0, number].into()
}

fn address(last: u8) -> u32 {
    Ipv4Addr::new(10, 0, 0, last).into()
}

fn network() -> Network {
    let config = IpamConfig {
        subnet: "10.0.0.0/25".into(),
        gateway: "10.0.0.1".into(),
        ..Default::default()
    };
    let ipam = Some(IpamOptions { configs: vec![config], ..Default::default() });
    Network { id: "net".into(), ipam, ..Network::default() }
}

/// Our leader's frames, with draining tasks at these addresses on these hosts.
fn stream(tasks: &[(u8, u8)]) -> Tables {
    let peer = |number: u8| Peer {
        number: number.into(),
        address: host(number).to_string(),
        ..Peer::default()
    };
    let record = |&(last, node): &(u8, u8)| EndpointRecord {
        address: address(last),
        node: node.into(),
        state: State::Draining.into(),
        recipient: 7,
        ..EndpointRecord::default()
    };
    let endpoints = tasks.iter().map(record).map(|it| (it.address, it)).collect();
    Tables {
        own_number: OWN.into(),
        vxlan_port: 4789,
        peers: [OWN, OURS].map(|number| (number.into(), peer(number))).into(),
        networks: [("net".into(), Table { definition: network(), endpoints, ..Table::default() })]
            .into(),
    }
}

/// Gossip about serving tasks at these addresses on these hosts.
fn heard(tasks: &[(u8, u8)], is_complete: bool) -> Heard {
    let endpoint = |&(last, node): &(u8, u8)| {
        let stock: MemberName = serde_json::from_str("\"0123456789ab\"").unwrap();
        let service = Service { id: "web".into(), name: "web".into(), ..Service::default() };
        let endpoint = Endpoint {
            id: last.to_string(),
            address: format!("10.0.0.{last}/25").parse().unwrap(),
            mac: [2, 0x42, 10, 0, 0, last],
            tunnel_end: host(node),
            listing: Some(Listing {
                name: "web.1".into(),
                service: Some(service),
                ..Listing::default()
            }),
        };
        (if node >= STOCK { stock } else { MemberName::of_random([node; 6]) }, endpoint)
    };
    [("net".into(), HeardNetwork { endpoints: tasks.iter().map(endpoint).collect(), is_complete })]
        .into()
}

fn status(state: TaskState) -> TaskStatus {
    let dns_names =
        if state == TaskState::Running { vec!["db.1.t".into(), "c0ffee".into()] } else { vec![] };
    TaskStatus { state: state.into(), dns_names, ..TaskStatus::default() }
}

fn task(network: Network) -> Task {
    let attachment = NetworkAttachment {
        network: Some(network.into()),
        addresses: vec!["10.0.0.9/25".into()],
        aliases: vec!["database".into()],
        ..NetworkAttachment::default()
    };
    Task {
        id: "t".into(),
        service_id: "s".into(),
        service_annotations: Some(Annotations { name: "db".into(), ..Annotations::default() }),
        networks: vec![attachment],
        desired_state: TaskState::Running.into(),
        status: Some(status(TaskState::Assigned)),
        ..Task::default()
    }
}

/// The settings of this node, which has the address 10.0.0.2 on the ingress network.
fn settings(ingress: Option<Network>, has_esp: bool) -> Settings {
    let key = |subsystem: &str| EncryptionKey {
        subsystem: subsystem.into(),
        key: vec![1; 16],
        ..Default::default()
    };
    let attachment = NetworkAttachment {
        network: ingress.map(Into::into),
        addresses: vec!["10.0.0.2/25".into()],
        ..Default::default()
    };
    let message = SessionMessage {
        node: Some(Node { attachments: vec![attachment], ..Node::default() }),
        network_bootstrap_keys: ["networking:gossip", "networking:ipsec"].map(key).into(),
        ..SessionMessage::default()
    };
    let addresses = Addresses { advertised: Some(host(OWN)), ..Addresses::default() };
    Settings::of(&message, addresses, has_esp).unwrap()
}

fn ingress() -> Network {
    Network { spec: Some(NetworkSpec { ingress: true, ..NetworkSpec::default() }), ..network() }
}

fn own_tables() -> Tables {
    let mut tasks = OwnTasks::default();
    tasks.assign(&task(network()));
    tasks.tables(&settings(None, true))
}

fn lines(tables: &Tables) -> Vec<String> {
    let line = |it: &EndpointRecord| {
        format!(
            "{} on {} {:?}",
            Ipv4Addr::from(it.address),
            tables.peers[&it.node].address,
            it.state()
        )
    };
    tables.networks["net"].endpoints.values().map(line).collect()
}

#[test]
fn under_our_leader_gossip_adds_only_the_tasks_of_other_hosts() {
    let gossip = [(5, OURS), (6, OURS), (7, OWN), (8, STOCK), (9, STOCK), (1, STOCK), (200, STOCK)];
    let merged = merge(stream(&[(5, OURS), (9, OWN)]), &heard(&gossip, true), &Tables::default());
    let expected = [
        "10.0.0.5 on 10.77.0.2 Draining",
        "10.0.0.8 on 10.77.0.3 Serving",
        "10.0.0.9 on 10.77.0.1 Draining",
    ];
    assert_eq!(lines(&merged), expected);
    assert!(merged.networks["net"].services.is_empty(), "the store has no such service");
}

#[test]
fn under_a_stock_leader_gossip_adds_all_but_the_nodes_own_tasks() {
    let gossip = heard(&[(5, OURS), (7, OWN), (8, STOCK), (9, STOCK)], true);
    let merged = merge(own_tables(), &gossip, &Tables::default());
    let expected = [
        "10.0.0.5 on 10.77.0.2 Serving",
        "10.0.0.8 on 10.77.0.3 Serving",
        "10.0.0.9 on 10.77.0.1 Starting",
    ];
    assert_eq!(lines(&merged), expected);
    let services = merged.networks["net"].services.values();
    assert_eq!(services.map(|it| &it.name).collect::<Vec<_>>(), ["db", "web"]);
}

#[test]
fn without_a_leader_our_other_nodes_speak_for_themselves_if_they_can() {
    let outdated = |gossip: &[(u8, u8)]| {
        lines(&merge_outdated(
            stream(&[(5, OURS), (9, OWN)]),
            &heard(gossip, true),
            &Tables::default(),
        ))
    };
    let own = "10.0.0.9 on 10.77.0.1 Draining";
    assert_eq!(outdated(&[(6, OURS), (7, OWN)]), ["10.0.0.6 on 10.77.0.2 Serving", own]);
    assert_eq!(outdated(&[]), ["10.0.0.5 on 10.77.0.2 Draining", own]);
}

#[test]
fn the_gossip_never_replaces_an_encrypted_link_with_a_plain_one() {
    let mut tables = stream(&[(5, OURS)]);
    for peer in tables.peers.values_mut() {
        peer.link_version = swarm_proto::link::VERSION;
        peer.link_encryption = swarm_proto::v1::LinkEncryption::All.into();
    }
    let gossip = heard(&[(6, OURS), (8, STOCK)], true);
    let of_stock = "10.0.0.8 on 10.77.0.3 Serving";
    let merged = merge_outdated(tables.clone(), &gossip, &Tables::default());
    assert_eq!(lines(&merged), ["10.0.0.5 on 10.77.0.2 Draining", of_stock]);

    // The leader has not named the node yet.
    tables.peers.remove(&OURS.into());
    tables.networks.values_mut().for_each(|table| table.endpoints.clear());
    assert_eq!(lines(&merge(tables, &gossip, &Tables::default())), [of_stock]);
}

#[test]
fn routes_stay_until_the_gossip_is_complete() {
    let before = merge(stream(&[(5, OURS)]), &heard(&[(8, STOCK)], true), &Tables::default());
    assert_eq!(merge(before.clone().without_gossip(), &heard(&[], false), &before), before);
    assert_eq!(lines(&merge(own_tables(), &heard(&[], false), &before)).len(), 3);
    assert_eq!(lines(&merge(own_tables(), &heard(&[], true), &before)).len(), 1);
}

#[test]
fn an_encrypted_network_takes_part_only_with_esp() {
    let options = [(ENCRYPTED_OPTION.into(), String::new())].into();
    let encrypted =
        Network { driver_state: Some(Driver { name: "overlay".into(), options }), ..network() };
    let mut tasks = OwnTasks::default();
    tasks.assign(&task(encrypted));
    for has_esp in [false, true] {
        let settings = settings(None, has_esp);
        assert_eq!(tasks.endpoints(&settings).len(), usize::from(has_esp));
        let tables = introduce(tasks.tables(&settings), &settings.ipsec_keys);
        let merged = merge(tables, &heard(&[(8, STOCK)], true), &Tables::default());
        assert_eq!(lines(&merged).len(), 1 + usize::from(has_esp));
    }
}

#[test]
fn a_node_publishes_its_balancer_and_the_ports_of_its_tasks() {
    let port = PortConfig {
        name: "http".into(),
        published_port: 8080,
        target_port: 80,
        ..Default::default()
    };
    let endpoint = Some(swarm_proto::v1::Endpoint { ports: vec![port], ..Default::default() });
    let mut tasks = OwnTasks::default();
    tasks.assign(&Task { endpoint, status: Some(status(TaskState::Running)), ..task(ingress()) });
    let published = tasks.endpoints(&settings(Some(ingress()), false));
    let [balancer, task] = &published["net"][..] else { panic!("{published:?}") };
    assert_eq!((balancer.address.to_string().as_str(), &balancer.listing), ("10.0.0.2/25", &None));
    let ports = task.listing.clone().unwrap().service.unwrap().ports;
    assert_eq!(ports, [Port { name: "http".into(), protocol: 0, target: 80, published: 8080 }]);
}

#[test]
fn under_a_stock_leader_a_port_belongs_to_the_service_that_serves_it() {
    let merged = |gossip: &Heard| {
        let tables = OwnTasks::default().tables(&settings(Some(ingress()), false));
        merge(tables, gossip, &Tables::default())
    };
    assert!(merged(&heard(&[], true)).networks.is_empty(), "no port is published");

    let mut gossip = heard(&[(5, STOCK), (6, STOCK)], true);
    let endpoints = gossip.values_mut().flat_map(|network| &mut network.endpoints);
    for ((_, endpoint), id) in endpoints.zip(["old", "new"]) {
        let ports = vec![Port { published: 8080, target: 80, ..Port::default() }];
        let service = Some(Service { id: id.into(), ports, ..Service::default() });
        endpoint.listing =
            Some(Listing { service, is_disabled: id == "old", ..Listing::default() });
    }
    let merged = merged(&gossip);
    let services = merged.networks["net"].services.values();
    let ports: Vec<_> = services.map(|it| (it.id.as_str(), it.ports.len())).collect();
    assert_eq!(ports, [("new", 1), ("old", 0)]);
}

#[test]
fn the_next_daemon_reads_the_balancer_and_the_keys() {
    let saved = settings(Some(ingress()), true);
    let read: Settings = serde_json::from_str(&serde_json::to_string(&saved).unwrap()).unwrap();
    assert!(read == saved && read.balancer().is_some() && read.ipsec_keys.len() == 1);
}

#[test]
fn a_task_has_a_route_until_it_ends_and_names_while_it_serves() {
    let mut tasks = OwnTasks::default();
    let published = |tasks: &OwnTasks| {
        let endpoint = tasks.endpoints(&settings(None, true)).into_values().flatten().next()?;
        Some(
            endpoint
                .listing
                .map(|it| (it.name, it.service.unwrap().aliases.concat(), it.is_disabled)),
        )
    };
    let listed =
        |is_disabled| Some(Some(("db.1.t".to_owned(), "database".to_owned(), is_disabled)));
    tasks.assign(&task(network()));
    assert_eq!(published(&tasks), Some(None));
    tasks.report("t", &status(TaskState::Running));
    tasks.assign(&task(network()));
    assert_eq!(published(&tasks), listed(false), "the managers' status is older");
    tasks.report("t", &TaskStatus { is_unready: true, ..status(TaskState::Running) });
    assert_eq!(published(&tasks), Some(None));
    tasks.report("t", &status(TaskState::Running));
    tasks.unassign("t");
    assert_eq!(published(&tasks), listed(true));
    tasks.report("t", &status(TaskState::Shutdown));
    assert_eq!(published(&tasks), None);
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    /// Each step has our leader's tasks or a stock leader, and some gossip.
    #[test]
    fn frames_add_up_and_gossip_overrides_nothing(steps in prop::collection::vec((
        prop::option::of(prop::collection::vec((2..12u8, OWN..=OURS), 0..5)),
        prop::collection::vec((1..12u8, OWN..=STOCK + 2), 0..8),
        any::<bool>(),
    ), 1..10)) {
        let mut applied = Tables::default();
        for (leader, gossip, is_complete) in steps {
            let base = leader.map_or_else(own_tables, |tasks| stream(&tasks));
            let gossip = heard(&gossip, is_complete);
            let merged = merge(base.clone(), &gossip, &applied);
            let own = merged.clone().without_gossip();
            prop_assert_eq!(&own.peers, &base.peers);
            prop_assert_eq!(&own.networks["net"].endpoints, &base.networks["net"].endpoints);
            let numbers = |tables: &Tables| -> BTreeMap<String, u32> {
                let peers = tables.peers.values().filter(|peer| peer.is_from_gossip);
                peers.map(|peer| (peer.address.clone(), peer.number)).collect()
            };
            for (address, number) in numbers(&merged) {
                prop_assert!(number < UNNUMBERED && numbers(&applied).get(&address).is_none_or(|it| *it == number));
            }
            applied.apply(merged.changes_since(&applied));
            prop_assert_eq!(&applied, &merged);
            prop_assert_eq!(merge(base, &gossip, &applied).changes_since(&applied), Frame::default());
        }
    }
}
