//! Compares the jobs, the runs and the catalog with what they should be.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use swarm_proto::repository::run::{Kind, State};
use swarm_proto::repository::{Record, Run, Upkeep};
use swarm_proto::timestamp::{to_system_time, unix_ms};
use swarm_proto::v1::{Secret, Service, ServiceSpec, Task, TaskState};
use swarm_store::{Object as _, Tables, Write};
use swarm_task_rules::labels::repository::{JOB, is_job};

use crate::catalog::{self, Catalogs};
use crate::jobs::{self, Jobs};
use crate::progress::{self, Progress};
use crate::report::Report;
use crate::upkeep::{self, is_active};
use crate::{coverage, record, retention};

/// How long a run may be without a node. Its client is waiting, and should learn the reason.
const WAIT_MAX_MS: i64 = 60_000;
/// These many jobs fit well into one transaction. The others come with the next plan.
const JOBS_MAX: usize = 20;
const BEHIND_ANOTHER: &str = "waiting for the backup that is running";

/// What the leader must do now.
#[derive(Debug, Default)]
pub struct Plan {
    /// To be applied first.
    pub writes: Vec<Write>,
    /// The jobs to create or update. A new one runs at once, even if it has a schedule.
    pub jobs: Vec<ServiceSpec>,
    /// The names of the jobs that begin their next run.
    pub starts: Vec<String>,
}

impl Plan {
    /// Whether there is nothing to do.
    pub fn is_empty(&self) -> bool {
        self.writes.is_empty() && self.jobs.is_empty() && self.starts.is_empty()
    }
}

/// The next step. Once it is applied, there may be another.
pub fn plan(tables: &Tables, now: SystemTime) -> Plan {
    let mut planner = Planner {
        tables,
        now_ms: unix_ms(now),
        record: record::read(tables),
        catalogs: None,
        plan: Plan::default(),
    };
    let present: Vec<_> =
        tables.iter::<Service>().map(|it| &**it).filter(|it| is_own(it)).collect();
    planner.note_backups(&present);
    planner.advance_runs();
    planner.keep_jobs(&present);
    planner.refresh_state(&present);
    planner.remove_secrets(&present);
    let Planner { record, catalogs, mut plan, .. } = planner;
    plan.writes.extend(record::put(tables, record));
    plan.writes.extend(catalogs.into_iter().flat_map(|it| it.put(tables)));
    plan
}

/// A user's service may have a label of this name, but hardly such a name too.
pub(crate) fn is_own(service: &Service) -> bool {
    service.job_status.is_some()
        && is_job(service.annotations())
        && service.name().starts_with("swarm-")
}

struct Planner<'a> {
    tables: &'a Tables,
    now_ms: i64,
    record: Record,
    /// Read only when a report has come.
    catalogs: Option<Catalogs>,
    plan: Plan,
}

impl<'a> Planner<'a> {
    fn catalogs(&mut self) -> &mut Catalogs {
        self.catalogs.get_or_insert_with(|| Catalogs::read(self.tables))
    }

    /// Adds what the scheduled jobs have made. A task stays in the history, perhaps longer than its backup exists.
    fn note_backups(&mut self, present: &[&Service]) {
        let (tables, now_ms) = (self.tables, self.now_ms);
        let scheduled = present.iter().filter(|job| job.name().starts_with(jobs::STATE_JOB));
        let tasks = scheduled.flat_map(|job| tables.tasks_by_service(&job.id));
        let noted = BTreeSet::from_iter(std::mem::take(&mut self.record.noted_task_ids));
        for task in tasks.filter(|task| task.state() == TaskState::Complete) {
            self.record.noted_task_ids.push(task.id.clone());
            if !noted.contains(&task.id)
                && jobs::repository_id(task.spec.as_deref()) == Some(&self.record.repository_id)
                && let Some(mut report) = Report::of(task)
            {
                // A node can't speak for the slots of others.
                let data = task.local_volumes.as_ref().and_then(|order| order.data.as_ref());
                let slot = data.map_or(swarm_task_rules::labels::backup::STATE_SLOT, |it| &it.slot);
                report.backups.retain(|it| catalog::manifest(it).slot == slot);
                self.catalogs().add(tables, report.backups, now_ms);
            }
        }
        self.record.noted_task_ids.sort();
    }

    fn advance_runs(&mut self) {
        let (tables, now_ms) = (self.tables, self.now_ms);
        let mut runs = std::mem::take(&mut self.record.runs);
        runs.retain(|run| !upkeep::is_spent(tables, &self.record, run, now_ms));
        self.record.runs = runs;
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
        let url = settings.map(|it| it.url.clone()).unwrap_or_default();
        let progress = match tables.by_name::<Service>(&run.job_name).filter(|it| is_own(it)) {
            None if run.task_id.is_empty() => Progress::Waiting(String::new()),
            None => return self.fail(run, "its job was removed".to_owned()),
            Some(job) if run.kind() == Kind::BackUp && run.job_iteration == 0 => {
                return self.start_backup(job, run);
            }
            Some(job) => progress::of(tables, job, run, &url),
        };
        match progress {
            Progress::Waiting(why) if self.now_ms - run.begun_ms > WAIT_MAX_MS => {
                self.fail(run, if why.is_empty() { "its job has not started".into() } else { why });
            }
            Progress::Waiting(why) => (run.message, run.state) = (why, State::Waiting.into()),
            Progress::Running(task) => {
                run.task_id.clone_from(&task.id);
                (run.message, run.state) = (String::new(), State::Running.into());
            }
            Progress::Failed(task, cause) => {
                run.task_id.clone_from(&task.id);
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
        let (tables, now_ms) = (self.tables, self.now_ms);
        run.task_id = tasks.first().map(|task| task.id.clone()).unwrap_or_default();
        let reports = tasks.iter().map(|task| Report::of(task)).collect::<Option<Vec<_>>>();
        let Some(reports) = reports else {
            return self.fail(run, "its node has sent no report".to_owned());
        };
        (run.message, run.state, run.ended_ms) = (String::new(), State::Succeeded.into(), now_ms);
        for report in reports {
            match run.kind() {
                Kind::Restore => {}
                Kind::BackUp => {
                    for backup in &report.backups {
                        let noted = self.catalogs().find(&backup.id).unwrap_or(backup);
                        run.backups.push(catalog::shown(tables, noted));
                    }
                }
                Kind::Open => {
                    self.adopt(run, &report);
                    self.take_listing(run, report);
                }
                Kind::Check => self.take_check(run, report),
                Kind::Forget | Kind::List | Kind::Tidy => self.take_listing(run, report),
            }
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
        let retention = self.record.settings.as_ref().and_then(|it| it.retention);
        let is_tidying = |it: &Run| it.kind() == Kind::Tidy && is_active(it);
        if let Some(retention) = retention
            && !record::holds(tables, &self.record)
            && !self.record.runs.iter().any(is_tidying)
        {
            let expired = retention::expired(tables, self.catalogs(), retention, now_ms);
            if !expired.is_empty() {
                self.begin(Kind::Tidy, expired);
            }
        }
    }

    fn keep_jobs(&mut self, present: &[&Service]) {
        let mut wanted = self.scheduled_jobs();
        let mut kept = BTreeSet::new();
        for run in &self.record.runs {
            let settings = run.settings.as_ref().or(self.record.settings.as_ref());
            let id = if run.kind() == Kind::Open { "" } else { &self.record.repository_id };
            let jobs = settings.map(|settings| Jobs { tables: self.tables, settings, repository_id: id });
            let Some(spec) = jobs.and_then(|it| it.of_run(run, &self.record)) else { continue };
            kept.insert(run.job_name.clone());
            if is_active(run) && self.tables.by_name::<Service>(&run.job_name).is_none() {
                self.plan.jobs.push(spec);
            }
        }
        for job in present.iter().filter(|job| !kept.contains(job.name())) {
            let is_of_repository =
                jobs::repository_id(job.task_spec()) == Some(&self.record.repository_id);
            match wanted.remove(job.name()).zip(job.spec.as_ref()).filter(|_| is_of_repository) {
                Some((wanted, present)) if jobs::is_current(present, &wanted) => {}
                Some((wanted, _)) => self.plan.jobs.push(wanted),
                // The job for another repository comes with the next plan, and so runs at once.
                None => self.plan.writes.push(Write::DeleteService(job.id.clone())),
            }
        }
        let is_free = |name: &String| self.tables.by_name::<Service>(name).is_none();
        self.plan.jobs.extend(wanted.into_iter().filter(|it| is_free(&it.0)).map(|it| it.1));
        self.plan.jobs.truncate(JOBS_MAX);
    }

    /// Backs the state up again after a service's first backup, which is of little use without the service.
    fn refresh_state(&mut self, present: &[&Service]) {
        let Some(state) = present.iter().find(|job| job.name() == jobs::STATE_JOB) else { return };
        let ms = |at: Option<&_>| at.map_or(0, |at| unix_ms(to_system_time(at)));
        let ran_ms = ms(state.job_status.as_ref().and_then(|it| it.last_execution.as_ref()));
        let is_newer = |job: &&Service| {
            let created_ms = ms(job.meta.as_ref().and_then(|it| it.created_at.as_ref()));
            job.name().starts_with(jobs::STATE_JOB) && (ran_ms + 1..=self.now_ms).contains(&created_ms)
        };
        let is_asked_for = |run: &Run| run.job_name == jobs::STATE_JOB && is_active(run);
        if present.iter().any(is_newer)
            && !progress::is_busy(self.tables, state)
            && !self.record.runs.iter().any(is_asked_for)
        {
            self.plan.starts.push(jobs::STATE_JOB.to_owned());
        }
    }

    /// By name.
    fn scheduled_jobs(&self) -> BTreeMap<String, ServiceSpec> {
        let (tables, record) = (self.tables, &self.record);
        let Some(settings) = record.settings.as_ref().filter(|_| !record::holds(tables, record))
        else {
            return BTreeMap::new();
        };
        let jobs = Jobs { tables, settings, repository_id: &record.repository_id };
        let mut wanted = BTreeMap::from([(jobs::STATE_JOB.to_owned(), jobs.of_state())]);
        for covered in coverage::covered(tables) {
            let name = jobs::name_for(covered.service.name());
            if !covered.is_changing
                || tables.by_name::<Service>(&name).is_some()
                || record.runs.iter().any(|run| run.job_name == name)
            {
                wanted.insert(name, jobs.of_service(&covered));
            }
        }
        wanted
    }

    /// Removes the credentials of earlier settings, and of those that have failed.
    fn remove_secrets(&mut self, present: &[&'a Service]) {
        let settings = self.record.runs.iter().filter_map(|run| run.settings.as_ref());
        let named = settings.chain(&self.record.settings).flat_map(|it| it.secret_ids.values());
        let containers = present.iter().filter_map(|job| jobs::container(job.task_spec()));
        let mounted = containers.flat_map(|it| &it.secrets).map(|it| &it.secret_id);
        let used: BTreeSet<_> = named.chain(mounted).collect();
        let is_spent = |secret: &Secret| {
            let annotations = secret.spec.as_ref().and_then(|it| it.annotations.as_ref());
            secret.name().starts_with(crate::requests::SECRET_PREFIX)
                && annotations.is_some_and(|it| it.labels.contains_key(JOB))
                && !used.contains(&secret.id)
        };
        let spent = self.tables.iter::<Secret>().filter(|it| is_spent(it));
        self.plan.writes.extend(spent.map(|it| Write::DeleteSecret(it.id.clone())));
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
