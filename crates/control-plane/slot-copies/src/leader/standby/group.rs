//! Slots that share volumes have one standby of all their volumes, and switch to it together.
//!
//! One of them keeps it, under the strictest of their labels. A standby for each would be of different instants.

use std::collections::BTreeSet;

use swarm_proto::v1::SlotData;
use swarm_store::Tables;
use swarm_task_rules::labels::standby::StandbyPolicy;

use super::{of, service_of};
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
        Self { tables, members: ledger.get(slot).map_or_default(with_companions) }
    }

    /// What the members ask for; `None` if that is nothing, or if another one keeps the standby.
    pub(super) fn policy(&self) -> Option<StandbyPolicy> {
        let policy =
            self.members.iter().filter_map(|data| self.label_of(data)).reduce(strictest)?;
        (self.keeper()?.slot == self.members[0].slot).then_some(policy)
    }

    /// The member that keeps the standby. The one that has it keeps it, even without a label, since another one would begin
    /// with no copy. Otherwise it is the first by name among those with the label.
    fn keeper(&self) -> Option<&'a SlotData> {
        let members = self.members.iter().copied();
        let candidates = members.filter(|data| service_of(self.tables, &data.slot).is_some());
        candidates.min_by_key(|&data| {
            let record = of(self.tables, &data.slot);
            let lacks_standby = record.is_none_or(|record| record.source_node_id.is_empty());
            let lacks_label = self.label_of(data).is_none();
            (lacks_standby, lacks_label, &data.slot)
        })
    }

    fn label_of(&self, data: &SlotData) -> Option<StandbyPolicy> {
        StandbyPolicy::of(service_of(self.tables, &data.slot)?.annotations())
    }

    pub(super) fn volume_names(&self) -> BTreeSet<&'a String> {
        self.members.iter().flat_map(|data| &data.volume_names).collect()
    }

    /// Those of the volumes that the members' next tasks would mount.
    pub(super) fn mounted_names(&self) -> Vec<String> {
        let mounts = self.members.iter().filter_map(|data| {
            let number = record::split_slot_name(&data.slot).1;
            Some(names::mounts_of_slot(service_of(self.tables, &data.slot)?, number))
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
