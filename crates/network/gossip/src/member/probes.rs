//! Finds the members that no longer answer.
//!
//! Stock engines find them too, and say so. But this member may be the one that is cut off, or the only one left.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::Member;
use crate::MemberName;
use crate::memberlist::{Message, Transport};

/// How often the next member has its turn.
const PERIOD: Duration = Duration::from_secs(1);
/// The pause before a ping is repeated.
const PAUSE: Duration = Duration::from_millis(400);
/// After so many pings the member is asked over TCP, since a firewall may drop only UDP.
const PINGS_UNTIL_STREAM: u32 = 5;
/// After so many pings, which take 8 s, the member is silent. If a fifth of all packets is lost, that is wrong once in
/// 700 million times. Pings are counted instead of time, which also passes while this machine is suspended.
const PINGS_MAX: u32 = 20;

#[derive(Debug)]
pub(super) struct Probes {
    open: BTreeMap<MemberName, Probe>,
    sequence: u32,
    /// The last member that had its turn.
    visited: MemberName,
    next_visit: Instant,
}

#[derive(Debug)]
struct Probe {
    sequence: u32,
    pings: u32,
    due: Instant,
}

impl Probes {
    pub(super) fn new(now: Instant, own: MemberName) -> Self {
        Self { open: BTreeMap::new(), sequence: 0, visited: own, next_visit: now }
    }

    /// Probes a member, unless that is under way.
    pub(super) fn start(&mut self, now: Instant, name: &MemberName) {
        self.sequence = self.sequence.wrapping_add(1);
        self.open.entry(name.clone()).or_insert(Probe {
            sequence: self.sequence,
            pings: 0,
            due: now,
        });
    }
}

impl Member {
    pub(super) fn probe(&mut self, now: Instant) {
        if now >= self.probes.next_visit
            && let Some(name) = self.roster.successor(&self.probes.visited)
        {
            self.probes.start(now, &name);
            self.probes.visited = name;
            self.probes.next_visit = now + PERIOD;
        }
        let due: Vec<_> = self.probes.open.extract_if(.., |_, probe| probe.due <= now).collect();
        for (name, Probe { sequence, pings, .. }) in due {
            let Some(address) = self.roster.address(&name) else { continue };
            if pings == PINGS_MAX {
                self.roster.set_silent(now, &name, true);
                continue;
            }
            if pings == PINGS_UNTIL_STREAM && self.roster.is_living(&name) {
                self.syncs.request(now, &name);
            }
            let ping = Message::Ping { sequence, target: name.clone() };
            self.send_packet(address, &ping.encode(Transport::Packet));
            // Repeated pings keep their number, so that a late answer to any of them counts.
            self.probes.open.insert(name, Probe { sequence, pings: pings + 1, due: now + PAUSE });
        }
    }

    pub(super) fn note_ack(&mut self, now: Instant, sequence: u32) {
        let probed = self.probes.open.iter().find(|(_, probe)| probe.sequence == sequence);
        if let Some(name) = probed.map(|(name, _)| name.clone()) {
            self.note_answer(now, &name);
        }
    }

    /// If a silent member answers, a partition may have ended, so all missing members are probed.
    pub(super) fn note_answer(&mut self, now: Instant, name: &MemberName) {
        self.probes.open.remove(name);
        if self.roster.set_silent(now, name, false) {
            self.roster.missing().for_each(|(name, _)| self.probes.start(now, name));
        }
    }
}
