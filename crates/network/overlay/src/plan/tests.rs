mod names;
mod primaries;
mod reach;

use std::collections::BTreeMap;

use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};
use swarm_network::conntrack::Flow;
use swarm_network::{Attachment, MacAddress};
use swarm_proto::endpoints::{Frame, NetworkUpdate, ServiceRecord};
use swarm_proto::network::{VNI_OPTION, recipient};
use swarm_proto::v1::port_config::Protocol;
use swarm_proto::v1::{Driver, IpamConfig, IpamOptions, Network, NetworkSpec, PortConfig};

use super::entry::{Entries, compare};
use super::*;
use crate::journal::Journal;
use crate::suspensions::Suspensions;
use crate::view::{Outdated, OverlayView};

pub(crate) const ID: &str = "net";

fn address(last: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 0, 0, last)
}

pub(crate) fn network(ingress: bool, ipv6_enabled: bool) -> Network {
    let config = |(subnet, gateway): (&str, &str)| IpamConfig {
        subnet: subnet.into(),
        gateway: gateway.into(),
        ..IpamConfig::default()
    };
    let configs = [("10.0.0.0/24", "10.0.0.1"), ("fd00::/64", "fd00::1")].map(config).into();
    Network {
        spec: Some(NetworkSpec { ingress, ipv6_enabled, ..NetworkSpec::default() }),
        driver_state: Some(Driver {
            name: "overlay".into(),
            options: [(VNI_OPTION.into(), "4097".into())].into(),
        }),
        ipam: Some(IpamOptions { configs, driver: None }),
        ..Network::default()
    }
}

fn udp(published_port: u32, target_port: u32) -> PortConfig {
    PortConfig {
        protocol: Protocol::Udp.into(),
        published_port,
        target_port,
        ..PortConfig::default()
    }
}

/// Service 1 has the virtual IP 10.0.0.101 and publishes the port 8001.
fn service(number: u8) -> ServiceRecord {
    ServiceRecord {
        id: format!("s{number}"),
        name: format!("web{number}"),
        admits_starting: number == 2,
        leads_back: number >= 2,
        virtual_ip: address(100 + number).into(),
        ports: vec![udp(8000 + u32::from(number), 80)],
        ..ServiceRecord::default()
    }
}

fn endpoint(last: u8, of: u8, node: u32, state: State) -> EndpointRecord {
    EndpointRecord {
        address: address(last).into(),
        service_id: service(of).id,
        node,
        state: state.into(),
        names: vec![format!("task{last}")],
        ports: service(of).ports,
        ..EndpointRecord::default()
    }
}

fn peer(number: u32) -> Peer {
    Peer { number, address: format!("192.0.2.{number}"), ..Peer::default() }
}

pub(crate) fn local(last: u8, is_ready: Option<bool>) -> (Ipv4Addr, Local) {
    let attachment = Attachment {
        endpoint_id: String::new(),
        ipv4: address(last),
        prefix_len: 24,
        gateway: address(1),
        mac: MacAddress::from_ipv4(address(last)),
        interface: "eth0".into(),
        host_interface: format!("v{last}"),
        ports: Vec::new(),
        ports_v6: Vec::new(),
        ipv6: None,
    };
    let addresses = vec!["172.18.0.2/16".parse().expect("a prefix")];
    (
        address(last),
        Local {
            version: 1,
            container_id: "".into(),
            attachment,
            addresses,
            is_ready,
            netns: None,
            recipient: None,
            routing: Default::default(),
        },
    )
}

/// The first frame of node 1, with service 1.
fn snapshot(definition: Network, endpoints: Vec<EndpointRecord>) -> Frame {
    let id = ID.into();
    let definition = Some(definition);
    let services = vec![service(1)];
    Frame {
        is_snapshot: true,
        own_number: 1,
        vxlan_port: 4789,
        peers: [1, 2, 3].map(peer).into(),
        networks: vec![NetworkUpdate { id, definition, services, endpoints, ..Default::default() }],
        ..Frame::default()
    }
}

fn with_plan<T>(view: &OverlayView, locals: &Locals, work: impl FnOnce(Plan<'_>) -> T) -> T {
    let network = &view.networks[ID];
    let definition = &Definition::of(&network.definition).expect("a definition");
    let mut links = crate::links::Links::default();
    links.follow(view);
    work(Plan {
        own: view.own,
        peers: &view.peers,
        definition,
        network,
        locals,
        suspended: Suspensions::default().on(ID, definition.path()),
        ways: links.on(&definition.scope(ID)),
        narrow: &BTreeMap::new(),
    })
}

fn all_entries(plan: Plan<'_>) -> Entries {
    plan.parts().iter().flat_map(|part| plan.entries(part)).collect()
}

fn planned<T>(frame: Frame, locals: &Locals, work: impl FnOnce(Plan<'_>) -> T) -> T {
    let mut view = OverlayView::default();
    view.apply(frame);
    with_plan(&view, locals, work)
}

#[test]
fn every_endpoint_has_a_route_but_only_those_that_serve_stand_for_their_service() {
    let cases = [
        // The node, the managers' state, whether the container is here and ready; whether it serves.
        (2, State::Starting, None, false),
        (2, State::Serving, None, true),
        (2, State::Draining, None, false),
        (1, State::Serving, None, false),
        (1, State::Serving, Some(None), true),
        (1, State::Serving, Some(Some(false)), false),
        (1, State::Starting, Some(None), false),
        (1, State::Starting, Some(Some(true)), true),
        (1, State::Draining, Some(Some(true)), false),
    ];
    for case @ (node, state, is_ready, serves) in cases {
        let frame = snapshot(network(false, false), vec![endpoint(5, 1, node, state)]);
        let locals = is_ready.map(|is_ready| local(5, is_ready)).into_iter().collect();
        let (entries, zone) = planned(frame, &locals, |plan| (all_entries(plan), plan.zone()));
        let has_route = entries.contains_key(&Key::Route(address(5).into()));
        assert_eq!(has_route, node == 2 || is_ready.is_some(), "{case:?}");
        assert_eq!(zone["10.0.0.5"].claim == swarm_dns::Claim::Serving, serves, "{case:?}");
        assert_eq!(zone["tasks s1"].addresses.len(), usize::from(serves), "{case:?}");
        assert_eq!(zone["service s1"].addresses, [IpAddr::from(address(101))]);
    }
}

#[test]
fn beside_stock_engines_ingress_hides_clients_and_uses_the_published_port_for_gossip() {
    // Node 1 has the balancer .201 or none, and node 2 has .202. Node 3 has none, and its task is known from the gossip or not.
    let elements = |is_mixed, has_balancer: bool, is_gossip: bool| {
        let third = EndpointRecord { mac: is_gossip.into(), ..endpoint(6, 1, 3, State::Serving) };
        let mut frame =
            snapshot(network(true, false), vec![endpoint(5, 1, 2, State::Serving), third]);
        frame.peers[0].is_mixed = is_mixed;
        frame.peers[0].ingress_address = if has_balancer { address(201).into() } else { 0 };
        frame.peers[1].ingress_address = address(202).into();
        let entries = planned(frame, &Locals::new(), all_entries);
        assert!(entries.contains_key(&Key::Route(address(202).into())));
        let shown = entries.iter().filter_map(|entry| match entry {
            (Key::Element(set, _), Value::Bytes(value)) if set.name().name == "backends4" => {
                Some(set.show_value(value))
            }
            (Key::Element(set, key), _) if *set == sets::SOURCES => {
                Some(format!("hides {}", set.show_key(key)))
            }
            _ => None,
        });
        shown.collect::<Vec<_>>().join(", ")
    };
    assert_eq!(
        elements(true, true, true),
        "10.0.0.5 . 80, 10.0.0.6 . 8001, hides 10.0.0.5, hides 10.0.0.6"
    );
    assert_eq!(elements(true, true, false), "10.0.0.5 . 80, 10.0.0.6 . 80, hides 10.0.0.5");
    assert_eq!(elements(true, false, true), "10.0.0.5 . 80");
    assert_eq!(elements(false, true, false), "10.0.0.5 . 80, 10.0.0.6 . 80");
}

#[test]
fn differences_are_sentences() {
    let entries = |node, state| {
        let frame = snapshot(network(false, false), vec![endpoint(5, 1, node, state)]);
        planned(frame, &Locals::new(), all_entries)
    };
    let expected = [
        "the tunnel's end for 02:53:57:00:00:03 is missing",
        "the neighbour 240.0.0.3 on tunnel is missing",
        "the route to 10.0.0.5 is via 240.0.0.2 dev tunnel and should be via 240.0.0.3 dev tunnel",
        "the element 10.0.0.101 . 0 of backends4 is 10.0.0.1 and should be 10.0.0.5",
        "the tunnel's end for 02:53:57:00:00:02 should not exist",
        "the neighbour 240.0.0.2 on tunnel should not exist",
    ];
    assert_eq!(compare(&entries(2, State::Starting), &entries(3, State::Serving)), expected);
}

#[test]
fn a_node_accepts_only_what_is_sent_to_the_present_holder_of_an_address() {
    let sent = |of: u8| {
        let record = EndpointRecord {
            recipient: recipient(&service(of).id),
            ..endpoint(5, of, 2, State::Serving)
        };
        let entries =
            planned(snapshot(network(false, false), vec![record]), &Locals::new(), all_entries);
        match entries[&Key::Neighbour(TUNNEL.into(), address(5).into())] {
            Value::Mac(mac) => Key::Element(sets::RECIPIENTS, mac.0.into()),
            ref other => panic!("{other:?}"),
        }
    };
    let frame = snapshot(network(false, false), vec![endpoint(5, 1, 1, State::Serving)]);
    let accepted = planned(frame, &[local(5, None)].into(), all_entries);
    assert!(accepted.contains_key(&sent(1)) && !accepted.contains_key(&sent(2)));

    // Restored managers believe that the earlier holder still runs here.
    let frame = snapshot(network(false, false), vec![endpoint(5, 1, 1, State::Serving)]);
    let later = Local { recipient: Some(recipient(&service(2).id)), ..local(5, None).1 };
    let (accepted, backends) = planned(frame, &[(address(5), later)].into(), |plan| {
        (all_entries(plan), plan.serving("s1").len())
    });
    assert!(accepted.contains_key(&sent(2)) && !accepted.contains_key(&sent(1)) && backends == 0);
}

#[test]
fn only_flows_to_a_lost_backend_are_stale() {
    for (is_ingress, frontend) in [(false, "10.0.0.101:80"), (true, "169.254.254.2:8001")] {
        let entries = |lasts: &[u8]| {
            let endpoints =
                lasts.iter().map(|last| endpoint(*last, 1, 2, State::Serving)).collect();
            planned(snapshot(network(is_ingress, false), endpoints), &Locals::new(), all_entries)
        };
        let flow = |backend: &str| Flow {
            client: (address(9), 1024).into(),
            destination: frontend.parse().expect("an address"),
            backend: backend.parse().expect("an address"),
        };
        let definition = Definition::of(&network(is_ingress, false)).expect("a definition");
        let between = |old, new| LostBackends::between(&entries(old), &entries(new), &definition);
        // The second backend changes its index.
        let lost = between(&[5, 6], &[6]);
        assert!(lost.contains(flow("10.0.0.5:80"), is_ingress));
        assert!(!lost.contains(flow("10.0.0.6:80"), is_ingress));
        assert_eq!(lost.ipv4_addresses(), [address(5)].into());
        assert_eq!(between(&[5, 6], &[]).ipv4_addresses(), [5, 6].map(address).into());
        assert!(between(&[6], &[5, 6]).is_empty() && between(&[], &[5]).is_empty());
    }
}

#[test]
fn a_container_is_gone_once_it_has_ended_or_both_drains_and_is_silent() {
    for case @ (record, is_silent, is_gone) in [
        (Some((2, State::Serving)), true, false),
        (Some((2, State::Draining)), false, false),
        (Some((2, State::Draining)), true, true),
        (Some((3, State::Starting)), false, true),
        (Some((1, State::Serving)), false, true),
        (None, false, true),
    ] {
        let frame = |record: Option<(u32, State)>| {
            let endpoints = record.map(|(node, state)| endpoint(5, 1, node, state));
            snapshot(network(false, false), Vec::from_iter(endpoints))
        };
        let mut holders = Holders::default();
        let locals = Locals::new();
        let parts = planned(frame(Some((2, State::Serving))), &locals, |plan| {
            assert!(holders.follow(&plan, &plan.parts()).is_empty());
            plan.parts()
        });
        planned(frame(record), &locals, |plan| {
            let path = plan.definition.path();
            let silent = is_silent.then_some((path, NodeNumber(2))).into_iter().collect();
            let suspensions = Suspensions { silent, ..Suspensions::default() };
            let plan = Plan { suspended: suspensions.on(ID, path), ..plan };
            assert_eq!(holders.follow(&plan, &parts).contains(&address(5)), is_gone, "{case:?}");
            assert!(holders.follow(&plan, &parts).is_empty(), "{case:?}");
        });
    }
}

#[test]
fn a_task_outdates_each_part_of_its_service_once_as_it_starts_and_once_as_it_stops() {
    let [service, started] = Part::of_service("s1");
    let mut members = Members::default();
    for (state, container, expect) in [
        (State::Starting, None, None),
        (State::Starting, Some(None), Some(&started)),
        (State::Starting, Some(Some(true)), Some(&service)),
        (State::Serving, Some(Some(true)), None),
        (State::Serving, Some(Some(false)), Some(&service)),
        (State::Draining, Some(Some(false)), Some(&started)),
        (State::Draining, None, None),
    ] {
        let frame = snapshot(network(false, false), vec![endpoint(5, 1, 1, state)]);
        let locals = container.map(|is_ready| local(5, is_ready)).into_iter().collect();
        let mut parts = BTreeSet::from([Part::Endpoint(address(5))]);
        planned(frame, &locals, |plan| members.follow(&plan, &mut parts));
        parts.remove(&Part::Endpoint(address(5)));
        assert_eq!(Vec::from_iter(&parts), Vec::from_iter(expect), "{state:?} {container:?}");
    }
}

#[test]
fn answering_ports_form_ranges() {
    let mut ports = [7, 5, 6, 9, 65535].map(|target| udp(8000 + target % 100, target)).to_vec();
    ports.push(PortConfig { protocol: Protocol::Sctp.into(), ..udp(9000, 8) });
    let record = EndpointRecord { ports, ..EndpointRecord::default() };
    assert_eq!(answering_ports(&record), [(17, 5..=7), (17, 9..=9), (132, 8..=8)]);
}

fn change() -> impl Strategy<Value = Frame> {
    let state = prop_oneof![Just(State::Starting), Just(State::Serving), Just(State::Draining)];
    let endpoints = (2..9u8, 1..4u8, 1..5u32, state, 0..3u64, any::<bool>(), 0..4i32);
    let endpoints = endpoints.prop_map(|(a, b, c, d, owner, has_started, role)| {
        let ports = vec![udp(8000 + u32::from(b), if has_started { 80 } else { 81 })];
        EndpointRecord { recipient: owner << 32, has_started, ports, role, ..endpoint(a, b, c, d) }
    });
    let some = |range: std::ops::Range<u8>| proptest::collection::vec(range, 0..2);
    let parts = (proptest::collection::vec(endpoints, 0..4), some(2..9), some(1..4), some(1..4));
    (parts, some(2..5), some(2..5)).prop_map(|((endpoints, gone, set, unset), joined, left)| {
        Frame {
            networks: vec![NetworkUpdate {
                id: ID.into(),
                definition: None,
                endpoints,
                removed_endpoints: gone.into_iter().map(|last| address(last).into()).collect(),
                services: set.into_iter().map(service).collect(),
                removed_services: unset.into_iter().map(|number| service(number).id).collect(),
            }],
            peers: joined.into_iter().map(|number| peer(number.into())).collect(),
            removed_peers: left.into_iter().map(Into::into).collect(),
            ..Frame::default()
        }
    })
}

proptest! {
    #![proptest_config(Config { rng_seed: RngSeed::Fixed(1), cases: 256, failure_persistence: None, ..Config::default() })]

    /// Planning only the outdated parts gives what planning everything gives, and so does a daemon that reads the journal.
    #[test]
    fn changes_add_up_to_the_whole(
        is_ingress: bool,
        has_ipv6: bool,
        // Each frame comes with a container here that is attached, changes its readiness, or is detached.
        steps in proptest::collection::vec((change(), 2..9u8, any::<Option<Option<bool>>>()), 1..20),
        // In each step, a node also says whether the task at an address has ended.
        reports in proptest::collection::vec((2..9u8, any::<bool>()), 20),
    ) {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("journal");
        let (mut journal, mut view) = Journal::open(path.clone());
        let mut locals = Locals::new();
        let mut members = Members::default();
        let mut entries = BTreeMap::new();
        let mut zone = swarm_dns::Zone::new();
        let first = (snapshot(network(is_ingress, has_ipv6), Vec::new()), 2, Some(None));
        let mut suspensions = Suspensions::default();
        let steps = [first].into_iter().chain(steps);
        for ((frame, last, container), (reported, has_ended)) in steps.zip(reports) {
            let mut changes = journal.apply(&mut view, frame);
            suspensions.follow(&view);
            let reported = address(reported);
            let ended = suspensions.ended.entry(ID.into()).or_default();
            match view.networks[ID].endpoints.get(&reported) {
                Some(record) if has_ended => ended.insert(reported, record.clone()),
                _ => ended.remove(&reported),
            };
            changes.add(ID, view.networks[ID].parts_of(reported));
            locals.remove(&address(last));
            locals.extend(container.map(|is_ready| local(last, is_ready)));
            changes.add(ID, view.networks[ID].parts_of(address(last)));
            let outdated = changes.0.remove(ID).expect("a change");
            with_plan(&view, &locals, |plan| {
                let plan = Plan { suspended: suspensions.on(ID, plan.definition.path()), ..plan };
                let mut parts = match outdated {
                    Outdated::Parts(parts) => parts,
                    Outdated::All => plan.parts(),
                };
                members.follow(&plan, &mut parts);
                entries.extend(parts.iter().map(|part| (part.clone(), plan.entries(part))));
                let change = plan.zone_change(ID, &parts);
                zone.retain(|key, _| !change.removed.contains(key));
                zone.extend(change.records);
                assert_eq!(entries.values().flatten().cloned().collect::<Entries>(), all_entries(plan));
                assert_eq!(zone, plan.zone());
            });
        }
        // A killed daemon leaves a part of a frame.
        let content = std::fs::read(&path).expect("the journal");
        std::fs::write(&path, [&content[..], &[9, 8]].concat()).expect("the journal");
        assert_eq!(Journal::open(path).1.frames(), view.frames());
    }
}
