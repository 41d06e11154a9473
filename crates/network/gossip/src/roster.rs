//! The other members, and which of them live.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::Bound;
use std::time::{Duration, Instant};

use crate::MemberName;
use crate::memberlist::{Claim, Contact, State};

/// How long a member that is gone is remembered and tried again, as by stock engines.
const ABSENCE_MAX: Duration = Duration::from_secs(24 * 3600);

#[derive(Debug, Default)]
pub(crate) struct Roster {
    entries: BTreeMap<MemberName, Entry>,
    /// Increases whenever a member comes or goes.
    pub(crate) version: u64,
}

#[derive(Debug)]
struct Entry {
    contact: Contact,
    incarnation: u32,
    state: State,
    /// It does not answer this member. Others are not told, since the fault may be on this side.
    is_silent: bool,
    changed_at: Instant,
}

impl Entry {
    fn is_living(&self) -> bool {
        self.state < State::Dead && !self.is_silent
    }
}

impl Roster {
    /// Merges a claim about another member. Returns whether it is news.
    pub(crate) fn hear(&mut self, now: Instant, claim: &Claim) -> bool {
        let Claim { incarnation, state, .. } = *claim;
        let known = self.entries.get(&claim.name);
        if known.is_some_and(|known| (incarnation, state) <= (known.incarnation, known.state)) {
            return false;
        }
        // Only a claim that a member is alive can introduce the member or change its address.
        let own_word = claim.contact.as_ref().filter(|_| state == State::Alive);
        let Some(contact) = own_word.or(known.map(|known| &known.contact)).cloned() else {
            return false;
        };
        let was_living = known.is_some_and(Entry::is_living);
        // Only the member's own refutation shows that it runs.
        let is_silent = state != State::Alive && known.is_some_and(|it| !it.is_living());
        let entry = Entry { contact, incarnation, state, is_silent, changed_at: now };
        self.version += u64::from(was_living != entry.is_living());
        self.entries.insert(claim.name.clone(), entry);
        true
    }

    /// Records whether a member answers. Returns whether that is a change.
    pub(crate) fn set_silent(&mut self, now: Instant, name: &MemberName, is_silent: bool) -> bool {
        let entry = self.entries.get_mut(name).filter(|entry| entry.is_silent != is_silent);
        let Some(entry) = entry else { return false };
        entry.is_silent = is_silent;
        entry.changed_at = now;
        self.version += 1;
        true
    }

    pub(crate) fn expire(&mut self, now: Instant) {
        self.entries.retain(|_, entry| entry.is_living() || now < entry.changed_at + ABSENCE_MAX);
    }

    pub(crate) fn is_living(&self, name: &MemberName) -> bool {
        self.entries.get(name).is_some_and(Entry::is_living)
    }

    pub(crate) fn address(&self, name: &MemberName) -> Option<SocketAddr> {
        self.entries.get(name).map(|entry| entry.contact.address)
    }

    pub(crate) fn living(&self) -> impl Iterator<Item = (&MemberName, SocketAddr)> {
        let living = self.entries.iter().filter(|(_, entry)| entry.is_living());
        living.map(|(name, entry)| (name, entry.contact.address))
    }

    /// The members that are gone without having said so.
    pub(crate) fn missing(&self) -> impl Iterator<Item = (&MemberName, SocketAddr)> {
        let missing =
            self.entries.iter().filter(|(_, it)| !it.is_living() && it.state != State::Left);
        missing.map(|(name, entry)| (name, entry.contact.address))
    }

    /// The next living member in the ring of names.
    pub(crate) fn successor(&self, name: &MemberName) -> Option<MemberName> {
        let later = self.entries.range((Bound::Excluded(name), Bound::Unbounded));
        let mut ring = later.chain(&self.entries);
        ring.find(|(_, entry)| entry.is_living()).map(|(name, _)| name.clone())
    }

    /// What this member tells others in a push/pull. It does not vouch for a member that it can't reach.
    pub(crate) fn claims(&self) -> impl Iterator<Item = Claim> {
        let told = self.entries.iter().filter(|(_, it)| it.is_living() || it.state >= State::Dead);
        told.map(|(name, entry)| Claim {
            name: name.clone(),
            incarnation: entry.incarnation,
            state: entry.state,
            contact: Some(entry.contact.clone()),
        })
    }
}
