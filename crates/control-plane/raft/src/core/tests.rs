//! Tests whole groups in one thread: members with in-memory logs, a network that can be partitioned, and simulated
//! time.
//!
//! Election timeouts differ by member and are not random, so each test is deterministic.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use raft::StateRole;
use raft::eraftpb::{Entry, EntryType, HardState, Message, MessageType};

use super::{Command, Member, MemberOptions};
use crate::change::MemberChange;
use crate::error::RaftError;
use crate::log::{Compact, LogBatch, LogStore, MemoryLog, Position, Recovered};
use crate::wire::{self, Peer};

mod batches;
mod reads;
mod rest;
mod rollback;

/// One member with its disk and its state machine.
struct Host {
    id: u64,
    member: Option<Member>,
    log: MemoryLog,
    /// The applied numbers, in order.
    state: Vec<u64>,
    starts: u64,
    restores: u32,
    /// How often its log was reset.
    resets: u32,
    reads: Vec<u64>,
    unflushed: Option<HardState>,
    idle_heartbeat_ticks: usize,
}

impl Host {
    fn start(&mut self) {
        let recovered = self.log.recover().expect("memory");
        self.state = numbers(&recovered.snapshot.data);
        self.unflushed = None;
        self.starts += 1;
        let ticks = 10 + usize::try_from(self.id).expect("small");
        let options = MemberOptions {
            id: self.id,
            election_ticks: ticks,
            idle_heartbeat_ticks: self.idle_heartbeat_ticks,
            election_ticks_max: ticks + 1,
            first_term: 1000 * self.starts,
            election_seed: None,
        };
        self.member = Some(Member::new(&options, &recovered).expect("starts"));
    }

    fn reset_log(&mut self, hard_state: &HardState, agreed: Position) {
        let reset = Some(agreed);
        let batch = LogBatch { hard_state: Some(hard_state), reset, ..LogBatch::default() };
        self.log.write(batch).expect("memory");
        self.resets += 1;
        self.start();
    }

    /// The current content of its disk, for [`Host::roll_back`].
    fn copy(&mut self) -> Recovered {
        self.log.recover().expect("memory")
    }

    /// Restores the machine from a copy of its disk.
    fn roll_back(&mut self, copy: &Recovered) {
        self.log = MemoryLog::default();
        let compact = Some(Compact { to: copy.compacted, all: true });
        let batch = LogBatch {
            entries: &copy.entries,
            hard_state: Some(&copy.hard_state),
            snapshot: Some(&copy.snapshot),
            compact,
            ..LogBatch::default()
        };
        self.log.write(batch).expect("memory");
        self.start();
    }

    fn pump(&mut self, sent: &mut VecDeque<Message>) {
        let Some(mut member) = self.member.take() else { return };
        loop {
            let commands = member.ready();
            if commands.is_empty() {
                break;
            }
            for command in commands {
                self.execute(&mut member, command, sent);
            }
        }
        self.member = Some(member);
    }

    fn execute(&mut self, member: &mut Member, command: Command, sent: &mut VecDeque<Message>) {
        match command {
            Command::Send(messages) => sent.extend(messages),
            Command::Persist(mut persist) => {
                persist.hard_state = persist.hard_state.or_else(|| self.unflushed.take());
                if persist.must_sync {
                    self.log.write(persist.batch()).expect("memory");
                    // As in the driver, an older state must never be written after a newer one.
                    self.unflushed = None;
                } else {
                    self.unflushed = persist.hard_state.take();
                }
                member.persisted(persist.number);
            }
            Command::Restore(snapshot) => {
                self.state = numbers(&snapshot.data);
                self.restores += 1;
                member.applied(snapshot.get_metadata().index);
            }
            Command::Apply(entries) => {
                let normal =
                    entries.iter().filter(|entry| entry.get_entry_type() == EntryType::EntryNormal);
                self.state.extend(normal.flat_map(|entry| numbers(&entry.data)));
                member.applied(entries.last().expect("not empty").index);
            }
            Command::Membership { .. } => {}
            Command::Read { index, .. } => self.reads.push(index),
            Command::MakeSnapshot => {
                let snapshot = member.snapshot_of(bytes(&self.state));
                member.offer_snapshot(snapshot);
            }
        }
    }

    fn compact(&mut self, keep: u64) {
        let member = self.member.as_mut().expect("runs");
        let snapshot = member.snapshot_of(bytes(&self.state));
        let compact = Some(member.compact(member.applied_index().saturating_sub(keep)));
        self.log
            .write(LogBatch { snapshot: Some(&snapshot), compact, ..LogBatch::default() })
            .expect("memory");
    }
}

/// A group and its network.
struct Group {
    hosts: BTreeMap<u64, Host>,
    cut: BTreeSet<u64>,
    sent: VecDeque<Message>,
    /// The leader of each term.
    leaders: BTreeMap<u64, u64>,
}

impl Group {
    fn of(count: u64) -> Self {
        let mut group = Self {
            hosts: BTreeMap::new(),
            cut: BTreeSet::new(),
            sent: VecDeque::new(),
            leaders: BTreeMap::new(),
        };
        let peers: Vec<Peer> = (1..=count).map(|id| Peer { id, context: Vec::new() }).collect();
        let (entries, state) = wire::bootstrap_log(&peers);
        for id in 1..=count {
            group.join(
                id,
                LogBatch { entries: &entries, hard_state: Some(&state), ..LogBatch::default() },
            );
        }
        group
    }

    fn join(&mut self, id: u64, initial: LogBatch<'_>) {
        let mut log = MemoryLog::default();
        log.write(initial).expect("memory");
        let mut host = Host {
            id,
            member: None,
            log,
            state: Vec::new(),
            starts: 0,
            restores: 0,
            resets: 0,
            reads: Vec::new(),
            unflushed: None,
            idle_heartbeat_ticks: 1,
        };
        host.start();
        self.hosts.insert(id, host);
        self.settle();
    }

    /// Delivers messages until none are left.
    fn settle(&mut self) {
        loop {
            for host in self.hosts.values_mut() {
                host.pump(&mut self.sent);
                if let Some(member) = host.member.as_ref().filter(|member| member.is_leader()) {
                    let leader = *self.leaders.entry(member.term()).or_insert(host.id);
                    assert_eq!(leader, host.id, "one leader in term {}", member.term());
                }
            }
            let Some(message) = self.sent.pop_front() else { return };
            self.deliver(&message);
        }
    }

    fn deliver(&mut self, message: &Message) {
        let lost = self.cut.contains(&message.to) || self.cut.contains(&message.from);
        let arrives = |host: &mut Host| {
            let decoded = wire::decode(&wire::encode(message)).expect("what was encoded");
            let Some(member) = host.member.as_mut() else { return false };
            let Some(agreed) = member.find_divergence(&decoded) else {
                member.step(decoded);
                return false;
            };
            let hard_state = HardState { commit: 0, ..member.hard_state() };
            host.reset_log(&hard_state, agreed);
            true
        };
        let has_ended = !lost && self.hosts.get_mut(&message.to).is_some_and(arrives);
        if has_ended {
            // The member stopped, which breaks its connections.
            self.member(message.from).report_unreachable(message.to);
        }
        if message.get_msg_type() == MessageType::MsgSnapshot
            && let Some(sender) =
                self.hosts.get_mut(&message.from).and_then(|host| host.member.as_mut())
        {
            sender.report_snapshot(message.to, !lost);
        }
    }

    fn tick(&mut self, times: usize) {
        for _ in 0..times {
            self.hosts.values_mut().filter_map(|host| host.member.as_mut()).for_each(Member::tick);
            self.settle();
        }
    }

    fn leader(&self) -> Option<u64> {
        let leads = |host: &&Host| host.member.as_ref().is_some_and(Member::is_leader);
        self.hosts
            .values()
            .filter(leads)
            .max_by_key(|host| host.member.as_ref().map(Member::term))
            .map(|host| host.id)
    }

    fn elect(&mut self) -> u64 {
        self.tick(40);
        self.leader().expect("a leader after two election timeouts")
    }

    fn member(&mut self, id: u64) -> &mut Member {
        self.hosts.get_mut(&id).and_then(|host| host.member.as_mut()).expect("runs")
    }

    fn propose(&mut self, at: u64, number: u64) -> Result<(), RaftError> {
        let result = self.member(at).propose(bytes(&[number])).map(|_| ());
        self.settle();
        result
    }

    fn states(&self) -> Vec<Vec<u64>> {
        self.hosts
            .values()
            .filter(|host| host.member.is_some())
            .map(|host| host.state.clone())
            .collect()
    }

    fn all_have(&self, expected: &[u64]) {
        for host in self.hosts.values() {
            assert_eq!(host.state, expected, "member {}", host.id);
        }
    }
}

fn added(id: u64) -> MemberChange {
    MemberChange::Added { id, context: Vec::new() }
}

fn bytes(numbers: &[u64]) -> Vec<u8> {
    numbers.iter().flat_map(|number| number.to_be_bytes()).collect()
}

fn numbers(bytes: &[u8]) -> Vec<u64> {
    bytes.as_chunks::<8>().0.iter().map(|chunk| u64::from_be_bytes(*chunk)).collect()
}

#[test]
fn groups_elect_one_leader_and_replicate() {
    for count in [1, 3, 5, 9] {
        let mut group = Group::of(count);
        let leader = group.elect();
        for number in 0..20 {
            group.propose(leader, number).expect("leads");
        }
        group.tick(1);
        group.all_have(&(0..20).collect::<Vec<_>>());
        for id in (1..=count).filter(|id| *id != leader) {
            let refused = group.propose(id, 99);
            std::assert_matches!(refused, Err(RaftError::NotLeader { leader: Some(known) }) if known == leader);
        }
    }
}

#[test]
fn a_group_of_one_leads_without_waiting() {
    let mut group = Group::of(1);
    assert!(group.member(1).is_alone());
    group.member(1).campaign();
    group.settle();
    group.propose(1, 5).expect("leads");
    group.all_have(&[5]);
}

#[test]
fn an_isolated_leader_steps_down_and_its_proposals_are_dropped() {
    let mut group = Group::of(5);
    let old = group.elect();
    group.propose(old, 1).expect("leads");
    group.cut.insert(old);
    group.propose(old, 666).expect("it does not know yet");
    group.tick(60);
    let new = group.leader().expect("the majority goes on");
    assert_ne!(new, old);
    assert_ne!(group.member(old).role(), StateRole::Leader, "CheckQuorum, thesis 6.2");
    group.propose(new, 2).expect("leads");
    group.cut.clear();
    group.tick(5);
    assert_eq!(group.leader(), Some(new));
    group.all_have(&[1, 2]);
}

#[test]
fn a_returning_member_does_not_disrupt_the_group() {
    let mut group = Group::of(3);
    let leader = group.elect();
    let term = group.member(leader).term();
    let other = leader % 3 + 1;
    group.cut.insert(other);
    group.tick(200);
    group.cut.clear();
    group.tick(30);
    assert_eq!(group.leader(), Some(leader), "PreVote, thesis 9.6");
    assert_eq!(group.member(leader).term(), term);
}

#[test]
fn a_patient_member_keeps_a_slow_leader_but_votes_for_another() {
    let mut group = Group::of(3);
    let leader = group.elect();
    let patient = leader % 3 + 1;
    let eager = patient % 3 + 1;
    group.cut.insert(leader);
    (0..100).for_each(|_| group.member(patient).tick_patiently());
    assert_eq!(group.member(patient).leader(), Some(leader));
    group.member(eager).campaign();
    group.settle();
    assert_eq!(group.member(patient).leader(), Some(eager));

    (0..300).for_each(|_| group.member(patient).tick_patiently());
    assert_eq!(group.member(patient).leader(), None, "its patience has an end");
}

#[test]
fn restarted_members_continue_from_their_logs() {
    let mut group = Group::of(3);
    let leader = group.elect();
    (0..30).for_each(|number| group.propose(leader, number).expect("leads"));
    group.tick(1);
    group.hosts.get_mut(&leader).expect("is there").compact(7);
    group.hosts.values_mut().for_each(Host::start);
    let leader = group.elect();
    group.propose(leader, 30).expect("leads");
    group.tick(1);
    group.all_have(&(0..=30).collect::<Vec<_>>());
}

#[test]
fn a_follower_that_lacks_compacted_entries_gets_a_snapshot() {
    let mut group = Group::of(3);
    let leader = group.elect();
    let slow = leader % 3 + 1;
    group.cut.insert(slow);
    (0..100).for_each(|number| group.propose(leader, number).expect("leads"));
    group.hosts.values_mut().filter(|host| host.id != slow).for_each(|host| host.compact(5));
    group.cut.clear();
    group.tick(5);
    group.propose(leader, 100).expect("leads");
    group.tick(1);
    group.all_have(&(0..=100).collect::<Vec<_>>());
    assert_eq!(group.hosts[&slow].restores, 1);
    group.hosts.values_mut().for_each(Host::start);
    group.elect();
    group.all_have(&(0..=100).collect::<Vec<_>>());
}

#[test]
fn a_group_grows_from_one_to_three_and_shrinks() {
    let mut group = Group::of(1);
    group.elect();
    group.propose(1, 1).expect("leads");
    for id in [2, 3] {
        group.member(1).propose_change(&added(id)).expect("alone in progress");
        let second = group.member(1).propose_change(&added(9));
        std::assert_matches!(second, Err(RaftError::ConfChangePending));
        group.settle();
        group.join(id, LogBatch::default());
        group.tick(5);
    }
    group.propose(1, 2).expect("leads");
    group.tick(1);
    group.all_have(&[1, 2]);

    group.member(1).transfer_leader(3);
    group.tick(2);
    assert_eq!(group.leader(), Some(3));
    group.member(3).propose_change(&MemberChange::Removed { id: 1 }).expect("leads");
    group.tick(2);
    group.hosts.remove(&1);
    group.propose(3, 3).expect("leads");
    group.tick(1);
    group.all_have(&[1, 2, 3]);
    let mut voters = group.member(3).members().voters;
    voters.sort_unstable();
    assert_eq!(voters, [2, 3]);
}

#[test]
fn a_leader_that_is_removed_steps_down() {
    let mut group = Group::of(3);
    let leader = group.elect();
    let member = group.member(leader);
    member.propose_change(&MemberChange::Removed { id: leader }).expect("leads");
    // The other members commit what follows the removal. The removed leader must not.
    member.propose(bytes(&[1])).expect("leads");
    member.propose(bytes(&[2])).expect("leads");
    group.settle();
    assert!(!group.member(leader).is_leader());
    group.tick(40);
    let next = group.leader().expect("the others elect another");
    assert_ne!(next, leader);
    group.propose(next, 3).expect("leads");
    assert_eq!(group.hosts[&next].state, [1, 2, 3]);
}

#[test]
fn a_snapshot_for_one_new_member_is_not_offered_to_the_next() {
    let mut group = Group::of(1);
    group.elect();
    (0..20).for_each(|number| group.propose(1, number).expect("leads"));
    group.hosts.get_mut(&1).expect("is there").compact(0);
    for id in [2, 3] {
        group.member(1).propose_change(&added(id)).expect("leads");
        group.settle();
        group.join(id, LogBatch::default());
        // Well before the previous offer expires.
        group.tick(4);
    }
    group.all_have(&(0..20).collect::<Vec<_>>());
    assert_eq!(group.hosts[&3].restores, 1);
}

#[test]
fn a_member_notices_that_its_log_was_rolled_back() {
    let mut group = Group::of(3);
    let leader = group.elect();
    group.propose(leader, 1).expect("leads");
    group.settle();
    let follower = group.member(leader % 3 + 1);
    let last = follower.last().index;
    let term = follower.term();
    for (kind, term, commit, expect) in [
        (MessageType::MsgHeartbeat, term, last, true),
        (MessageType::MsgHeartbeat, term, last + 1, false),
        (MessageType::MsgHeartbeat, term + 1, last + 1, false),
        // From a former leader, which does not know about later terms.
        (MessageType::MsgHeartbeat, term - 1, last + 1, true),
        (MessageType::MsgAppend, term, last + 9, true),
    ] {
        let mut message = Message { from: leader, term, commit, ..Message::default() };
        message.set_msg_type(kind);
        let found = follower.check_commit(&message);
        assert_eq!(found.is_ok(), expect, "{kind:?} {term} {commit}");
    }
}

/// A change of type 2 in a stock leader's log sets a new address.
#[test]
fn a_member_with_a_new_address_stays_a_voter() {
    let mut group = Group::of(3);
    let leader = group.elect();
    let moved = leader % 3 + 1;
    let change = swarm_proto::raftpb::ConfChange {
        r#type: Some(2),
        node_id: Some(moved),
        context: Some(b"elsewhere".to_vec()),
        ..Default::default()
    };
    let data = prost::Message::encode_to_vec(&change);
    let mut entry = Entry { data: data.into(), ..Entry::default() };
    entry.set_entry_type(EntryType::EntryConfChange);
    let mut proposal = Message { from: moved, entries: vec![entry].into(), ..Message::default() };
    proposal.set_msg_type(MessageType::MsgPropose);
    group.member(leader).step(proposal);
    group.settle();
    group.tick(1);
    for id in 1..=3 {
        let mut voters = group.member(id).members().voters;
        voters.sort_unstable();
        assert_eq!(voters, [1, 2, 3], "as {id} sees it");
    }
    group.hosts.values_mut().for_each(Host::start);
    group.cut.insert(leader);
    group.tick(60);
    assert!(group.leader().is_some_and(|next| next != leader), "the moved member votes");
}

/// A random number generator that returns numbers below its argument.
fn random(seed: u64) -> impl FnMut(u64) -> u64 {
    let mut random = seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1;
    move |sides: u64| {
        random ^= random << 13;
        random ^= random >> 7;
        random ^= random << 17;
        random % sides
    }
}

/// Crashes, partitions, compactions and proposals in an order that depends on the seed, followed by full recovery.
fn chaos(seed: u64) {
    let mut random = random(seed);
    let mut group = Group::of(3 + 2 * (seed % 2));
    let count = group.hosts.len() as u64;
    let mut next = 0;
    let mut history: Vec<u64> = Vec::new();
    for _ in 0..200 {
        let id = 1 + random(count);
        match random(8) {
            0 => drop(group.cut.insert(id)),
            1 => drop(group.cut.remove(&id)),
            2 => group.hosts.get_mut(&id).expect("is there").member = None,
            3 => group.hosts.get_mut(&id).expect("is there").start(),
            4 if group.hosts[&id].member.is_some() => {
                group.hosts.get_mut(&id).expect("is there").compact(random(20))
            }
            _ => {
                if let Some(leader) = group.leader() {
                    next += 1;
                    // Lost if the leader was isolated: the check below only requires a consistent order.
                    let _ = group.propose(leader, next);
                }
            }
        }
        group.tick(usize::try_from(random(12)).expect("small"));
        let states = group.states();
        for state in states {
            let (short, long) =
                if state.len() < history.len() { (&state, &history) } else { (&history, &state) };
            assert!(long.starts_with(short), "seed {seed}: {state:?} after {history:?}");
            history = long.clone();
        }
    }
    group.cut.clear();
    group.hosts.values_mut().filter(|host| host.member.is_none()).for_each(Host::start);
    group.tick(60);
    let leader = group.elect();
    group.propose(leader, u64::MAX).expect("leads");
    group.tick(10);
    let state = group.hosts[&leader].state.clone();
    assert_eq!(state.last(), Some(&u64::MAX), "seed {seed}");
    assert!(state.starts_with(&history), "seed {seed}: nothing that was applied is lost");
    group.all_have(&state);
}

#[test]
fn members_agree_after_chaos() {
    (0..60).for_each(chaos);
}
