//! Tests of the pure core, on documents in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use ipnet::Ipv4Net;
use swarm_proto::endpoints::Frame;
use swarm_proto::network::VNI_OPTION;
use swarm_proto::v1::{Annotations, IpamConfig, IpamOptions, Network, NetworkSpec};

use crate::Result;
use crate::catalog::{Catalog, Registration};
use crate::format::{CATALOG, decode, encode};
use crate::frames::Frames;
use crate::liveness::Absences;
use crate::roster::{Conflict, Endpoint, Roster};
use crate::world::World;

fn request(digit: char, name: &str, subnet: &str) -> Network {
    let config = IpamConfig { subnet: subnet.into(), ..Default::default() };
    let spec = NetworkSpec {
        annotations: Some(Annotations { name: name.into(), ..Default::default() }),
        ipam: (!subnet.is_empty()).then(|| IpamOptions { driver: None, configs: vec![config] }),
        ..Default::default()
    };
    Network { id: digit.to_string().repeat(64), spec: Some(spec), ..Default::default() }
}

fn registration(host: u8, number: u16) -> Registration {
    Registration {
        number,
        address: [10, 0, 0, host].into(),
        wireguard_key: String::new(),
        is_lost: false,
    }
}

fn endpoint(engine: &str, name: &str) -> Endpoint {
    let container = format!("{name}-on-{engine}-0123456789");
    Endpoint { engine: engine.into(), container, names: vec![name.into()], serial: 1 }
}

fn at(host: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 5, 0, host)
}

#[track_caller]
fn refused<T: std::fmt::Debug>(result: Result<T>, expect: &str) {
    let error = result.expect_err(expect).to_string();
    assert!(error.contains(expect), "{error}");
}

/// The engines `a` and `b`, and a network with five addresses.
struct Cluster {
    catalog: Catalog,
    network: Network,
    roster: Roster,
    remembered: Roster,
}

impl Cluster {
    fn new() -> Self {
        let mut catalog = Catalog::default();
        catalog.register("a", &registration(1, 0)).expect("a number");
        catalog.register("b", &registration(2, 0)).expect("a number");
        let network = catalog.add_network(&request('1', "net", "10.5.0.0/29")).expect("a network");
        Self { catalog, network, roster: Roster::default(), remembered: Roster::default() }
    }

    fn restore(&mut self, engine: &str, name: &str, host: u8) -> Option<Conflict> {
        self.roster.restore(Ipv4Net::new_assert(at(host), 29), &endpoint(engine, name))
    }

    /// A refused change leaves the roster as it is, as in the store.
    fn add(&mut self, engine: &str, name: &str, host: Option<u8>) -> Result<u8> {
        let mut roster = self.roster.clone();
        let address = roster.add(
            &self.catalog,
            &self.network,
            &endpoint(engine, name),
            host.map(at),
            &self.remembered,
        )?;
        self.roster = roster;
        Ok(address.octets()[3])
    }

    fn documents(&self) -> BTreeMap<String, String> {
        let catalog = (CATALOG.to_owned(), encode("", &self.catalog).expect("small"));
        [catalog, (self.network.id.clone(), encode("", &self.roster).expect("small"))].into()
    }

    fn frame(&self, frames: &mut Frames) -> Option<Frame> {
        let mut world = World::default();
        assert!(world.update(&self.documents()).is_empty());
        frames.next(&world, "a")
    }
}

#[test]
fn networks_share_no_name_subnet_or_vni() {
    let mut catalog = Cluster::new().catalog;
    refused(catalog.add_network(&request('2', "net", "")), "network with name net already exists");
    refused(catalog.add_network(&request('2', "two", "10.5.0.0/16")), "Pool overlaps");
    refused(catalog.add_network(&request('2', "two", "nonsense")), "invalid subnet");
    let two = catalog.add_network(&request('2', "two", "")).expect("a network");
    // The engines' own addresses are in 10.0.0.0/24.
    assert_eq!(two.ipam.as_ref().expect("subnets").configs[0].subnet, "10.0.1.0/24");
    assert_eq!(two.option(VNI_OPTION), Some(&*0x22_2222.to_string()));
    assert_eq!(catalog.add_network(&request('2', "two", "")).expect("a repeat"), two);
    assert_eq!(catalog.networks.len(), 2);
    for reference in ["two", "22", &two.id] {
        assert_eq!(catalog.find(reference).expect(reference), &two);
    }
    refused(catalog.find("3"), "network 3 not found");
}

#[test]
fn a_vni_follows_from_the_id_unless_it_is_taken_or_requested() {
    let mut catalog = Catalog::default();
    for (name, id, requested, expect) in [
        ("a", "ffffff", None, "16777215"),
        ("b", "ffffff1", None, "4096"),
        ("c", "000001", None, "4097"),
        ("d", "ffffff2", Some("300"), "300"),
    ] {
        let mut network = Network { id: format!("{id:0<64}"), ..request('0', name, "") };
        let driver = network.spec.get_or_insert_default().driver_config.get_or_insert_default();
        driver.name = "overlay".to_owned();
        driver.options.extend(requested.map(|vni: &str| (VNI_OPTION.to_owned(), vni.to_owned())));
        assert_eq!(catalog.add_network(&network).expect(name).option(VNI_OPTION), Some(expect));
    }
}

#[test]
fn a_lost_network_returns_unless_it_was_removed_or_replaced() {
    let Cluster { mut catalog, network, .. } = Cluster::new();
    assert!(!catalog.can_restore(&network), "it is there");
    catalog.remove_network(&network.id);
    assert!(!catalog.can_restore(&network), "it was removed");
    assert!(!catalog.can_restore(&Network { id: "of-a-swarm".into(), ..network.clone() }));
    let same_vni = Network { id: format!("{:0<64}", "111111"), ..request('0', "other", "") };
    for (other, expect) in [
        (request('2', "other", "10.5.0.0/29"), true),
        (request('2', "net", ""), false),
        (same_vni, false),
    ] {
        let mut fresh = Catalog::with_origin(1);
        fresh.add_network(&other).expect("a network");
        fresh.restore(&network);
        assert_eq!(fresh.network(&network.id).is_some(), expect, "{other:?}");
    }
}

#[test]
fn what_the_store_loses_is_remembered_until_it_is_back() {
    let mut cluster = Cluster::new();
    cluster.add("a", "one", None).expect("an address");
    let mut world = World::default();
    let mut frames = Frames::default();
    let lost = |world: &World| {
        (world.is_catalog_lost(), world.lost_networks.len(), world.lost_rosters().count())
    };
    let only = |catalog: &Catalog| {
        BTreeMap::from([(CATALOG.to_owned(), encode("", catalog).expect("small"))])
    };
    world.update(&BTreeMap::new());
    assert_eq!(lost(&world), (false, 0, 0), "a new store");
    world.update(&cluster.documents());
    frames.next(&world, "a").expect("a snapshot");

    world.update(&BTreeMap::new());
    assert_eq!(lost(&world), (true, 0, 1), "an empty store");
    world.update(&only(&cluster.catalog));
    assert_eq!(lost(&world), (false, 0, 1), "the catalog is back");
    assert_eq!(frames.next(&world, "a"), None, "containers notice nothing");

    let mut fresh = Catalog::with_origin(1);
    world.update(&only(&fresh));
    assert_eq!(lost(&world), (false, 1, 1), "a new daemon has begun another catalog");
    fresh.restore(&cluster.network);
    world.update(&only(&fresh));
    assert_eq!(lost(&world), (false, 0, 1), "the network is back");
    fresh.remove_network(&cluster.network.id);
    world.update(&only(&fresh));
    assert_eq!(lost(&world), (false, 0, 0), "a removal is no loss");
}

#[test]
fn engines_keep_their_numbers_and_others_get_new_ones() {
    let mut catalog = Cluster::new().catalog;
    catalog.give_up("a", true);
    catalog.give_up("b", false);
    assert!(catalog.is_lost("a") && !catalog.engines.contains_key("b"));
    let mut number = |id, wanted| catalog.register(id, &registration(9, wanted)).expect("a number");
    assert_eq!([number("c", 0), number("a", 0), number("b", 2), number("d", 2)], [3, 1, 2, 4]);
    assert!(!catalog.is_lost("a"));
}

#[test]
fn addresses_are_given_in_turn_and_once() {
    let mut cluster = Cluster::new();
    assert_eq!(cluster.add("a", "one", None).ok(), Some(2));
    assert_eq!(cluster.add("a", "one", None).ok(), Some(2));
    assert_eq!(cluster.add("b", "fixed", Some(3)).ok(), Some(3));
    refused(cluster.add("b", "one", None), "endpoint with name one already exists in network net");
    refused(cluster.add("b", "x", Some(2)), "Address already in use");
    refused(cluster.add("b", "x", Some(1)), "reserved");
    refused(cluster.add("b", "x", Some(9)), "does not belong");
    cluster.roster.correct(at(2), 1, None);
    let given = ["p", "q", "r", "s"].map(|name| cluster.add("a", name, None).expect(name));
    assert_eq!(given, [4, 5, 6, 2]);
    refused(cluster.add("a", "t", None), "no available IPv4 addresses");
}

#[test]
fn a_late_release_spares_the_next_start() {
    let mut cluster = Cluster::new();
    cluster.add("a", "one", None).expect("an address");
    cluster.roster.correct(at(2), 0, None);
    cluster.roster.correct(at(2), 1, Some(&["uno".to_owned()]));
    assert_eq!(cluster.roster.endpoints[&at(2)].name(), "uno");
}

#[test]
fn only_an_empty_network_closes() {
    let mut cluster = Cluster::new();
    cluster.add("b", "one", None).expect("an address");
    refused(cluster.roster.close(&cluster.network), "has active endpoints (one)");
    assert!(!cluster.roster.evict("other") && cluster.roster.evict("one"));
    cluster.roster.close(&cluster.network).expect("empty");
    refused(cluster.add("a", "two", None), "network net not found");
}

#[test]
fn a_lost_engine_gives_up_names_but_no_other_addresses() {
    let mut cluster = Cluster::new();
    cluster.add("b", "one", None).expect("an address");
    cluster.catalog.give_up("b", true);
    refused(cluster.add("a", "other", Some(2)), "Address already in use");
    assert_eq!(cluster.add("a", "one", Some(2)).ok(), Some(2));
    cluster.roster.correct(at(2), 1, None);
    assert_eq!(cluster.restore("b", "one", 2), Some(Conflict::Evicted));
    assert_eq!(cluster.restore("b", "two", 2), None);
    assert_eq!(cluster.restore("a", "three", 2), Some(Conflict::Address));
    assert_eq!(cluster.restore("a", "two", 3), Some(Conflict::Name));
}

#[test]
fn new_addresses_in_an_empty_store_leave_room_for_engines_that_return_later() {
    let mut cluster = Cluster::new();
    cluster.network =
        cluster.catalog.add_network(&request('2', "wide", "10.6.0.0/24")).expect("a network");
    let own = |host| Ipv4Net::new_assert([10, 6, 0, host].into(), 24);
    assert_eq!(cluster.roster.restore(own(2), &endpoint("a", "db")), None);
    assert_eq!(cluster.add("a", "new", None).ok(), Some(131));
    assert_eq!(cluster.roster.restore(own(3), &endpoint("b", "web")), None);
}

#[test]
fn addresses_that_a_restored_store_lacks_are_given_last() {
    let mut cluster = Cluster::new();
    cluster.add("a", "db", None).expect("an address");
    let snapshot = cluster.roster.clone();
    assert_eq!(cluster.add("a", "web", None).ok(), Some(3));
    cluster.remembered = std::mem::replace(&mut cluster.roster, snapshot);
    let given = ["p", "q", "r", "s"].map(|name| cluster.add("b", name, None).expect(name));
    assert_eq!(given, [4, 5, 6, 3]);
}

#[test]
fn frames_have_only_changes_of_networks_that_the_engine_uses() {
    let mut cluster = Cluster::new();
    let mut frames = Frames::default();
    cluster.add("b", "far", None).expect("an address");
    let first = cluster.frame(&mut frames).expect("a snapshot");
    assert_eq!(
        (first.is_snapshot, first.own_number, first.peers.len(), first.networks.len()),
        (true, 1, 2, 0)
    );
    assert_eq!(cluster.frame(&mut frames), None);

    cluster.add("a", "near", None).expect("an address");
    let joined = cluster.frame(&mut frames).expect("the network");
    assert!(
        !joined.is_snapshot && joined.peers.is_empty() && joined.networks[0].definition.is_some()
    );
    assert_eq!(joined.networks[0].endpoints.len(), 2);

    cluster.catalog.give_up("b", true);
    let lost = cluster.frame(&mut frames).expect("a change").networks.remove(0);
    let states: Vec<_> =
        lost.endpoints.iter().map(|it| (it.node, it.state().as_str_name())).collect();
    assert_eq!((lost.definition, states), (None, vec![(2, "DRAINING")]));

    cluster.roster.correct(at(3), 1, None);
    assert_eq!(
        cluster.frame(&mut frames).expect("a change").removed_networks,
        [cluster.network.id.clone()]
    );
    cluster.catalog = Catalog::default();
    assert_eq!(cluster.frame(&mut frames), None);
}

#[test]
fn garbage_is_reported_once_and_changes_nothing() {
    let cluster = Cluster::new();
    let mut world = World::default();
    let mut documents = cluster.documents();
    world.update(&documents);
    documents.insert(CATALOG.into(), r#"{"version":2}"#.into());
    documents.insert(cluster.network.id.clone(), "{".into());
    documents.insert("stray".into(), String::new());
    assert_eq!(world.update(&documents).len(), 3);
    assert!(world.update(&documents).is_empty());
    assert_eq!((&*world.catalog, world.rosters.len()), (&cluster.catalog, 1));
    refused(decode::<Catalog>("k", r#"{"version":2}"#), "its version is 2");
    refused(
        decode::<Catalog>("k", r#"{"version":1,"networks":["AA"],"engines":{},"last_number":0}"#),
        "invalid network",
    );
}

#[test]
fn version_1_keeps_its_text() {
    let text = r#"{"version":1,"endpoints":{"10.5.0.2":{"engine":"a","container":"c","names":["web"],"serial":7}},"last":"10.5.0.2","evicted":["d"],"is_closed":false}"#;
    let mut roster: Roster = decode("", text).expect("a roster");
    assert_eq!(encode("", &roster).expect("small"), text);
    roster.correct(at(2), 7, Some(&["x".repeat(600 << 10)]));
    refused(encode("k", &roster), "the key k is full");
    let text = r#"{"version":1,"networks":[],"engines":{"a":{"number":1,"address":"10.0.0.1","wireguard_key":"","is_lost":false}},"last_number":1}"#;
    assert_eq!(encode("", &decode::<Catalog>("", text).expect("a catalog")).expect("small"), text);
}

#[test]
fn only_an_unbroken_absence_counts() {
    let start = Instant::now();
    let engines = ["a".into()];
    let mut absences = Absences::default();
    let nobody = BTreeSet::new();
    let all = BTreeSet::from(engines.clone());
    let absent = Some(&nobody);
    let present = Some(&all);
    for (second, alive, expect) in [
        (0, absent, 0),
        (9, present, 0),
        (10, absent, 0),
        (19, None, 0),
        (20, absent, 0),
        (29, absent, 0),
        (30, absent, 1),
    ] {
        let now = start + Duration::from_secs(second);
        let overdue = absences.overdue(now, Duration::from_secs(10), engines.iter(), alive);
        assert_eq!(overdue.len(), expect, "at {second}");
    }
}
