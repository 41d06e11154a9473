//! The leader's duty to keep the standby copies up to date, and the switch with which a failover ends.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime};

use futures::StreamExt as _;
use futures::future::{AbortHandle, abortable, join_all};
use futures::stream::FuturesUnordered;
use swarm_base::Backoff;
use swarm_proto::id::new_id;
use swarm_proto::standby::{Fence, StandbyCopy};
use swarm_slot_copies::leader::copies::{Holdings, NodeErrand, Surveys, staging_of_standby};
use swarm_slot_copies::leader::standby::{self, Pass, Reviser, Revision};
use swarm_store::{Kind, Tables, Write};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;
use tracing::{debug, info, warn};

use super::{Copies, SURVEY_MAX, refusal};
use crate::failure::Failure;

/// How often the records are checked while any slot has a standby.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// The service runs undisturbed for at least this long between two passes.
const REST: Duration = Duration::from_secs(2);
/// The delay after a failed pass, unless the interval is shorter.
const RETRY: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_mins(5));

/// Lets one pass at a time work on a slot.
#[derive(Default)]
pub(super) struct Turns(parking_lot::Mutex<HashMap<String, Weak<Mutex<()>>>>);

/// The passes of a slot in one term, with one set of labels. Dropping it cancels them.
struct Series {
    first: Pass,
    handle: AbortHandle,
}

impl Turns {
    fn of(&self, slot: &str) -> Arc<Mutex<()>> {
        let mut turns = self.0.lock();
        turns.retain(|_, turn| turn.strong_count() > 0);
        let turn = turns.get(slot).and_then(Weak::upgrade).unwrap_or_default();
        turns.insert(slot.to_owned(), Arc::downgrade(&turn));
        turn
    }
}

impl Series {
    fn goes_on_with(&self, pass: &Pass) -> bool {
        self.first.record.term == pass.record.term && self.first.policy == pass.policy
    }
}

impl Drop for Series {
    fn drop(&mut self) {
        self.handle.abort();
    }
}

impl Copies {
    pub(crate) async fn keep_standbys(&self) {
        tokio::join!(self.keep_records(), self.run_passes());
    }

    /// Makes a pass now for each slot that has its data on this node.
    pub(crate) async fn refresh_standbys(&self, node_id: &str) {
        let tables = self.store.view();
        let records = standby::all(&tables).filter(|record| record.source_node_id == node_id);
        let refresh = |slot: String| async move {
            if let Err(status) = self.revise(&slot).await {
                debug!(slot, %status, "failed to revise the record of a standby");
            }
            self.pass(&slot).await
        };
        join_all(records.map(|record| refresh(record.slot)).collect::<Vec<_>>()).await;
    }

    /// Switches a slot to its standby, if its record is still in this term. Its leases must have ended.
    pub(crate) async fn fail_over(&self, slot: &str, term: u64) -> Result<(), Status> {
        let outcome = self.switch_to_standby(slot, term).await;
        if let Err(status) = &outcome {
            self.commit(|tables, _| Ok(standby::note_failure(tables, slot, status.message())))
                .await?;
        }
        outcome
    }

    async fn switch_to_standby(&self, slot: &str, term: u64) -> Result<(), Status> {
        let _changing = self.changing.lock().await;
        let copy = standby::of(&self.store.view(), slot).and_then(|record| record.copy);
        let surveys = self.survey_standby(slot, &copy.unwrap_or_default()).await?;
        let failover =
            Holdings::new(&self.store.view(), &surveys).failover(slot, term, SystemTime::now());
        let failover = failover.map_err(refusal)?;
        self.change(failover.staging.clone()).await?;
        self.commit(|tables, now| failover.writes(tables, now).map_err(refusal)).await?;
        warn!(slot, node.id = failover.staging.node_id, "a slot has switched to its standby");
        Ok(())
    }

    async fn keep_records(&self) {
        loop {
            self.await_standbys().await;
            let outdated: Vec<_> = {
                let tables = self.store.view();
                let reviser = Reviser::new(&tables, SystemTime::now());
                reviser
                    .slots()
                    .into_iter()
                    .filter(|slot| reviser.revision(slot) != Revision::Unchanged)
                    .collect()
            };
            for slot in outdated {
                if let Err(status) = self.revise(&slot).await {
                    debug!(slot, %status, "failed to revise the record of a standby");
                }
            }
            sleep(LOOK_INTERVAL).await;
        }
    }

    /// Returns once a slot has a standby or asks for one, so that other swarms don't look in vain.
    async fn await_standbys(&self) {
        let mut watch = self.store.watch(&[Kind::Service, Kind::Resource]);
        while Reviser::new(&self.store.view(), SystemTime::now()).slots().is_empty() {
            watch.next().await;
            // A large deployment makes many commits, and one look serves them all.
            sleep(LOOK_INTERVAL).await;
            watch = self.store.watch(&[Kind::Service, Kind::Resource]);
        }
    }

    async fn revise(&self, slot: &str) -> Result<(), Status> {
        let revision = Reviser::new(&self.store.view(), SystemTime::now()).revision(slot);
        if let Revision::Preserve(copy) = &revision
            && let Some(staging) =
                staging_of_standby(&self.survey_standby(slot, copy).await?, slot, copy)
        {
            self.change(staging).await?;
        }
        self.commit(|tables, now| {
            Ok(match Reviser::new(tables, now).revision(slot) {
                present @ Revision::Preserve(_) if present != revision => Vec::new(),
                present => present.writes(tables, slot, now),
            })
        })
        .await
    }

    async fn run_passes(&self) {
        let mut all_series: HashMap<String, Series> = HashMap::new();
        let mut running = FuturesUnordered::new();
        loop {
            if running.is_empty() {
                self.await_standbys().await;
            }
            let tables = self.store.view();
            let mut earlier = std::mem::take(&mut all_series);
            for pass in Pass::all(&tables) {
                let slot = pass.record.slot.clone();
                let series = earlier
                    .remove(&slot)
                    .filter(|it| it.goes_on_with(&pass))
                    .unwrap_or_else(|| {
                        let (passes, handle) = abortable(self.repeat(pass.clone()));
                        running.push(passes);
                        Series { first: pass, handle }
                    });
                all_series.insert(slot, series);
            }
            drop((earlier, tables));
            let work = async {
                while running.next().await.is_some() {}
                std::future::pending::<()>().await;
            };
            let _ = timeout(LOOK_INTERVAL, work).await;
        }
    }

    /// Makes a slot's passes until it is cancelled.
    async fn repeat(&self, first: Pass) {
        let interval = first.policy.interval;
        let mut retry = RETRY;
        sleep(first.delay(SystemTime::now())).await;
        loop {
            let began = Instant::now();
            let delay = if self.pass(&first.record.slot).await {
                retry.reset();
                interval.saturating_sub(began.elapsed())
            } else {
                retry.next_delay().min(interval)
            };
            sleep(delay.max(REST)).await;
        }
    }

    /// Returns whether the standby is up to date.
    async fn pass(&self, slot: &str) -> bool {
        let _turn = self.turns.of(slot).lock_owned().await;
        let Ok(pass) = Pass::new(&self.store.view(), slot) else { return false };
        let outcome = self.copy(&pass).await.map_err(|status| status.message().to_owned());
        let record = &pass.record;
        let is_routine = record.error.is_empty() && !pass.is_first();
        match &outcome {
            Err(error) if *error != record.error => {
                warn!(slot, error, "failed to update a standby")
            }
            Ok(_) if !is_routine => {
                info!(slot, node.id = record.node_id, "a standby is up to date")
            }
            _ => {}
        }
        let has_copied = outcome.is_ok();
        self.commit(|tables, _| Ok(pass.writes(tables, outcome))).await.is_ok() && has_copied
    }

    async fn copy(&self, pass: &Pass) -> Result<StandbyCopy, Status> {
        let record = &pass.record;
        let fence = record.is_fenced.then(|| Fence {
            witness_address: self.tunnels.witness_address(&record.source_node_id, &record.node_id),
            ..standby::fence(&self.store.view(), record)
        });
        let introduction = pass.witness_errand(fence.clone());
        if let Some(errand) = introduction.clone() {
            self.tunnels.run_errand(errand).await?;
        }
        let report = self
            .tunnels
            .run_errand_for_report(pass.snapshot_errand(new_id(), fence.clone()))
            .await?;
        let snapshot =
            report.snapshot.ok_or_else(|| Status::internal("the node has reported no snapshot"))?;
        if introduction.is_some() {
            self.leases.note_fenced(&record.slot);
        }
        let copy = pass.copy(&snapshot, SystemTime::now());
        let errand = pass.fetch_errand(&self.store.view(), snapshot, &copy, fence);
        self.tunnels.run_errand(errand).await?;
        Ok(copy)
    }

    /// Asks only the standby's node, since the slot's own is lost.
    async fn survey_standby(&self, slot: &str, copy: &StandbyCopy) -> Result<Surveys, Status> {
        let errand =
            swarm_proto::copies::Errand { slots: vec![slot.to_owned()], ..Default::default() };
        let survey = self.tunnels.run_errand(NodeErrand { node_id: copy.node_id.clone(), errand });
        let volumes = timeout(SURVEY_MAX, survey).await;
        let volumes = volumes
            .map_err(|_| Status::deadline_exceeded("the standby's node does not answer"))??;
        Ok([(copy.node_id.clone(), volumes)].into())
    }

    /// Commits what a decision on the latest tables yields.
    async fn commit(
        &self,
        decide: impl FnOnce(&Tables, SystemTime) -> Result<Vec<Write>, Status>,
    ) -> Result<(), Status> {
        let update = self.store.update(|transaction| {
            let writes = decide(transaction.tables(), transaction.now())?;
            writes.into_iter().try_for_each(|write| transaction.write(write)).map_err(Failure::from)
        });
        Ok(update.await?)
    }
}
