//! The records of a network that spans nodes, indexed by name and by address. Pure.

use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;

use crate::protocol::{Claim, Record, Zone, ZoneChange};

#[derive(Debug, Default)]
pub(crate) struct IndexedZone {
    records: Zone,
    /// The keys of the records, by name in lower case.
    by_name: HashMap<String, BTreeSet<String>>,
    by_address: HashMap<IpAddr, String>,
    /// The keys of the records that have subnets.
    with_subnets: BTreeSet<String>,
}

impl IndexedZone {
    pub(crate) fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    pub(crate) fn change(&mut self, change: ZoneChange) {
        if change.is_complete {
            *self = Self::default();
        }
        for id in change.removed.iter().chain(change.records.keys()) {
            self.remove(id);
        }
        for (id, record) in change.records {
            for name in &record.names {
                self.by_name.entry(key(name)).or_default().insert(id.clone());
            }
            self.by_address.extend(reverse(&record).map(|address| (*address, id.clone())));
            self.with_subnets.extend((!record.subnets.is_empty()).then(|| id.clone()));
            self.records.insert(id, record);
        }
    }

    /// The sorted addresses of a name in lower case, from those records that count and have the best claim.
    pub(crate) fn addresses(
        &self,
        name: &str,
        counts: impl Fn(&Record) -> bool,
    ) -> Option<(Vec<IpAddr>, Claim)> {
        let records = self.by_name.get(name)?.iter().filter_map(|id| self.records.get(id));
        let records = records.filter(|record| counts(record));
        let claim = records.clone().map(|record| record.claim).min()?;
        let records = records.filter(|record| record.claim == claim && claim != Claim::Vacant);
        let mut addresses: Vec<_> = records.flat_map(|record| &record.addresses).copied().collect();
        addresses.sort_unstable();
        addresses.dedup();
        Some((addresses, claim))
    }

    /// Whether an address is in one of the network's subnets.
    pub(crate) fn covers(&self, address: IpAddr) -> bool {
        let records = self.with_subnets.iter().filter_map(|id| self.records.get(id));
        records.flat_map(|record| &record.subnets).any(|(base, prefix_len)| {
            let common_bits = match (*base, address) {
                (IpAddr::V4(base), IpAddr::V4(other)) => {
                    (base.to_bits() ^ other.to_bits()).leading_zeros()
                }
                (IpAddr::V6(base), IpAddr::V6(other)) => {
                    (base.to_bits() ^ other.to_bits()).leading_zeros()
                }
                _ => return false,
            };
            common_bits >= u32::from(*prefix_len)
        })
    }

    pub(crate) fn name(&self, address: IpAddr) -> Option<&String> {
        self.records.get(self.by_address.get(&address)?)?.names.first()
    }

    /// A sentence for each name that has other addresses in `wanted`.
    pub(crate) fn compare(&self, wanted: &Zone) -> Vec<String> {
        let mut other = Self::default();
        other.change(ZoneChange { records: wanted.clone(), ..ZoneChange::default() });
        let show = |addresses: Option<Vec<IpAddr>>| {
            addresses.map_or_else(|| "unknown".to_owned(), |addresses| format!("{addresses:?}"))
        };
        let names: BTreeSet<&String> = self.by_name.keys().chain(other.by_name.keys()).collect();
        let difference = |name: &String| {
            let found = self.addresses(name, |_| true).map(|(addresses, _)| addresses);
            let wanted = other.addresses(name, |_| true).map(|(addresses, _)| addresses);
            (found != wanted).then(|| {
                format!("the name {name:?} is {} and should be {}", show(found), show(wanted))
            })
        };
        names.into_iter().filter_map(difference).collect()
    }

    fn remove(&mut self, id: &str) {
        let Some(record) = self.records.remove(id) else { return };
        self.with_subnets.remove(id);
        for name in record.names.iter().map(|name| key(name)) {
            let Some(ids) = self.by_name.get_mut(&name) else { continue };
            ids.remove(id);
            if ids.is_empty() {
                self.by_name.remove(&name);
            }
        }
        for address in reverse(&record) {
            self.by_address.remove(address);
        }
    }
}

fn reverse(record: &Record) -> impl Iterator<Item = &IpAddr> {
    record.addresses.iter().filter(|_| record.has_reverse)
}

/// The form in which names are compared.
pub(crate) fn key(name: &str) -> String {
    name.trim_end_matches('.').to_ascii_lowercase()
}
