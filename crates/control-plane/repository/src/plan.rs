//! Compares the jobs, the runs and the catalog with what they should be.

mod runs;

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use swarm_proto::repository::run::Kind;
use swarm_proto::repository::{Record, Run};
use swarm_proto::timestamp::{to_system_time, unix_ms};
use swarm_proto::v1::{Secret, Service, ServiceSpec, TaskState};
use swarm_store::{Object as _, Tables, Write};
use swarm_task_rules::labels::backup::STATE_SLOT;
use swarm_task_rules::labels::repository::{JOB, is_job};

use crate::catalog::{self, Catalogs};
use crate::jobs::{self, Jobs};
use crate::report::Report;
use crate::upkeep::{is_active, needs_job};
use crate::{coverage, progress, record};
pub(crate) use runs::fail;

/// These many jobs fit well into one transaction. The others come with the next plan.
const JOBS_MAX: usize = 20;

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
    planner.refresh_data(&present);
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

impl Planner<'_> {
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
                let slot = data.map_or(STATE_SLOT, |it| &it.slot);
                report.backups.retain(|it| catalog::manifest(it).slot == slot);
                self.catalogs().add(tables, report.backups, now_ms);
            }
        }
        self.record.noted_task_ids.sort();
    }

    fn keep_jobs(&mut self, present: &[&Service]) {
        let mut wanted = self.scheduled_jobs();
        let mut kept = BTreeSet::new();
        for run in self.record.runs.iter().filter(|run| needs_job(run, self.now_ms)) {
            let settings = run.settings.as_ref().or(self.record.settings.as_ref());
            let id = if run.kind() == Kind::Open { "" } else { &self.record.repository_id };
            let jobs =
                settings.map(|settings| Jobs { tables: self.tables, settings, repository_id: id });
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
                Some((mut wanted, _)) => {
                    // A user may keep a job on the nodes that can reach the repository.
                    wanted.task.get_or_insert_default().placement = job.placement().cloned();
                    self.plan.jobs.push(wanted);
                }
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
            job.name().starts_with(jobs::STATE_JOB)
                && (ran_ms + 1..=self.now_ms).contains(&created_ms)
        };
        let is_asked_for = |run: &Run| run.job_name == jobs::STATE_JOB && is_active(run);
        if present.iter().any(is_newer)
            && !progress::is_busy(self.tables, state)
            && !self.record.runs.iter().any(is_asked_for)
        {
            self.plan.starts.push(jobs::STATE_JOB.to_owned());
        }
    }

    /// Backs a service up again once it runs on other data.
    fn refresh_data(&mut self, present: &[&Service]) {
        let tables = self.tables;
        for job in present.iter().filter(|job| job.name().starts_with(jobs::STATE_JOB)) {
            let is_asked_for = |run: &Run| run.job_name == job.name() && is_active(run);
            if !record::holds(tables, &self.record)
                && coverage::has_missed_a_switch(tables, job, self.now_ms)
                && !progress::is_busy(tables, job)
                && !self.record.runs.iter().any(is_asked_for)
            {
                self.plan.starts.push(job.name().to_owned());
            }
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
    fn remove_secrets(&mut self, present: &[&Service]) {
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
