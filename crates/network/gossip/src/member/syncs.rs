//! Exchanges whole tables with other members, which repairs what rumours have missed.
//!
//! A sync is a push/pull and then a bulk sync, since a stock engine drops the records of a member that it does not know
//! to be on the network. The sync is repeated until the answer shows this member's own records.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use rand::seq::IteratorRandom as _;
use swarm_proto::id::NetworkId;

use super::{Member, Output};
use crate::MemberName;
use crate::memberlist::Message;
use crate::networkdb::{self, BulkSync};

/// How often the next member has its turn.
const PERIOD: Duration = Duration::from_secs(5);
/// How often a missing member is tried, or a seed while nobody else is known.
const SEARCH_PERIOD: Duration = Duration::from_secs(1);
/// New seeds are tried in so many searches in a row, since a new engine opens its port a little later.
const EAGER_SEARCHES: u32 = 3;
/// A stock engine answers a push/pull before it has merged it.
const MERGE_TIME: Duration = Duration::from_millis(20);
/// The first pause before a sync is repeated, and how often it is tried. The pauses grow, since the other member may
/// only be slow.
const RETRY: Duration = Duration::from_secs(1);
const ATTEMPTS: u32 = 4;
/// How long a new member looks for others. It would give a silent member up after about the same time.
const ALONE_AFTER: Duration = Duration::from_secs(10);
/// So many syncs are under way at most.
const OPEN_MAX: usize = 32;

#[derive(Debug)]
pub(super) struct Syncs {
    seeds: Vec<SocketAddr>,
    eager_searches: u32,
    waiting: BTreeSet<MemberName>,
    open: BTreeMap<MemberName, Sync>,
    /// The other members on each network of this one, and the version of the tables that says so.
    partners: BTreeSet<(NetworkId, MemberName)>,
    partners_version: Option<u64>,
    /// The partners that have yet to list their records.
    unheard: BTreeSet<(NetworkId, MemberName)>,
    /// The networks that have had no such partner at some time since this member joined them.
    known: BTreeSet<NetworkId>,
    has_met_others: bool,
    /// From then on, a member that has met nobody takes it that there is nobody.
    alone_from: Instant,
    /// The last member that had its turn.
    visited: MemberName,
    next_visit: Instant,
    next_search: Instant,
    /// Increases whenever a network becomes known.
    pub(super) version: u64,
}

#[derive(Debug)]
struct Sync {
    step: Step,
    due: Instant,
    attempts: u32,
}

#[derive(Debug, Clone, Copy)]
enum Step {
    PushPull,
    BulkSync,
}

impl Syncs {
    pub(super) fn new(now: Instant, own: MemberName) -> Self {
        Self {
            seeds: Vec::new(),
            eager_searches: 0,
            waiting: BTreeSet::new(),
            open: BTreeMap::new(),
            partners: BTreeSet::new(),
            partners_version: None,
            unheard: BTreeSet::new(),
            known: BTreeSet::new(),
            has_met_others: false,
            alone_from: now + ALONE_AFTER,
            visited: own,
            next_visit: now + PERIOD,
            next_search: now,
            version: 0,
        }
    }

    pub(super) fn wakeup(&self) -> Option<Instant> {
        self.open.values().map(|sync| sync.due).min()
    }

    pub(super) fn request(&mut self, now: Instant, name: &MemberName) {
        match self.open.get_mut(name) {
            // The open sync may have sent its tables before the cause of this request, so the sync starts again.
            Some(sync) => *sync = Sync { step: Step::PushPull, due: now, attempts: 0 },
            None => drop(self.waiting.insert(name.clone())),
        }
    }

    pub(super) fn request_all(&mut self, now: Instant) {
        for (_, name) in self.partners.clone() {
            self.request(now, &name);
        }
    }

    /// Records that a member has answered a push/pull.
    pub(super) fn note_exchange(&mut self, now: Instant, name: &MemberName) {
        self.has_met_others = true;
        if let Some(sync) = self.open.get_mut(name) {
            sync.step = Step::BulkSync;
            sync.due = now + MERGE_TIME;
        }
    }

    fn end(&mut self, name: &MemberName) {
        self.open.remove(name);
        // A partner that never answers must not keep its networks unknown for ever.
        self.unheard.retain(|(_, partner)| partner != name);
    }
}

impl Member {
    /// Says where other members are likely to be, such as on the managers.
    pub fn set_seeds(&mut self, seeds: impl IntoIterator<Item = SocketAddr>) {
        let seeds: Vec<SocketAddr> = seeds.into_iter().collect();
        if seeds.iter().any(|seed| !self.syncs.seeds.contains(seed)) {
            self.syncs.eager_searches = EAGER_SEARCHES;
        }
        self.syncs.seeds = seeds;
    }

    /// Whether this member has asked all others on a network for their records, and so lacks none but the newest.
    pub fn knows(&self, network: &str) -> bool {
        self.syncs.known.contains(network)
    }

    pub(super) fn sync(&mut self, now: Instant) {
        self.follow_partners(now);
        let is_visit = now >= self.syncs.next_visit;
        if is_visit {
            self.syncs.next_visit = now + PERIOD;
            if let Some(name) = self.roster.successor(&self.syncs.visited) {
                self.syncs.request(now, &name);
                self.syncs.visited = name;
            }
        }
        if is_visit || now >= self.syncs.next_search {
            self.syncs.next_search = now + SEARCH_PERIOD;
            self.search(is_visit || self.syncs.eager_searches > 0);
            self.syncs.eager_searches = self.syncs.eager_searches.saturating_sub(1);
        }
        while self.syncs.open.len() < OPEN_MAX
            && let Some(name) = self.syncs.waiting.pop_first()
        {
            self.syncs.open.insert(name, Sync { step: Step::PushPull, due: now, attempts: 0 });
        }
        let due: Vec<_> = self.syncs.open.extract_if(.., |_, sync| sync.due <= now).collect();
        due.into_iter().for_each(|(name, sync)| self.advance(now, name, &sync));
        self.update_known(now);
    }

    pub(super) fn hear_bulk_sync(&mut self, now: Instant, sync: &BulkSync) {
        let news = self.database.hear_bulk_sync(now, sync);
        // What a newcomer learns is no news to the others.
        let news = news.into_iter().filter(|event| self.knows(&event.network)).cloned().collect();
        self.spread(networkdb::Message::Events(news));
        let sender = MemberName(sync.sender.clone());
        self.syncs
            .unheard
            .retain(|(id, name)| *name != sender || !sync.networks.iter().any(|it| it == id));
        if sync.wants_answer {
            self.send_bulk_sync(now, &sender, sync.networks.clone(), false);
        } else if self.database.is_confirmed_by(sync) {
            self.syncs.end(&sender);
        }
    }

    /// Syncs with each member that has come to a network of this one, or to whose network this one has come.
    fn follow_partners(&mut self, now: Instant) {
        let version = Some(self.roster.version + self.database.version);
        if std::mem::replace(&mut self.syncs.partners_version, version) == version {
            return;
        }
        let on = |id: &NetworkId| {
            let partners = self.database.partners(&self.roster, id);
            partners.map(|name| (id.clone(), name.clone())).collect::<Vec<_>>()
        };
        let partners: BTreeSet<_> = self.database.networks().flat_map(on).collect();
        let before = std::mem::replace(&mut self.syncs.partners, partners.clone());
        for pair in partners.difference(&before) {
            self.syncs.request(now, &pair.1);
            self.syncs.unheard.insert(pair.clone());
        }
        self.syncs.unheard.retain(|pair| partners.contains(pair));
    }

    fn update_known(&mut self, now: Instant) {
        // A new member has no unheard partners either, but only because it has not found any yet.
        let has_searched = self.syncs.has_met_others || now >= self.syncs.alone_from;
        let Syncs { known, unheard, version, .. } = &mut self.syncs;
        let own: BTreeSet<&NetworkId> = self.database.networks().collect();
        known.retain(|id| own.contains(id));
        for id in own.into_iter().filter(|_| has_searched) {
            if !known.contains(id) && !unheard.iter().any(|(network, _)| network == id) {
                known.insert(id.clone());
                *version += 1;
            }
        }
    }

    /// Tries addresses at which no living member is known: that of a missing member, and those of the seeds.
    fn search(&mut self, tries_seeds: bool) {
        let living: BTreeSet<SocketAddr> = self.others().collect();
        let is_vacant =
            |address: &SocketAddr| *address != self.address && !living.contains(address);
        let missing = self.roster.missing().map(|(_, address)| address).filter(is_vacant);
        let seeds = self.syncs.seeds.iter().copied().filter(is_vacant);
        let seeds = seeds.filter(|_| tries_seeds || living.is_empty());
        let addresses: BTreeSet<_> =
            missing.choose(&mut self.random).into_iter().chain(seeds).collect();
        addresses.into_iter().for_each(|address| self.send_push_pull(address));
    }

    fn advance(&mut self, now: Instant, name: MemberName, sync: &Sync) {
        let address = self.roster.address(&name).filter(|_| self.roster.is_living(&name));
        let shared = self.database.shared_with(&name);
        let attempts = match (sync.step, address) {
            (Step::PushPull, Some(address)) if sync.attempts < ATTEMPTS => {
                self.send_push_pull(address);
                sync.attempts + 1
            }
            (Step::BulkSync, Some(_)) if !shared.is_empty() => {
                self.send_bulk_sync(now, &name, shared, true);
                sync.attempts
            }
            _ => return self.syncs.end(&name),
        };
        // Unless an answer arrives, the sync starts again: the partner may have missed this member's attachments.
        self.syncs.open.insert(
            name,
            Sync { step: Step::PushPull, due: now + RETRY * attempts.max(1), attempts },
        );
    }

    fn send_push_pull(&mut self, address: SocketAddr) {
        let stream = self.seal_stream(&self.push_pull());
        self.output.push(Output::Request(address, stream));
    }

    fn send_bulk_sync(
        &mut self,
        now: Instant,
        to: &MemberName,
        networks: Vec<String>,
        wants_answer: bool,
    ) {
        let Some(address) = self.roster.address(to) else { return };
        let sync = BulkSync {
            time: self.database.clock(),
            wants_answer,
            sender: self.name.to_string(),
            events: self.database.events(now, &self.roster, &networks),
            networks,
        };
        let message = if wants_answer && !to.is_ours() {
            sync.encode_stock_request()
        } else {
            networkdb::Message::BulkSync(sync).encode()
        };
        let stream = self.seal_stream(&Message::User(message));
        self.output.push(Output::Stream(address, stream));
    }
}
