//! Keeps a slot's standby record in line with its data, its labels and the nodes, and chooses the standby's node.

use std::cell::OnceCell;
use std::collections::{BTreeSet, HashMap};
use std::time::{Duration, SystemTime};

use swarm_proto::standby::{SlotStandby, StandbyCopy};
use swarm_proto::timestamp::{to_system_time, unix_ms};
use swarm_proto::v1::disk_report::Level;
use swarm_proto::v1::node_spec::Availability;
use swarm_proto::v1::{Node, Service, SlotData, Task};
use swarm_store::{Object as _, Tables, Write};
use swarm_task_rules::labels::standby::StandbyPolicy;

use super::{Group, KIND, all, millis, of, put, service_of, unfenced};
use crate::leader::has_data;
use crate::leader::home::is_up;
use crate::leader::ledger::Ledger;
use crate::leader::record::{self, restore_count};
use crate::leader::slot::{Scene, constraints, meets};

/// How long the standby's node may be down before another one gets a whole new copy. A reboot takes less.
const ABSENCE_MAX: Duration = Duration::from_mins(1);
/// How long the record of a slot without the label remembers a failover.
const FAILOVER_MEMORY: Duration = Duration::from_hours(24);

/// What must happen to a slot's record.
#[derive(Debug, Clone, PartialEq)]
pub enum Revision {
    /// It is up to date.
    Unchanged,
    /// It gets these contents.
    Put(Box<SlotStandby>),
    /// The slot has no standby any more.
    Delete,
    /// The slot has gone on without the data of a lost node, so this copy may be the last of that data. Its node must
    /// stage it, and the record must forget it, before anything else happens.
    Preserve(StandbyCopy),
}

/// Decides for any number of slots, on one state of the tables.
pub struct Reviser<'a> {
    tables: &'a Tables,
    now: SystemTime,
    /// These two read the records of all slots.
    ledger: OnceCell<Ledger>,
    nodes_by_volume: OnceCell<HashMap<String, Vec<String>>>,
}

/// How well a node suits a new standby. The lowest is the best, and the fields count in their order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Rank<'a> {
    is_disk_full: bool,
    is_disk_nearly_full: bool,
    lacks_copy: bool,
    is_other_node: bool,
    standby_count: usize,
    node_id: &'a str,
}

impl Revision {
    /// The writes for the slot with this name. For `Preserve`, they follow the staging.
    pub fn writes(self, tables: &Tables, slot: &str, now: SystemTime) -> Vec<Write> {
        match self {
            Self::Unchanged => Vec::new(),
            Self::Put(record) => put(tables, *record),
            Self::Delete => vec![Write::DeleteResource(KIND.id(slot))],
            Self::Preserve(_) => {
                let forget =
                    |record| put(tables, SlotStandby { copy: None, ..unfenced(record, now) });
                of(tables, slot).map_or_default(forget)
            }
        }
    }
}

impl<'a> Reviser<'a> {
    /// Reads nothing yet.
    pub fn new(tables: &'a Tables, now: SystemTime) -> Self {
        Self { tables, now, ledger: OnceCell::new(), nodes_by_volume: OnceCell::new() }
    }

    /// The slots that have a standby record, or may need one.
    pub fn slots(&self) -> BTreeSet<String> {
        let services = self.tables.iter::<Service>();
        let asking = services.filter(|service| StandbyPolicy::of(service.annotations()).is_some());
        let records = asking.flat_map(|service| record::of_service(self.tables, service.name()));
        records.map(|data| data.slot).chain(all(self.tables).map(|record| record.slot)).collect()
    }

    /// What must happen to the record of the slot with this name.
    pub fn revision(&self, slot: &str) -> Revision {
        let stored = of(self.tables, slot);
        let data = record::get(self.tables, slot).unwrap_or_default();
        let old = stored
            .clone()
            .unwrap_or_else(|| SlotStandby { slot: slot.to_owned(), ..SlotStandby::default() });
        let is_source_lost = !is_up(self.tables, &old.source_node_id);
        if let Some(copy) = &old.copy
            && is_source_lost
            && old.unbroken_since != data.unbroken_since
            && self.tables.get::<Node>(&copy.node_id).is_some()
        {
            return Revision::Preserve(copy.clone());
        }
        let new = match self.group(slot).policy().filter(|_| has_data(&data)) {
            Some(policy) => self.kept_up(old, &data, policy),
            // A user who has removed the label may still need the copy.
            None if is_source_lost && old.copy.is_some() => self.with_fence(old, false),
            None => match self.retired(old) {
                Some(record) => record,
                None if stored.is_some() => return Revision::Delete,
                None => return Revision::Unchanged,
            },
        };
        if stored.as_ref() == Some(&new) {
            Revision::Unchanged
        } else {
            Revision::Put(Box::new(new))
        }
    }

    fn kept_up(&self, record: SlotStandby, data: &SlotData, policy: StandbyPolicy) -> SlotStandby {
        let mut record = self.with_source(record, data);
        let now_ms = unix_ms(self.now);
        if is_up(self.tables, &data.node_id) {
            if std::mem::take(&mut record.lost_ms) != 0 {
                record.error.clear();
            }
            let node_id = self.choose_node(&record, data, policy);
            if node_id != record.node_id {
                record =
                    SlotStandby { node_id, error: String::new(), ..unfenced(record, self.now) };
            }
        } else if record.lost_ms == 0 {
            record.lost_ms = now_ms;
            record.error.clear();
        }
        if let Some(copy) = record.copy.as_mut().filter(|copy| copy.is_final) {
            copy.is_final = !self.has_run_since(&data.slot, copy.taken_ms);
        }
        // Without a standby, a fence could only stop the slot.
        let is_fenced = policy.failover_age.is_some() && !record.node_id.is_empty();
        self.with_fence(record, is_fenced)
    }

    /// Begins a new term if the data has moved or was replaced, or the swarm was restored.
    fn with_source(&self, record: SlotStandby, data: &SlotData) -> SlotStandby {
        if is_of_present_data(self.tables, &record, data) {
            return record;
        }
        let is_same_data = record.unbroken_since == data.unbroken_since;
        let mut record = unfenced(record, self.now);
        SlotStandby {
            copy: record.copy.take().filter(|copy| is_same_data && copy.node_id != data.node_id),
            source_node_id: data.node_id.clone(),
            unbroken_since: data.unbroken_since,
            generation: data.generation,
            restore_count: restore_count(self.tables),
            since_ms: unix_ms(self.now),
            lost_ms: 0,
            error: String::new(),
            ..record
        }
    }

    fn with_fence(&self, record: SlotStandby, is_fenced: bool) -> SlotStandby {
        if record.is_fenced == is_fenced {
            return record;
        }
        SlotStandby { is_fenced, ..unfenced(record, self.now) }
    }

    /// What is left of a record without the label: the report of a recent failover.
    fn retired(&self, record: SlotStandby) -> Option<SlotStandby> {
        let record = self.with_fence(record, false);
        let age_ms = unix_ms(self.now) - record.failover.as_ref()?.switched_ms;
        let SlotStandby { slot, term, failover, .. } = record;
        (age_ms < millis(FAILOVER_MEMORY)).then(|| SlotStandby {
            slot,
            term,
            failover,
            ..SlotStandby::default()
        })
    }

    /// The node that has the standby keeps it while it can. Otherwise the node with the fewest standbys gets it.
    fn choose_node(&self, record: &SlotStandby, data: &SlotData, policy: StandbyPolicy) -> String {
        let suits = self.suitability(data);
        let present = self.tables.get::<Node>(&record.node_id).filter(|node| suits(node));
        let is_recent = |copy: &StandbyCopy| {
            copy.node_id == record.node_id
                && unix_ms(self.now) - copy.taken_ms < millis(policy.interval + ABSENCE_MAX)
        };
        // A node that is down keeps a recent copy, since it may only be rebooting.
        let has_recent_copy = record.copy.as_ref().is_some_and(is_recent);
        let is_disk_full = |node: &Node| node.disk_level() >= Level::Full;
        if present.is_some_and(|node| !is_disk_full(node) && (!node.is_down() || has_recent_copy)) {
            return record.node_id.clone();
        }
        let keepers: Vec<_> = all(self.tables).map(|other| other.node_id).collect();
        let candidates = self.tables.iter::<Node>().filter(|node| !node.is_down() && suits(node));
        let best = candidates.min_by_key(|&node| Rank {
            is_disk_full: is_disk_full(node),
            is_disk_nearly_full: node.disk_level() >= Level::NearlyFull,
            lacks_copy: record.copy.as_ref().is_none_or(|copy| copy.node_id != node.id),
            is_other_node: node.id != record.node_id,
            standby_count: keepers.iter().filter(|id| **id == node.id).count(),
            node_id: &node.id,
        });
        let chosen = best.or(present);
        chosen.map_or_default(|node| node.id.clone())
    }

    /// Says whether the slot, and those that share its volumes, could run on a node.
    fn suitability(&self, data: &'a SlotData) -> impl Fn(&Node) -> bool + 'a {
        let group = self.group(&data.slot);
        let services: Vec<_> = group
            .members
            .iter()
            .filter_map(|member| service_of(self.tables, &member.slot))
            .collect();
        let names = group.volume_names().into_iter();
        let taken: BTreeSet<_> =
            names.filter_map(|name| self.nodes_by_volume().get(name)).flatten().cloned().collect();
        let platform = |node: &Node| {
            node.description.as_ref().and_then(|description| description.platform.clone())
        };
        let home_platform = self.tables.get::<Node>(&data.node_id).and_then(|home| platform(home));
        move |node| {
            node.id != data.node_id
                && !taken.contains(&node.id)
                && node.is_ours()
                && node.availability() == Availability::Active
                && platform(node) == home_platform
                && services.iter().all(|service| meets(constraints(service), node))
        }
    }

    fn has_run_since(&self, slot: &str, time_ms: i64) -> bool {
        let is_later = |task: &Task| {
            let applied_at = task.status.as_ref().and_then(|status| status.applied_at.as_ref());
            applied_at.is_some_and(|at| unix_ms(to_system_time(at)) > time_ms)
        };
        Scene::new(self.now, self.tables)
            .tasks(slot)
            .into_iter()
            .any(|task| task.is_running() && is_later(task))
    }

    fn group(&self, slot: &str) -> Group<'_> {
        Group::around(self.tables, self.ledger.get_or_init(|| Ledger::of(self.tables)), slot)
    }

    /// The nodes on which some slot needs a volume, by its name. A standby could not get that name there.
    fn nodes_by_volume(&self) -> &HashMap<String, Vec<String>> {
        self.nodes_by_volume.get_or_init(|| {
            let mut nodes: HashMap<_, Vec<_>> = HashMap::new();
            for data in
                record::all(self.tables).filter(|data| !record::is_left_over(self.tables, data))
            {
                for name in data.volume_names {
                    nodes.entry(name).or_default().push(data.node_id.clone());
                }
            }
            nodes
        })
    }
}

/// Whether a record has followed the last change of its slot's data.
pub(super) fn is_of_present_data(tables: &Tables, record: &SlotStandby, data: &SlotData) -> bool {
    record.source_node_id == data.node_id
        && record.generation == data.generation
        && record.unbroken_since == data.unbroken_since
        && record.restore_count == restore_count(tables)
}
