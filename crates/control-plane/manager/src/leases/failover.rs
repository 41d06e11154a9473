//! The leader's duty to switch the slots of lost nodes to their standbys, once their leases have ended.

use std::collections::HashSet;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use swarm_proto::copies::Errand;
use swarm_proto::copies::errand::Kind;
use swarm_proto::standby::SlotStandby;
use swarm_slot_copies::leader::copies::NodeErrand;
use swarm_slot_copies::leader::standby;
use swarm_slot_copies::lease::leader::{Revocation, Step, mark, next_step};
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};
use tonic::Status;
use tracing::{info, warn};

use super::LeaseService;

/// How often the leader looks for slots that should fail over.
const SEARCH_INTERVAL: Duration = Duration::from_secs(1);
/// How often it looks whether the leases of such a slot have ended.
const WAIT_INTERVAL: Duration = Duration::from_millis(200);
/// The pause after a step that has failed.
const RETRY: Duration = Duration::from_secs(2);
/// A node has 5 s to accept an errand, and a revocation needs one flush.
const REVOKE_MAX: Duration = Duration::from_secs(10);

impl LeaseService {
    /// Runs for a term of the leader, before which the swarm has had none for the time `gap`.
    pub(crate) async fn fail_over_lost(&self, gap: Duration) {
        // The wait for the grants of earlier leaders begins now.
        self.leases.with_grants(|_, _| {});
        let known: Vec<_> = standby::all(&self.store.view()).map(|record| record.slot).collect();
        while self.change(&known, |slot, now| slot.after_gap(gap, now)).await.is_err() {
            sleep(RETRY).await;
        }
        let mut slots = HashSet::new();
        let mut attempts = FuturesUnordered::new();
        let mut ticks = interval(SEARCH_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                Some(slot) = attempts.next() => drop(slots.take::<String>(&slot)),
                _ = ticks.tick() => {
                    let tables = self.store.view();
                    for SlotStandby { slot, .. } in standby::all(&tables).filter(|it| it.is_fenced) {
                        if standby::failover_verdict(&tables, &slot).is_ok() && slots.insert(slot.clone()) {
                            attempts.push(self.attempt(slot));
                        }
                    }
                }
            }
        }
    }

    /// Returns the slot when it has failed over, or no longer should.
    async fn attempt(&self, slot: String) -> String {
        let mut revocation = None;
        while let Some(record) = self.lost(&slot) {
            if let Err(status) = self.step(&record, &mut revocation).await {
                warn!(slot, error = status.message(), "a step of a failover has failed");
                sleep(RETRY).await;
            }
            sleep(WAIT_INTERVAL).await;
        }
        slot
    }

    /// The record of a slot that should fail over.
    fn lost(&self, slot: &str) -> Option<SlotStandby> {
        let tables = self.store.view();
        standby::failover_verdict(&tables, slot).ok().and_then(|()| standby::of(&tables, slot))
    }

    async fn step(
        &self,
        record: &SlotStandby,
        revocation: &mut Option<Revocation>,
    ) -> Result<(), Status> {
        let SlotStandby { slot, term, .. } = record;
        match self.leases.with_grants(|grants, now| next_step(record, grants, *revocation, now)) {
            Step::Wait => {}
            Step::Mark => {
                self.change(std::slice::from_ref(slot), |it, _| mark(it.standby?, *term)).await?;
                info!(slot, "the slot's node is lost; waiting for its lease to end");
            }
            Step::Revoke => *revocation = Some(self.revoke(record).await?),
            Step::Switch => self.copies.fail_over(slot, *term).await?,
        }
        Ok(())
    }

    async fn revoke(&self, record: &SlotStandby) -> Result<Revocation, Status> {
        let fence = standby::fence(&self.store.view(), record);
        let errand = Errand { kind: Kind::Revoke.into(), fence: Some(fence), ..Errand::default() };
        let errand = NodeErrand { node_id: record.node_id.clone(), errand };
        let report = timeout(REVOKE_MAX, self.tunnels.run_errand_for_report(errand)).await;
        let report =
            report.map_err(|_| Status::deadline_exceeded("the witness does not answer"))??;
        let left = Duration::from_millis(report.lease_left_ms);
        Ok(Revocation { term: record.term, end: self.leases.start.elapsed().saturating_add(left) })
    }
}
