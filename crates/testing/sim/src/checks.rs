//! Invariants that must hold at every step, one per file. A violation ends the run.

mod acknowledged;
mod addresses;
mod apart;
mod converged;
mod cron;
mod deliveries;
mod leaders;
mod log;
pub(crate) mod moves;
mod overlay;
pub(crate) mod ports;
mod prepulls;
mod published;
pub(crate) mod releases;
mod roles;
mod running;
mod scaling;
mod tasks;
mod versions;
mod views;
mod withdrawn;

use std::collections::BTreeMap;
use std::time::Duration;

use swarm_proto::v1::Task;
use swarm_store::{Commit, Tables};

use crate::follower::FollowerView;
use crate::violation::{Violation, violation};

pub(crate) use acknowledged::{Acknowledged, Key, Mark, REVISION_LABEL};
pub(crate) use converged::{difference, unconverged};
pub(crate) use deliveries::deliveries;
pub(crate) use leaders::Leaders;
pub(crate) use log::CommittedLog;
pub(crate) use running::Running;
pub(crate) use views::outdated_view;

/// All checks, and the first violation.
#[derive(Debug, Default)]
pub(crate) struct Checks {
    pub(crate) leaders: Leaders,
    pub(crate) log: CommittedLog,
    pub(crate) acknowledged: Acknowledged,
    pub(crate) running: Running,
    pub(crate) published: published::Published,
    pub(crate) releases: releases::Releases,
    pub(crate) withdrawn: withdrawn::Withdrawn,
    /// What each node knows of its overlay networks.
    pub(crate) views: BTreeMap<String, FollowerView>,
    /// The newest version that any manager has committed.
    version: u64,
    /// The number of completed reads.
    pub(crate) reads: usize,
    /// The numbers of new versions of configs, and of decisions of the scaler.
    pub(crate) replacements: usize,
    pub(crate) scalings: usize,
    violation: Option<Violation>,
}

impl Checks {
    /// Records the result of a check.
    pub(crate) fn expect(&mut self, result: Result<(), Violation>) {
        if let Err(violation) = result {
            self.violation.get_or_insert(violation);
        }
    }

    /// Checks a commit that a member's store has published.
    pub(crate) fn commit(&mut self, now: Duration, manager: u64, commit: &Commit) {
        let result = tasks::check(commit)
            .and_then(|()| ports::check(commit))
            .and_then(|()| cron::check(commit))
            .and_then(|()| moves::check(commit))
            .and_then(|()| prepulls::check(commit))
            .and_then(|()| apart::check(commit))
            .and_then(|()| self.labels(now, commit))
            .and_then(|()| self.overlays(now, &commit.tables))
            .map_err(|violation| violation!("manager {manager}: {violation}"));
        self.log.certify(commit);
        self.expect(result);
    }

    /// Checks the moment at which a node is told to stop a task.
    pub(crate) fn stop(&mut self, now: Duration, task: &Task) {
        let result = self.withdrawn.check_stop(now, task, &self.views);
        self.expect(result);
    }

    /// Checks configs, scaling and releases once for each state, when the first manager commits it.
    fn labels(&mut self, now: Duration, commit: &Commit) -> Result<(), Violation> {
        if commit.tables.version() > self.version {
            self.replacements += versions::check(commit)?;
            self.scalings += scaling::check(now, commit)?;
            self.releases.check(commit)?;
        }
        Ok(())
    }

    /// Checks the overlay networks once for each state, when the first manager commits it.
    fn overlays(&mut self, now: Duration, tables: &Tables) -> Result<(), Violation> {
        if tables.version() <= self.version {
            return Ok(());
        }
        self.version = tables.version();
        self.published.see(tables);
        addresses::check(tables).and_then(|()| self.withdrawn.see(now, tables, &self.views))
    }

    /// Forgets the managers' history, since a restored cluster begins another. What concerns the workers stays.
    pub(crate) fn forget_managers(&mut self) {
        self.leaders = Leaders::default();
        self.log = CommittedLog::default();
        self.acknowledged = Acknowledged::default();
        self.withdrawn = withdrawn::Withdrawn::default();
        self.version = 0;
    }

    /// The first violation, if any.
    pub(crate) fn violation(&self) -> Option<Violation> {
        self.violation.clone().or_else(|| self.log.violation())
    }
}
