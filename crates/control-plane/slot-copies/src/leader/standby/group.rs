//! Slots that share volumes have one standby of all their volumes, and switch to it together.
//!
//! One of them keeps it, under the strictest of their labels. A standby for each would be of different instants.

use std::collections::BTreeSet;

use swarm_proto::v1::SlotData;
use swarm_store::Tables;
use swarm_task_rules::labels::standby::StandbyPolicy;

use super::{of, service};
use crate::leader::ledger::Ledger;
use crate::leader::{names, record};

/// A slot and its companions.
pub(in crate::leader) struct Group<'a> {
    tables: &'a Tables,
    /// The slot itself comes first.
    pub(in crate::leader) members: Vec<&'a SlotData>,
}

impl<'a> Group<'a> {
    /// Has no members if the slot is not tied to its data.
    pub(in crate::leader) fn around(tables: &'a Tables, ledger: &'a Ledger, slot: &str) -> Self {
        let with_companions = |data| [vec![data], ledger.companions(data, &[])].concat();
        Self { tables, members: ledger.get(slot).map(with_companions).unwrap_or_default() }
    }

    /// What the members ask for; `None` if that is nothing, or if another one keeps the standby.
    pub(super) fn policy(&self) -> Option<StandbyPolicy> {
        let own =
            |data: &SlotData| StandbyPolicy::of(service(self.tables, &data.slot)?.annotations());
        let policy = self.members.iter().filter_map(|data| own(data)).reduce(strictest)?;
        // The slot that has the standby keeps it, even without a label, since another one would begin with no copy.
        let has_standby = |data: &SlotData| {
            of(self.tables, &data.slot).is_some_and(|it| !it.source_node_id.is_empty())
        };
        let candidates =
            self.members.iter().filter(|data| service(self.tables, &data.slot).is_some());
        let keeper =
            candidates.min_by_key(|data| (!has_standby(data), own(data).is_none(), &data.slot))?;
        (keeper.slot == self.members[0].slot).then_some(policy)
    }

    pub(super) fn volume_names(&self) -> BTreeSet<&'a String> {
        self.members.iter().flat_map(|data| &data.volume_names).collect()
    }

    /// Those of the volumes that the members' next tasks would mount.
    pub(super) fn mounted_names(&self) -> Vec<String> {
        let mounts = self.members.iter().filter_map(|data| {
            let number = record::split_slot_name(&data.slot).1;
            Some(names::mounts_of_slot(service(self.tables, &data.slot)?, number))
        });
        let known = self.volume_names();
        mounts.flatten().map(|mount| mount.source).filter(|name| known.contains(name)).collect()
    }
}

fn strictest(one: StandbyPolicy, other: StandbyPolicy) -> StandbyPolicy {
    StandbyPolicy {
        interval: one.interval.min(other.interval),
        pause_max: one.pause_max.min(other.pause_max),
        failover_age: one.failover_age.into_iter().chain(other.failover_age).min(),
    }
}
