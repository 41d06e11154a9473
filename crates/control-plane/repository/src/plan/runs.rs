//! Advances each run by what its job's tasks show, and takes in their reports.

use swarm_proto::repository::run::{Kind, State};
use swarm_proto::repository::{Record, Run, Upkeep};
use swarm_proto::v1::{Service, Task};

use super::{Planner, is_own};
use crate::catalog::{self, Catalogs};
use crate::progress::{self, Progress};
use crate::report::Report;
use crate::upkeep::{self, is_active};
use crate::{jobs, password, record, retention};

const BEHIND_ANOTHER: &str = "waiting for the backup that is running";

impl Planner<'_> {
    pub(super) fn advance_runs(&mut self) {
        let (tables, now_ms) = (self.tables, self.now_ms);
        let runs = self.record.runs.iter();
        let runs = runs.filter(|run| !upkeep::is_spent(tables, &self.record, run, now_ms));
        self.record.runs = runs.cloned().collect();
        for index in 0..self.record.runs.len() {
            let mut run = self.record.runs[index].clone();
            if is_active(&run) {
                self.advance(&mut run);
                self.record.runs[index] = run;
            }
        }
        if let Some(kind) = upkeep::due(tables, &self.record, now_ms) {
            self.begin(kind, Vec::new());
        }
    }

    fn begin(&mut self, kind: Kind, backup_ids: Vec<String>) {
        let run = upkeep::new_run(self.tables, &self.record, kind, self.now_ms);
        self.record.runs.push(Run { is_automatic: true, backup_ids, ..run });
    }

    fn advance(&mut self, run: &mut Run) {
        let tables = self.tables;
        let settings = run.settings.as_ref().or(self.record.settings.as_ref());
        let url = settings.map_or_default(|it| it.url.clone());
        let progress = match tables.by_name::<Service>(&run.job_name).filter(|it| is_own(it)) {
            None if run.task_id.is_empty() => progress::waiting(run, "", Vec::new(), self.now_ms),
            None => return self.fail(run, "its job was removed".to_owned()),
            Some(job) if run.kind() == Kind::BackUp && run.job_iteration == 0 => {
                return self.start_backup(job, run);
            }
            Some(job) => progress::of(tables, job, run, &url, self.now_ms),
        };
        match progress {
            Progress::Waiting(why) => (run.message, run.state) = (why, State::Waiting.into()),
            Progress::Running(task) => {
                run.task_id.clone_from(&task.id);
                (run.message, run.state) = (String::new(), State::Running.into());
            }
            Progress::Failed { cause, culprit, done } => {
                run.task_id = culprit.map_or_default(|task| task.id.clone());
                if run.kind() == Kind::BackUp {
                    let reports = done.into_iter().filter_map(Report::of);
                    reports.for_each(|report| self.take_backups(run, &report));
                }
                self.fail(run, cause);
            }
            Progress::Succeeded(tasks) => self.finish(run, &tasks),
        }
    }

    /// A backup that is running has older data than the user wants saved, and may have hours of work behind it.
    fn start_backup(&mut self, job: &Service, run: &mut Run) {
        if progress::is_busy(self.tables, job) {
            run.message = BEHIND_ANOTHER.to_owned();
            return;
        }
        let iteration = job.job_status.as_ref().and_then(|it| it.job_iteration);
        run.job_iteration = iteration.unwrap_or_default().index + 1;
        (run.message, run.begun_ms) = (String::new(), self.now_ms);
        if !self.plan.starts.contains(&run.job_name) {
            self.plan.starts.push(run.job_name.clone());
        }
    }

    fn fail(&mut self, run: &mut Run, cause: String) {
        fail(&mut self.record, run, cause, self.now_ms);
    }

    fn finish(&mut self, run: &mut Run, tasks: &[&Task]) {
        let now_ms = self.now_ms;
        run.task_id = tasks.first().map_or_default(|task| task.id.clone());
        let reports = tasks.iter().map(|task| Report::of(task)).collect::<Option<Vec<_>>>();
        let Some(reports) = reports else {
            return self.fail(run, "its node has sent no report".to_owned());
        };
        (run.message, run.state, run.ended_ms) = (String::new(), State::Succeeded.into(), now_ms);
        for report in reports {
            match run.kind() {
                Kind::Restore => {}
                Kind::BackUp => self.take_backups(run, &report),
                Kind::Open => {
                    self.adopt(run, &report);
                    self.take_listing(run, report);
                }
                Kind::Check => self.take_check(run, report),
                Kind::Forget | Kind::List | Kind::Tidy => self.take_listing(run, report),
            }
        }
    }

    fn take_backups(&mut self, run: &mut Run, report: &Report) {
        let tables = self.tables;
        for backup in &report.backups {
            let noted = self.catalogs().find(&backup.id).unwrap_or(backup);
            run.backups.push(catalog::shown(tables, noted));
        }
    }

    /// Puts the settings with which a run has opened a repository into force.
    fn adopt(&mut self, run: &mut Run, report: &Report) {
        run.has_created = report.has_created;
        if self.record.settings.is_none() {
            self.record.live_restore_count = record::restore_count(self.tables);
        }
        if self.record.repository_id != report.repository_id {
            self.record.repository_id.clone_from(&report.repository_id);
            self.record.upkeep = Some(Upkeep { set_ms: self.now_ms, ..Upkeep::default() });
            self.catalogs = Some(Catalogs::default());
        }
        // The new password could not decrypt the last backup of the state.
        let old_password = password::in_settings(self.tables, self.record.settings.as_ref());
        let new_password = password::in_settings(self.tables, run.settings.as_ref());
        if old_password.is_some() && old_password != new_password {
            self.plan.starts.push(jobs::STATE_JOB.to_owned());
        }
        self.record.settings.clone_from(&run.settings);
    }

    fn take_check(&mut self, run: &mut Run, report: Report) {
        let upkeep = self.record.upkeep.get_or_insert_default();
        upkeep.checked_ms = self.now_ms;
        upkeep.error.clear();
        match report.damage {
            Some(damage) => {
                run.message = format!("the repository is damaged: {damage}");
                run.set_state(State::Failed);
                upkeep.damage = damage;
            }
            // Only a check of all data shows that damage is repaired.
            None if run.is_automatic => upkeep.check_count += 1,
            None => upkeep.damage.clear(),
        }
    }

    fn take_listing(&mut self, run: &Run, report: Report) {
        let (tables, now_ms) = (self.tables, self.now_ms);
        let catalogs = self.catalogs();
        if report.is_complete {
            catalogs.keep_only(&report.backups, run.begun_ms);
        }
        catalogs.0.values_mut().for_each(|it| it.retain(|it| !run.backup_ids.contains(&it.id)));
        catalogs.add(tables, report.backups, now_ms);
        self.record.listed_restore_count = run.restore_count;
        let upkeep = self.record.upkeep.get_or_insert_default();
        upkeep.error.clear();
        if run.kind() == Kind::Forget {
            return;
        }
        upkeep.tidied_ms = now_ms;
        // The older backups may be the only sound ones.
        let is_damaged = !upkeep.damage.is_empty();
        let retention = self.record.settings.as_ref().and_then(|it| it.retention);
        let is_tidying = |it: &Run| it.kind() == Kind::Tidy && is_active(it);
        if let Some(retention) = retention
            && !is_damaged
            && !record::holds(tables, &self.record)
            && !self.record.runs.iter().any(is_tidying)
        {
            let expired = retention::expired(tables, self.catalogs(), retention, now_ms);
            if !expired.is_empty() {
                self.begin(Kind::Tidy, expired);
            }
        }
    }
}

/// Ends a run with an error.
pub(crate) fn fail(record: &mut Record, run: &mut Run, cause: String, now_ms: i64) {
    if run.is_automatic {
        let upkeep = record.upkeep.get_or_insert_default();
        upkeep.failed_ms = now_ms;
        upkeep.error = format!("{}: {cause}", run.job_name);
    }
    (run.message, run.state, run.ended_ms) = (cause, State::Failed.into(), now_ms);
}
