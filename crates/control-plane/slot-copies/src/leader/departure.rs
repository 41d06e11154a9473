//! Decides whether a slot may take its data to another node, and what holds it back.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use swarm_base::Backoff;
use swarm_proto::timestamp::to_system_time;
use swarm_proto::v1::restart_policy::RestartCondition;
use swarm_proto::v1::slot_data::Tie;
use swarm_proto::v1::volume_order::Step;
use swarm_proto::v1::{SlotData, Task};
use swarm_task_rules::labels::VolumePolicy;
use swarm_task_rules::labels::volumes::VOLUMES;

use super::home::is_drained;
use super::names;
use super::slot::{Slot, policy};
use super::state::{SlotState, has_data};
use swarm_task_rules::placement::{is_active, is_placed};

/// The delay after the second and later failures of a handover. Each attempt copies all data again.
const RETRY: Backoff = Backoff::new(Duration::from_secs(10), Duration::from_secs(5 * 60));
/// The records of all companions go into one order and one log entry.
const COMPANIONS_MAX: usize = 100;

/// Why a slot's data can't leave its node now. Users see these texts.
#[derive(Debug, thiserror::Error)]
pub(super) enum Obstacle<'a> {
    #[error("waiting for {0}, which is moving a volume that they share")]
    CompanionMoves(&'a str),
    #[error("waiting for {0}, which shares a volume and waits for its data after a restore")]
    CompanionInDoubt(&'a str),
    #[error(
        "its data can't move: {0} shares a volume and has {VOLUMES}=keep; to move both, change that to move"
    )]
    CompanionKeeps(&'a str),
    #[error(
        "its data can't move: {0} shares a volume and would not be restarted; scale its service to 0, or change its restart condition"
    )]
    CompanionRunsOnce(&'a str),
    #[error(
        "its data can't move: more than {COMPANIONS_MAX} other slots share its volumes; let it run on {0}"
    )]
    TooManyCompanions(&'a str),
    #[error("waiting {} s after {count} failed moves; it starts at once if it may run on {hostname}", .delay.as_secs())]
    BackingOff { count: u32, delay: Duration, hostname: &'a str },
}

impl<'a> Slot<'a, '_> {
    /// Whether the slot should take its data from its node: that is drained or excluded by constraints, and can send.
    pub(super) fn should_leave(&self) -> bool {
        let Some(node) = self.home() else { return false };
        self.data.tie() == Tie::Move
            && (is_drained(node) || !self.suits(node))
            && !node.is_down()
            && node.is_ours()
    }

    pub(super) fn obstacle(&self) -> Option<Obstacle<'a>> {
        let hostname = &self.data.hostname;
        if self.companions.len() > COMPANIONS_MAX {
            return Some(Obstacle::TooManyCompanions(hostname));
        }
        self.companions.iter().find_map(|other| self.obstacle_of(other)).or_else(|| {
            self.retry_at()?;
            let count = self.data.failed_handovers;
            Some(Obstacle::BackingOff { count, delay: self.retry_delay()?, hostname })
        })
    }

    /// The companion whose handover takes this slot's volumes away.
    pub(super) fn carrier(&self) -> Option<&'a SlotData> {
        let mut companions = self.companions.iter().copied();
        let mut group = companions.clone().chain([self.data]);
        let carrier = group.find_map(|member| self.ledger.carrier(&member.slot));
        let carrier = carrier.filter(|carrier| carrier.slot != self.data.slot);
        carrier.or_else(|| {
            companions.find(|other| matches!(SlotState::of(other), SlotState::HandingOver(_)))
        })
    }

    /// The slots on a task's node whose records name one of the volumes that the task would bring there.
    pub(super) fn namesakes(&self, task: &Task) -> Vec<&'a SlotData> {
        let mounted = names::mounted(task);
        let group = self.companions.iter().chain([&self.data]);
        let names: BTreeSet<_> =
            group.flat_map(|member| &member.volume_names).chain(&mounted).collect();
        let owners = names.into_iter().flat_map(|name| self.ledger.owners(&task.node_id, name));
        owners.take(COMPANIONS_MAX).collect()
    }

    /// When the next move may begin, if that is later.
    pub(super) fn retry_at(&self) -> Option<SystemTime> {
        let failed_at = to_system_time(self.data.failed_at.as_ref()?);
        let at = failed_at + self.retry_delay()?;
        // A failure in the future comes from a clock that was ahead, and must not prolong the delay.
        (failed_at..at).contains(&self.scene.moment.now).then_some(at)
    }

    /// Whether a task has got another node in order to copy the slot's present data, and may go on with that.
    pub(super) fn may_copy(&self, task: &Task) -> bool {
        let Some(order) = task.local_volumes.as_deref() else { return false };
        let is_same_source = order.data.as_ref().is_some_and(|known| {
            has_data(known)
                && known.node_id == self.data.node_id
                && known.restore_count == self.data.restore_count
        });
        // After a cancelled handover the volumes may have changed, and its receiver's late report would not show that.
        is_placed(task)
            && !self.is_at_home(task)
            && matches!(order.step(), Step::PlaceAnywhere | Step::Copy)
            && is_same_source
            && self.data.tie() == Tie::Move
            && self.obstacle().is_none()
    }

    /// Whether a task is on its way to another node. One that finds no node must not hold up the slot's companions,
    /// since it may need to run beside one of them.
    pub(super) fn has_leaving_task(&self) -> bool {
        self.starting().filter(|task| self.is_tied(task)).any(|task| {
            if is_placed(task) {
                return self.may_copy(task);
            }
            !is_stuck(task) && self.should_leave() && self.obstacle().is_none()
        })
    }

    fn obstacle_of(&self, other: &'a SlotData) -> Option<Obstacle<'a>> {
        if self.scene.is_unconfirmed(other) {
            Some(Obstacle::CompanionInDoubt(&other.slot))
        } else if SlotState::of(other).is_transient() {
            Some(Obstacle::CompanionMoves(&other.slot))
        } else if self.scene.service(&other.slot).and_then(policy) == Some(VolumePolicy::Keep) {
            Some(Obstacle::CompanionKeeps(&other.slot))
        } else if self.has_unrestartable_task(other) {
            Some(Obstacle::CompanionRunsOnce(&other.slot))
        } else {
            None
        }
    }

    /// Whether a move would stop a task of this companion that nothing starts again.
    fn has_unrestartable_task(&self, other: &SlotData) -> bool {
        self.scene
            .tasks(&other.slot)
            .into_iter()
            .any(|task| self.is_at_home(task) && runs_once(task))
    }

    fn retry_delay(&self) -> Option<Duration> {
        Some(RETRY.doubled(self.data.failed_handovers.checked_sub(2)?))
    }
}

fn runs_once(task: &Task) -> bool {
    let restart = task.restart_policy();
    is_active(task) && restart.is_some_and(|policy| policy.condition() == RestartCondition::None)
}

/// Whether a task may get any node, and the scheduler has found none.
pub(super) fn is_stuck(task: &Task) -> bool {
    task.local_volumes.as_ref().is_some_and(|order| order.step() == Step::PlaceAnywhere)
        && !task.error().is_empty()
}
