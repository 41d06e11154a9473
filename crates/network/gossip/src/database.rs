//! Which member is on which network, and the records of this member's own networks.
//!
//! Of two versions of an attachment or a record, the one with the later Lamport time counts. Whatever is said about
//! this member and is not true gets a correction with a later time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use swarm_proto::id::NetworkId;

use crate::MemberName;
use crate::endpoint::{Endpoint, LISTING_TABLE, PEER_TABLE, disabled};
use crate::networkdb::{Attachment, BulkSync, Message, Operation, TableEvent};
use crate::roster::Roster;

/// How long a deletion, or the departure from a network, is remembered, as by stock engines.
const TOMBSTONE_TIME: Duration = Duration::from_secs(1800);
/// How long the word of a member is kept while that member is not known to be there. News arrives in any order.
const ORPHAN_TIME: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RecordKey {
    pub(crate) table: String,
    pub(crate) key: String,
}

#[derive(Debug)]
pub(crate) struct Database {
    own: MemberName,
    /// Stock engines have one Lamport clock for attachments and one for records. This one stays ahead of both.
    clock: u64,
    attachments: BTreeMap<NetworkId, BTreeMap<MemberName, Presence>>,
    networks: BTreeMap<NetworkId, Network>,
    /// What other members should be told.
    pub(crate) news: Vec<Message>,
    /// Increases whenever another member's attachment or record changes.
    pub(crate) version: u64,
}

#[derive(Debug)]
struct Presence {
    time: u64,
    has_left: bool,
    heard_at: Instant,
}

#[derive(Debug, Default)]
struct Network {
    records: BTreeMap<RecordKey, Record>,
    /// Up to these times, each member has itself listed all of its records. So a member that was away for longer than
    /// deletions are remembered can't bring old records back.
    listed_until: BTreeMap<MemberName, u64>,
}

#[derive(Debug, Clone)]
struct Record {
    operation: Operation,
    time: u64,
    owner: MemberName,
    value: Vec<u8>,
    /// When it is forgotten if it is a deletion, or if its owner is not there.
    expires_at: Instant,
}

impl Database {
    pub(crate) fn new(own: MemberName, clock: u64) -> Self {
        let (attachments, networks, news, version) = Default::default();
        Self { own, clock, attachments, networks, news, version }
    }

    pub(crate) fn clock(&self) -> u64 {
        self.clock
    }

    /// The networks that this member is on.
    pub(crate) fn networks(&self) -> impl Iterator<Item = &NetworkId> {
        self.networks.keys()
    }

    /// The other living members on a network.
    pub(crate) fn partners<'a>(
        &'a self,
        roster: &'a Roster,
        network: &str,
    ) -> impl Iterator<Item = &'a MemberName> + use<'a> {
        let present = self.attachments.get(network).into_iter().flatten();
        present.filter(|(name, it)| !it.has_left && roster.is_living(name)).map(|(name, _)| name)
    }

    /// The networks that both this member and another one are on.
    pub(crate) fn shared_with(&self, name: &MemberName) -> Vec<String> {
        let shared = self.networks().filter(|id| self.is_attached(id, name));
        shared.map(ToString::to_string).collect()
    }

    /// The endpoints of the other members. If several have an address, the newest record counts.
    pub(crate) fn endpoints(&self, roster: &Roster, id: &str) -> Vec<(MemberName, Endpoint)> {
        let Some(network) = self.networks.get(id) else { return Vec::new() };
        let partners: BTreeSet<_> = self.partners(roster, id).collect();
        let counts = |record: &Record| record.is_live() && partners.contains(&record.owner);
        let mut peers: Vec<_> = network
            .records
            .iter()
            .filter(|(key, it)| key.table == PEER_TABLE && counts(it))
            .collect();
        peers.sort_by_key(|(_, record)| record.time);
        let endpoints = peers.into_iter().filter_map(|(RecordKey { key, .. }, peer)| {
            // The listing of a container that is no task has a suffix after the key of its route.
            let later = network.records.range(RecordKey::new(LISTING_TABLE, key)..);
            let listings =
                later.take_while(|(it, _)| it.table == LISTING_TABLE && it.key.starts_with(key));
            let listings = listings.map(|(_, record)| record).filter(|record| counts(record));
            let listing = listings.max_by_key(|record| record.time).map(|record| &record.value[..]);
            Some((peer.owner.clone(), Endpoint::of_records(key, &peer.value, listing)?))
        });
        let by_address: BTreeMap<_, _> = endpoints.map(|it| (it.1.address.addr(), it)).collect();
        by_address.into_values().collect()
    }

    /// Makes this member's attachments and records say exactly this.
    pub(crate) fn publish(&mut self, now: Instant, wanted: &BTreeMap<NetworkId, Vec<Endpoint>>) {
        let left = self.networks.extract_if(.., |id, _| !wanted.contains_key(id));
        for (id, _) in left.collect::<Vec<_>>() {
            self.announce_attachment(now, &id);
        }
        for (id, endpoints) in wanted {
            if !self.networks.contains_key(id) {
                self.networks.insert(id.clone(), Network::default());
                self.announce_attachment(now, id);
                self.version += 1;
            }
            for (key, operation, value) in self.changes(&self.networks[id], endpoints) {
                self.announce_record(now, id, key, operation, value);
            }
        }
    }

    /// Merges an attachment. Returns whether it is news.
    pub(crate) fn hear_attachment(&mut self, now: Instant, heard: &Attachment) -> bool {
        self.clock = self.clock.max(heard.time);
        let name = MemberName(heard.member.clone());
        let id = NetworkId::from(heard.network.as_str());
        let known = self.attachments.get(&id).and_then(|members| members.get(&name));
        // The departure of a member that nobody remembers on the network would circulate for ever.
        if known.map_or(heard.has_left, |known| known.time >= heard.time) {
            return false;
        }
        // Only this member knows its own networks, so it overrides the rumour with a later time.
        if name == self.own {
            self.announce_attachment(now, &id);
            return false;
        }
        if let Some(network) = self.networks.get_mut(&id) {
            network.records.retain(|_, record| !heard.has_left || record.owner != name);
            self.version += 1;
        }
        let presence = Presence { time: heard.time, has_left: heard.has_left, heard_at: now };
        self.attachments.entry(id).or_default().insert(name, presence);
        true
    }

    /// Merges a version of a record. Returns whether it is news.
    pub(crate) fn hear_event(&mut self, now: Instant, event: &TableEvent) -> bool {
        self.clock = self.clock.max(event.time);
        let Some(network) = self.networks.get_mut(&event.network) else { return false };
        let key = RecordKey::of(event);
        let heard = Record::of(now, event);
        let known = network.records.get(&key);
        if heard.operation == Operation::Invalid || known.is_some_and(|it| it.time >= heard.time) {
            return false;
        }
        let id = NetworkId::from(event.network.as_str());
        if let Some(own) = known.filter(|known| known.owner == self.own).cloned() {
            self.announce_record(now, &id, key, own.operation, own.value);
            return false;
        }
        if heard.owner == self.own {
            // This member no longer has the record, which may date from before a restart.
            if heard.is_live() {
                self.announce_record(now, &id, key, Operation::Delete, heard.value);
            }
            return false;
        }
        let listed_until = network.listed_until.get(&heard.owner);
        // The owner's complete list is newer and lacks the record, so the record was deleted.
        if known.is_none() && listed_until.is_some_and(|until| heard.time <= *until) {
            return false;
        }
        network.records.insert(key, heard);
        self.version += 1;
        true
    }

    /// Merges all records that a member has. Its list of its own records is complete. Returns those that are news.
    pub(crate) fn hear_bulk_sync<'a>(
        &mut self,
        now: Instant,
        sync: &'a BulkSync,
    ) -> Vec<&'a TableEvent> {
        // Newer stock engines take only a later time as the answer to their request.
        self.clock = self.clock.max(sync.time.saturating_add(1));
        let sender = MemberName(sync.sender.clone());
        let own = sync.events.iter().filter(|event| event.owner == sync.sender);
        let listed: BTreeSet<_> = own.map(|it| (it.network.as_str(), RecordKey::of(it))).collect();
        let mut complete = Vec::new();
        for id in sync.networks.iter().filter(|_| sender != self.own) {
            let Some(network) = self.networks.get_mut(id) else { continue };
            // Two syncs may overtake each other.
            if network.listed_until.get(&sender).is_some_and(|until| *until > sync.time) {
                continue;
            }
            let gone = network.records.extract_if(.., |key, record| {
                record.owner == sender
                    && record.time <= sync.time
                    && !listed.contains(&(id.as_str(), key.clone()))
            });
            self.version += gone.count() as u64;
            // The limit is set after the merge, or `hear_event` would take new records in this list for deleted ones.
            network.listed_until.remove(&sender);
            complete.push(id);
        }
        let news = sync.events.iter().filter(|event| self.hear_event(now, event)).collect();
        for id in complete {
            if let Some(network) = self.networks.get_mut(id) {
                network.listed_until.insert(sender.clone(), sync.time);
            }
        }
        news
    }

    /// Whether a bulk sync shows that its sender has all that this member publishes on their shared networks.
    pub(crate) fn is_confirmed_by(&self, sync: &BulkSync) -> bool {
        let own = sync.events.iter().filter(|event| event.owner == self.own.0);
        let seen: BTreeSet<_> =
            own.map(|it| (it.network.as_str(), RecordKey::of(it), it.time)).collect();
        self.shared_with(&MemberName(sync.sender.clone())).iter().all(|id| {
            let records = self.networks[id].records.iter();
            let mut own = records.filter(|(_, it)| it.owner == self.own && it.is_live());
            sync.networks.contains(id)
                && own.all(|(key, it)| seen.contains(&(id.as_str(), key.clone(), it.time)))
        })
    }

    /// The attachments of this member and of the living ones.
    pub(crate) fn attachments(&self, roster: &Roster) -> Vec<Attachment> {
        let all = self.attachments.iter().flat_map(|(id, all)| all.iter().map(move |it| (id, it)));
        let told = all.filter(|(_, (name, _))| **name == self.own || roster.is_living(name));
        told.map(|(id, (name, presence))| presence.message(id, name)).collect()
    }

    /// The records of this member and of its partners on some networks.
    pub(crate) fn events(&self, now: Instant, roster: &Roster, ids: &[String]) -> Vec<TableEvent> {
        let mut events = Vec::new();
        for (id, network) in ids.iter().filter_map(|id| self.networks.get_key_value(id)) {
            let owners: BTreeSet<_> = self.partners(roster, id).chain([&self.own]).collect();
            let told = network.records.iter().filter(|(_, record)| owners.contains(&record.owner));
            events.extend(told.map(|(key, record)| record.event(now, id, key)));
        }
        events
    }

    /// Forgets old deletions, and what members have said that are not there.
    pub(crate) fn expire(&mut self, now: Instant, roster: &Roster) {
        let is_living = |name: &MemberName| *name == self.own || roster.is_living(name);
        self.attachments.retain(|_, members| {
            members.retain(|name, presence| match (is_living(name), presence.has_left) {
                (true, false) => true,
                (true, true) => now < presence.heard_at + TOMBSTONE_TIME,
                (false, _) => now < presence.heard_at + ORPHAN_TIME,
            });
            !members.is_empty()
        });
        for (id, network) in &mut self.networks {
            let is_there = |name: &MemberName| {
                let presence = self.attachments.get(id).and_then(|members| members.get(name));
                is_living(name) && presence.is_some_and(|presence| !presence.has_left)
            };
            network.listed_until.retain(|name, _| is_there(name));
            network
                .records
                .retain(|_, it| now < it.expires_at || it.is_live() && is_there(&it.owner));
        }
    }

    fn is_attached(&self, network: &str, name: &MemberName) -> bool {
        let presence = self.attachments.get(network).and_then(|members| members.get(name));
        presence.is_some_and(|presence| !presence.has_left)
    }

    /// The new versions of this member's records on one network.
    fn changes(
        &self,
        network: &Network,
        wanted: &[Endpoint],
    ) -> Vec<(RecordKey, Operation, Vec<u8>)> {
        let own = network.records.iter().filter(|(_, it)| it.owner == self.own && it.is_live());
        let mut unwanted: BTreeMap<&RecordKey, &Record> = own.collect();
        let mut changes = Vec::new();
        for endpoint in wanted {
            let key = endpoint.key(&self.own);
            let peer = RecordKey::new(PEER_TABLE, &key);
            if unwanted.remove(&peer).is_none() {
                changes.push((peer, Operation::Create, endpoint.peer_value()));
            }
            // A stock engine can disable only the task of a service.
            let listing = endpoint.listing.as_ref();
            let Some(listing) = listing.filter(|it| !it.is_disabled || it.service.is_some()) else {
                continue;
            };
            let key = RecordKey::new(LISTING_TABLE, &listing.key(&key));
            match (unwanted.remove(&key).map(|it| (it.operation, &it.value)), listing.is_disabled) {
                (Some((Operation::Create, value)), true) => {
                    changes.push((key, Operation::Update, disabled(value)));
                }
                (None | Some((Operation::Update, _)), false) => {
                    changes.push((key, Operation::Create, listing.value(endpoint.address.addr())));
                }
                // A stock engine would enable a new record, whatever it says.
                _ => {}
            }
        }
        let deletions = unwanted
            .into_iter()
            .map(|(key, it)| (key.clone(), Operation::Delete, it.value.clone()));
        deletions.chain(changes).collect()
    }

    fn announce_attachment(&mut self, now: Instant, id: &NetworkId) {
        self.clock = self.clock.saturating_add(1);
        let has_left = !self.networks.contains_key(id);
        let presence = Presence { time: self.clock, has_left, heard_at: now };
        self.news.push(Message::Attachment(presence.message(id, &self.own)));
        self.attachments.entry(id.clone()).or_default().insert(self.own.clone(), presence);
    }

    fn announce_record(
        &mut self,
        now: Instant,
        id: &NetworkId,
        key: RecordKey,
        operation: Operation,
        value: Vec<u8>,
    ) {
        let Some(network) = self.networks.get_mut(id) else { return };
        self.clock = self.clock.saturating_add(1);
        let owner = self.own.clone();
        let record =
            Record { operation, time: self.clock, owner, value, expires_at: now + TOMBSTONE_TIME };
        self.news.push(Message::Events(vec![record.event(now, id, &key)]));
        network.records.insert(key, record);
    }
}

impl RecordKey {
    fn new(table: &str, key: &str) -> Self {
        Self { table: table.to_owned(), key: key.to_owned() }
    }

    pub(crate) fn of(event: &TableEvent) -> Self {
        Self::new(&event.table, &event.key)
    }
}

impl Presence {
    fn message(&self, network: &NetworkId, member: &MemberName) -> Attachment {
        let Self { time, has_left, .. } = *self;
        Attachment { network: network.to_string(), time, member: member.to_string(), has_left }
    }
}

impl Record {
    fn of(now: Instant, event: &TableEvent) -> Self {
        let operation = event.operation();
        let kept = match operation {
            Operation::Delete => Duration::from_secs(event.seconds_left.unsigned_abs().into()),
            _ => ORPHAN_TIME,
        };
        Self {
            operation,
            time: event.time,
            owner: MemberName(event.owner.clone()),
            value: event.value.clone(),
            expires_at: now + kept.min(TOMBSTONE_TIME),
        }
    }

    fn is_live(&self) -> bool {
        self.operation != Operation::Delete
    }

    fn event(&self, now: Instant, network: &NetworkId, key: &RecordKey) -> TableEvent {
        // For a stock engine, zero means the whole time.
        let seconds_left = self.expires_at.saturating_duration_since(now).as_secs().max(1);
        TableEvent {
            operation: self.operation.into(),
            time: self.time,
            owner: self.owner.to_string(),
            network: network.to_string(),
            table: key.table.clone(),
            key: key.key.clone(),
            value: self.value.clone(),
            seconds_left: if self.is_live() { 0 } else { seconds_left as i32 },
        }
    }
}
