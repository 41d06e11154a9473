//! One update of a standby: the slot's node takes a snapshot, the standby's node fetches it, and the leader records it.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use swarm_proto::copies::{Errand, Mark, MarkedVolume, errand};
use swarm_proto::standby::{Fence, SlotStandby, Snapshot, StandbyCopy};
use swarm_proto::timestamp::unix_ms;
use swarm_proto::v1::{Node, SlotData};
use swarm_store::{Tables, Write};
use swarm_task_rules::labels::standby::StandbyPolicy;

use super::images::images;
use super::revision::is_of_present_data;
use super::{Group, all, millis, of, put, service_of};
use crate::leader::copies::{NodeErrand, check_settled};
use crate::leader::ledger::Ledger;

/// Why no pass can begin now. Users see these texts.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum PassError {
    #[error("the service no longer asks for a standby")]
    Unwanted,
    #[error(
        "no other node suits: it must be up and active, meet the service's constraints, run a version with standbys, and have no other slot's volume of the same name"
    )]
    NoNode,
    #[error("node {0} is down")]
    Down(String),
    #[error("node {0} is a Docker Engine")]
    Stock(String),
    #[error("the slot's data is moving or being replaced")]
    Unsettled,
}

/// A pass that can begin. It counts only while the record stays in the same term.
#[derive(Debug, Clone)]
pub struct Pass {
    /// The standby's record at the beginning.
    pub record: SlotStandby,
    /// The service's labels at the beginning.
    pub policy: StandbyPolicy,
    data: SlotData,
    /// The volumes that only the slot's companions have, each with the mark of one of them.
    further_volumes: Vec<MarkedVolume>,
}

impl Pass {
    /// The next pass for the slot with this name.
    ///
    /// # Errors
    /// If there can be none now.
    pub fn new(tables: &Tables, slot: &str) -> Result<Self, PassError> {
        Self::of_group(tables, &Group::around(tables, &Ledger::of(tables), slot))
    }

    /// The next pass for each slot that can have one.
    pub fn all(tables: &Tables) -> Vec<Self> {
        let ledger = Ledger::of(tables);
        let groups = all(tables).map(|record| Group::around(tables, &ledger, &record.slot));
        groups.filter_map(|group| Self::of_group(tables, &group).ok()).collect()
    }

    pub(super) fn of_group(tables: &Tables, group: &Group<'_>) -> Result<Self, PassError> {
        let policy = group.policy().ok_or(PassError::Unwanted)?;
        let data = group.members[0].clone();
        let record = of(tables, &data.slot).ok_or(PassError::Unsettled)?;
        let source = tables.get::<Node>(&data.node_id);
        check_node(source.ok_or_else(|| PassError::Down(data.hostname.clone()))?)?;
        check_node(tables.get::<Node>(&record.node_id).ok_or(PassError::NoNode)?)?;
        let is_settled = group.members.iter().all(|member| check_settled(tables, member).is_ok());
        if !is_settled || !has_marks(&data) || !is_of_present_data(tables, &record, &data) {
            return Err(PassError::Unsettled);
        }
        // After a restore, a slot's next task marks its volumes again. A removed service has no next task.
        let members = group.members.iter();
        let awaited = members
            .filter(|member| has_marks(member) || service_of(tables, &member.slot).is_some());
        let names = BTreeSet::from_iter(awaited.flat_map(|member| &member.volume_names));
        let further = names.into_iter().filter(|name| !data.volume_names.contains(name));
        let further_volumes = further.map(|name| marked(group, name)).collect::<Option<_>>();
        let further_volumes = further_volumes.ok_or(PassError::Unsettled)?;
        Ok(Self { record, policy, data, further_volumes })
    }

    /// Whether the standby's node has no copy yet, or none under the present fence.
    pub fn is_first(&self) -> bool {
        self.record.copy.as_ref().is_none_or(|copy| {
            copy.node_id != self.record.node_id || copy.is_fenced != self.record.is_fenced
        })
    }

    /// How long the pass can wait, as far as the record says.
    pub fn delay(&self, now: SystemTime) -> Duration {
        let Some(copy) = self.record.copy.as_ref().filter(|_| !self.is_first()) else {
            return Duration::ZERO;
        };
        let age = Duration::from_millis(unix_ms(now).abs_diff(copy.taken_ms));
        self.policy.interval.saturating_sub(age)
    }

    /// Tells the witness of a new fence, which must listen before the slot depends on it.
    pub fn witness_errand(&self, fence: Option<Fence>) -> Option<NodeErrand> {
        let is_known = self.record.copy.as_ref().is_some_and(|copy| copy.is_fenced);
        let errand =
            self.errand(errand::Kind::Witness, String::new(), Some(fence.filter(|_| !is_known)?));
        Some(NodeErrand { node_id: self.record.node_id.clone(), errand })
    }

    /// The first errand. If the data has changed, the snapshot gets the ID `new_id`.
    pub fn snapshot_errand(&self, new_id: String, fence: Option<Fence>) -> NodeErrand {
        let errand = Errand {
            volumes: self.further_volumes.clone(),
            pause_max_ms: millis(self.policy.pause_max).unsigned_abs(),
            ..self.errand(errand::Kind::Snapshot, new_id, fence)
        };
        NodeErrand { node_id: self.data.node_id.clone(), errand }
    }

    /// The copy that a snapshot will become. Its node has reported the snapshot just now.
    pub fn copy(&self, snapshot: &Snapshot, now: SystemTime) -> StandbyCopy {
        let names = self.volume_names().filter(|name| snapshot.volume_names.contains(name));
        // The ID becomes a part of volumes' names. An interrupted failover may have staged that of an earlier term.
        let id: String = snapshot.id.chars().filter(char::is_ascii_alphanumeric).take(32).collect();
        StandbyCopy {
            id: format!("{id}t{}", self.record.term),
            node_id: self.record.node_id.clone(),
            volume_names: names.cloned().collect(),
            taken_ms: unix_ms(now).saturating_sub_unsigned(snapshot.age_ms),
            pause_ms: snapshot.pause_ms,
            is_fenced: self.record.is_fenced,
            is_final: snapshot.is_final,
        }
    }

    /// The second errand.
    pub fn fetch_errand(
        &self,
        tables: &Tables,
        snapshot: Snapshot,
        copy: &StandbyCopy,
        fence: Option<Fence>,
    ) -> NodeErrand {
        let slot = self.data.slot.clone();
        let errand = Errand {
            snapshot: Some(Snapshot { slot, volume_names: copy.volume_names.clone(), ..snapshot }),
            kept_id: self.record.copy.as_ref().map_or_default(|kept| kept.id.clone()),
            images: images(tables, &self.data.slot),
            ..self.errand(errand::Kind::Fetch, copy.id.clone(), fence)
        };
        NodeErrand { node_id: self.record.node_id.clone(), errand }
    }

    /// The writes that record the new copy, or why there is none. Empty if the pass has been overtaken.
    pub fn writes(&self, tables: &Tables, outcome: Result<StandbyCopy, String>) -> Vec<Write> {
        let present = Self::new(tables, &self.data.slot).ok();
        let Some(Self { record, .. }) = present.filter(|pass| pass.record.term == self.record.term)
        else {
            return Vec::new();
        };
        match outcome {
            Ok(copy) => {
                put(tables, SlotStandby { copy: Some(copy), error: String::new(), ..record })
            }
            Err(error) if error == record.error => Vec::new(),
            Err(error) => put(tables, SlotStandby { error, ..record }),
        }
    }

    fn errand(&self, kind: errand::Kind, new_id: String, fence: Option<Fence>) -> Errand {
        Errand {
            kind: kind.into(),
            slots: vec![self.data.slot.clone()],
            current: Some(self.data.clone()),
            new_id,
            fence: fence.map(|fence| Fence {
                volume_names: self.volume_names().cloned().collect(),
                ..fence
            }),
            ..Errand::default()
        }
    }

    fn volume_names(&self) -> impl Iterator<Item = &String> {
        self.data.volume_names.iter().chain(self.further_volumes.iter().map(|volume| &volume.name))
    }
}

/// Whether a node finds a slot's volumes by their marks.
fn has_marks(data: &SlotData) -> bool {
    data.is_marked && !data.is_switching
}

fn marked(group: &Group<'_>, name: &String) -> Option<MarkedVolume> {
    let owner = group
        .members
        .iter()
        .find(|member| has_marks(member) && member.volume_names.contains(name))?;
    let mark = Mark {
        slot: owner.slot.clone(),
        copy_id: owner.copy_id.clone(),
        name: name.clone(),
        ..Mark::default()
    };
    Some(MarkedVolume { name: name.clone(), marks: vec![mark], size: None })
}

fn check_node(node: &Node) -> Result<(), PassError> {
    if node.is_down() {
        Err(PassError::Down(node.hostname().to_owned()))
    } else if !node.is_ours() {
        Err(PassError::Stock(node.hostname().to_owned()))
    } else {
        Ok(())
    }
}
