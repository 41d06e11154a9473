//! Members on a simulated network that loses packets and connections.

use std::collections::VecDeque;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use rand::RngExt;

use super::*;
use crate::networkdb::{BulkSync, Operation, TableEvent};
use crate::{Listing, PORT, Service};

const MEMBERS: usize = 4;
const NETWORKS: [&str; 2] = ["front", "back"];

/// A task's progress.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Phase {
    Starting,
    Serving,
    Draining,
}

struct World {
    now: Instant,
    random: StdRng,
    members: Vec<Member>,
    published: Vec<BTreeMap<NetworkId, Vec<Endpoint>>>,
    loss: f64,
    /// This member neither sends nor receives.
    cut_off: Option<usize>,
    /// This member's machine is suspended.
    frozen: Option<usize>,
}

fn address(index: usize) -> SocketAddr {
    ([10, 77, 0, index as u8], PORT).into()
}

fn keys() -> Keyring {
    vec![[1; 16]].try_into().unwrap()
}

fn endpoint(index: usize, slot: u8, phase: Phase) -> Endpoint {
    let service = Service { id: "id".into(), name: "web".into(), ..Service::default() };
    let listing = Listing {
        name: format!("web.{index}.{slot}"),
        aliases: vec!["alias".into()],
        service: Some(service),
        is_disabled: phase == Phase::Draining,
    };
    Endpoint {
        id: slot.to_string(),
        address: format!("10.0.{index}.{slot}/16").parse().unwrap(),
        mac: [2, 0, 0, 0, index as u8, slot],
        tunnel_end: address(index).ip(),
        listing: (phase != Phase::Starting).then_some(listing),
    }
}

/// What an endpoint means to its clients.
fn meaning(endpoint: &Endpoint) -> Endpoint {
    let listing = endpoint.listing.clone().filter(|listing| !listing.is_disabled);
    Endpoint { id: String::new(), listing, ..endpoint.clone() }
}

impl World {
    fn new(seed: u64) -> Self {
        let mut world = Self {
            now: Instant::now(),
            random: StdRng::seed_from_u64(seed),
            members: Vec::new(),
            published: vec![BTreeMap::new(); MEMBERS],
            loss: 0.0,
            cut_off: None,
            frozen: None,
        };
        world.members = (0..MEMBERS).map(|index| world.start(index, [index as u8; 6])).collect();
        world
    }

    /// The clock starts anew, as if the machine's time had been set back.
    fn start(&mut self, index: usize, name: [u8; 6]) -> Member {
        let name = MemberName::of_random(name);
        let seed = self.random.random();
        let mut member = Member::new(
            self.now,
            Config { name, address: address(index), keys: keys(), clock: 1, seed },
        );
        member.set_seeds([address(0), address(1)]);
        member.publish(self.now, &self.published[index]);
        member
    }

    fn set(&mut self, index: usize, network: &str, slot: u8, phase: Option<Phase>) {
        let endpoints = self.published[index].entry(network.into()).or_default();
        endpoints.retain(|endpoint| endpoint.id != slot.to_string());
        endpoints.extend(phase.map(|phase| endpoint(index, slot, phase)));
        self.published[index].retain(|_, endpoints| !endpoints.is_empty());
        self.members[index].publish(self.now, &self.published[index]);
    }

    fn run(&mut self, seconds: u64) {
        self.run_in_steps(seconds, ROUND);
    }

    fn run_in_steps(&mut self, seconds: u64, step: Duration) {
        let end = self.now + Duration::from_secs(seconds);
        while self.now < end {
            self.now += step;
            let mut busy: VecDeque<usize> =
                (0..MEMBERS).filter(|it| self.frozen != Some(*it)).collect();
            while let Some(from) = busy.pop_front() {
                self.members[from].tick(self.now);
                for output in self.members[from].take_output() {
                    busy.extend(self.deliver(from, output));
                }
            }
        }
    }

    /// Returns the member that got it.
    fn deliver(&mut self, from: usize, output: Output) -> Option<usize> {
        let (Output::Packet(to, bytes) | Output::Stream(to, bytes) | Output::Request(to, bytes)) =
            &output;
        let to = (0..MEMBERS).find(|index| address(*index) == *to)?;
        let is_away = |index| self.cut_off == Some(index) || self.frozen == Some(index);
        if is_away(from) || is_away(to) || self.random.random_bool(self.loss) {
            return None;
        }
        if let Output::Packet(..) = output {
            self.members[to].receive_packet(self.now, address(from), bytes).unwrap();
        } else if let Some(answer) = self.members[to].receive_stream(self.now, bytes).unwrap() {
            self.members[from].receive_answer(self.now, &answer).unwrap();
        }
        Some(to)
    }

    fn seen_by(&self, index: usize, network: &str) -> Vec<Endpoint> {
        self.members[index].endpoints(network).iter().map(|(_, it)| meaning(it)).collect()
    }

    #[track_caller]
    fn assert_agreement(&self) {
        for (index, networks) in self.published.iter().enumerate() {
            for network in networks.keys() {
                let others = (0..MEMBERS).filter(|other| *other != index);
                let others = others.filter_map(|other| self.published[other].get(network));
                let mut expected: Vec<_> = others.flatten().map(meaning).collect();
                expected.sort_by_key(|endpoint| endpoint.address);
                assert_eq!(self.seen_by(index, network), expected, "member {index} on {network}");
                assert!(self.members[index].knows(network), "member {index} on {network}");
            }
        }
    }

    /// Each member serves one task.
    fn settled() -> Self {
        let mut world = Self::new(1);
        (0..MEMBERS).for_each(|index| world.set(index, "front", 1, Some(Phase::Serving)));
        world.run(3);
        world.assert_agreement();
        world
    }
}

#[test]
fn a_member_that_leaves_is_dropped_at_once() {
    let mut world = World::settled();
    let successor = world.start(3, [9; 6]);
    for farewell in std::mem::replace(&mut world.members[3], successor).leave() {
        world.deliver(3, farewell);
    }
    assert_eq!(world.seen_by(0, "front").len(), 2);
}

#[test]
fn a_silent_member_is_dropped_and_comes_back() {
    let mut world = World::settled();
    world.cut_off = Some(3);
    world.run(7);
    assert_eq!(world.seen_by(0, "front").len(), 3);
    world.run(8);
    assert_eq!((world.seen_by(0, "front").len(), world.seen_by(3, "front").len()), (2, 0));
    world.cut_off = None;
    world.run(3);
    world.assert_agreement();
}

#[test]
fn a_machine_that_slept_for_an_hour_brings_no_deleted_record_back() {
    let mut world = World::settled();
    world.frozen = Some(3);
    world.set(0, "front", 2, Some(Phase::Serving));
    world.set(0, "front", 1, None);
    world.run_in_steps(3600, Duration::from_secs(2));
    world.frozen = None;
    for _ in 0..10 {
        world.run(1);
        let old = endpoint(0, 1, Phase::Serving).address;
        assert!(world.seen_by(1, "front").iter().all(|endpoint| endpoint.address != old));
    }
    world.assert_agreement();
}

#[test]
fn a_member_that_finds_nobody_stops_waiting() {
    let mut world = World::new(1);
    world.cut_off = Some(0);
    world.set(0, "front", 1, Some(Phase::Serving));
    world.run(9);
    assert!(!world.members[0].knows("front"));
    world.run(2);
    assert!(world.members[0].knows("front"));
}

#[test]
fn a_restart_leaves_no_gap() {
    let mut world = World::settled();
    let before = world.seen_by(0, "front");
    world.frozen = Some(3);
    world.run(3);
    world.members[3] = world.start(3, [3; 6]);
    world.frozen = None;
    for _ in 0..15 {
        assert_eq!(world.seen_by(0, "front"), before);
        world.run(1);
    }
    world.assert_agreement();
}

#[test]
fn an_accused_member_refutes_and_another_members_ping_gets_no_answer() {
    let World { mut members, now, .. } = World::settled();
    let member = &mut members[0];
    let claim = Claim { state: State::Dead, ..member.own_claim() };
    member.handle(now, Message::Claim { claim, accuser: MemberName::default() }).unwrap();
    assert_eq!(member.own_claim().incarnation, 2);
    for (target, is_answered) in [([0; 6], true), ([1; 6], false)] {
        let ping = Message::Ping { sequence: 5, target: MemberName::of_random(target) };
        let answer = member.handle(now, ping).unwrap();
        assert_eq!(answer, is_answered.then_some(Message::Ack { sequence: 5 }));
    }
}

#[test]
fn the_answer_to_a_bulk_sync_has_a_later_time() {
    let World { mut members, now, .. } = World::settled();
    let request = BulkSync {
        time: 5000,
        wants_answer: true,
        sender: members[1].name.to_string(),
        networks: Vec::new(),
        events: Vec::new(),
    };
    members[0].hear_bulk_sync(now, &request);
    let [Output::Stream(_, stream)] = &members[0].take_output()[..] else { panic!("no answer") };
    let Ok(Message::User(bytes)) = members[1].open_stream(stream) else {
        panic!("no user message")
    };
    let answer = networkdb::Message::decode(&bytes).unwrap();
    std::assert_matches!(answer, Some(networkdb::Message::BulkSync(sync)) if sync.time > request.time);
}

#[test]
fn a_task_is_published_in_the_steps_that_stock_engines_understand() {
    use Operation::{Create, Delete, Update};
    let mut world = World::new(1);
    let mut values = BTreeMap::new();
    for (slot, phase, expected) in [
        (1, Some(Phase::Starting), &[("overlay_peer_table", Create)][..]),
        (1, Some(Phase::Serving), &[("endpoint_table", Create)]),
        (1, Some(Phase::Serving), &[]),
        (1, Some(Phase::Draining), &[("endpoint_table", Update)]),
        (2, Some(Phase::Draining), &[("overlay_peer_table", Create)]),
        (1, None, &[("endpoint_table", Delete), ("overlay_peer_table", Delete)]),
    ] {
        world.set(0, "front", slot, phase);
        let news = std::mem::take(&mut world.members[0].database.news);
        let events = news.into_iter().flat_map(|news| match news {
            networkdb::Message::Events(events) => events,
            _ => Vec::new(),
        });
        let events: Vec<TableEvent> = events.collect();
        let steps: Vec<_> = events.iter().map(|it| (it.table.as_str(), it.operation())).collect();
        assert_eq!(steps, expected, "{slot} {phase:?}");
        for event in events {
            let before = values.insert(RecordKey::of(&event), event.value.clone());
            assert!(event.operation() != Delete || before == Some(event.value));
        }
    }
}

#[derive(Debug, Clone)]
enum Event {
    Task {
        member: usize,
        network: usize,
        slot: u8,
        phase: Option<Phase>,
    },
    /// With the same name, as our daemon does, or with a new one, as a stock engine does.
    Restart {
        member: usize,
        keeps_name: bool,
    },
    CutOff(Option<usize>),
    Wait(u64),
}

fn event() -> impl Strategy<Value = Event> {
    let phases = [None, Some(Phase::Starting), Some(Phase::Serving), Some(Phase::Draining)];
    let task = (0..MEMBERS, 0..NETWORKS.len(), 1..3u8, prop::sample::select(phases.to_vec()));
    prop_oneof![
        8 => task.prop_map(|(member, network, slot, phase)| Event::Task { member, network, slot, phase }),
        1 => (0..MEMBERS, any::<bool>()).prop_map(|(member, keeps_name)| Event::Restart { member, keeps_name }),
        1 => prop::option::of(0..MEMBERS).prop_map(Event::CutOff),
        3 => (1..12u64).prop_map(Event::Wait),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, rng_seed: RngSeed::Fixed(7946), ..ProptestConfig::default() })]

    /// A name that is gone is noticed only when its turn has come and all pings have failed, which takes 15 s.
    #[test]
    fn all_members_agree_after_any_history(seed: u64, events in prop::collection::vec(event(), 1..30)) {
        let mut world = World::new(seed);
        world.loss = 0.2;
        for event in events {
            match event {
                Event::Task { member, network, slot, phase } => world.set(member, NETWORKS[network], slot, phase),
                Event::Restart { member, keeps_name } => {
                    let name = if keeps_name { [member as u8; 6] } else { world.random.random() };
                    world.members[member] = world.start(member, name);
                }
                Event::CutOff(member) => world.cut_off = member,
                Event::Wait(seconds) => world.run(seconds),
            }
        }
        world.cut_off = None;
        world.run(25);
        world.assert_agreement();
    }
}
