//! Checks what clients ask for, and turns it into changes of the record. The next plan does the rest.

use std::time::SystemTime;

use swarm_proto::repository::run::Kind;
use swarm_proto::repository::{Record, Retention, Run, SetRequest, Settings, StartRequest};
use swarm_proto::timestamp::unix_ms;
use swarm_proto::v1::{Annotations, Node, Secret, SecretSpec, Service, ServiceSpec};
use swarm_slot_copies::leader::target_of;
use swarm_store::{Object as _, Tables, Write};
use swarm_task_rules::labels::backup::{STATE_SLOT, Target};
use swarm_task_rules::labels::repository::JOB;
use swarm_task_rules::level::{self, LevelError, ManagerFeature};

use crate::access::{self, AccessError};
use crate::catalog::Catalogs;
use crate::jobs::{self, Jobs};
use crate::password::{NODE_FILE, NodePassword};
use crate::upkeep::{is_active, new_run};
use crate::{coverage, plan, record};

/// The official image.
pub const DEFAULT_IMAGE: &str = "restic/restic:0.18.1";
/// What stays of each slot's backups unless a user says otherwise.
pub const DEFAULT_RETENTION: Retention = Retention { last: 3, daily: 7, weekly: 4, monthly: 6 };
const DEFAULT_SCHEDULE: &str = "0 3 * * *";
const DEFAULT_TIMEZONE: &str = "UTC";
pub(crate) const SECRET_PREFIX: &str = "swarm-repository-";
/// Bounds the record. A backup of everything has a run for each service.
const RUNS_MAX: usize = 2000;

/// Why a request is refused.
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    /// The address or the credentials are invalid.
    #[error(transparent)]
    Access(#[from] AccessError),
    /// There are no settings.
    #[error("the swarm has no repository; \"swarm volume repository set\" gives it one")]
    NoRepository,
    /// The request would write to the repository.
    #[error(
        "this swarm was restored, and writes nothing to the repository; if it is the live one, run \"swarm volume repository resume\""
    )]
    Held,
    /// Backups would end unnoticed after an election.
    #[error(transparent)]
    Level(#[from] LevelError),
    /// A change of the settings would take the repository away from under a run.
    #[error(
        "the job {0} is working on the repository; wait for its end, or end it with \"docker service rm {0}\""
    )]
    Busy(String),
    /// The record is full.
    #[error("too many commands are working on the repository; try again in five minutes")]
    TooManyRuns,
    /// No service has the name.
    #[error("service {0} not found")]
    NoService(String),
    /// The service has no job.
    #[error(
        "{0} is not backed up; for that it needs the labels swarm.backup=on and swarm.volumes=keep or swarm.volumes=move"
    )]
    NotCovered(String),
    /// The job can't be created.
    #[error("the backups need the name {0}, which another service has")]
    NameTaken(String),
    /// The slot can't take a restored copy.
    #[error(
        "can't restore into {0}: expected a slot such as db.1, of a service with the label swarm.volumes"
    )]
    NoSlot(String),
    /// The catalog lacks the ID.
    #[error("backup {0} not found")]
    NoBackup(String),
    /// The record lacks the ID.
    #[error("run {0} not found")]
    NoRun(String),
    /// The leader starts these by itself, or for other requests.
    #[error("expected the kind back_up, restore, forget, check or list")]
    Kind,
}

/// What `set` changes.
#[derive(Debug)]
pub struct Opening {
    /// The credentials.
    pub secrets: Vec<Secret>,
    /// A job with the new settings, which is not to be created, but must be valid.
    pub sample: ServiceSpec,
    /// They store the run.
    pub writes: Vec<Write>,
    /// It opens the repository.
    pub run: Run,
}

/// Begins to open a repository.
///
/// # Errors
/// The settings are invalid, or can't be changed now.
pub fn set(
    tables: &Tables,
    request: SetRequest,
    node_password: NodePassword,
    now: SystemTime,
    mut new_id: impl FnMut() -> String,
) -> Result<Opening, Refusal> {
    let mut settings = with_defaults(request.settings.unwrap_or_default());
    let mut files = access::files(&settings.url, &request.credentials.unwrap_or_default())?;
    files.insert(NODE_FILE, node_password.0);
    check_level(tables, "set the repository")?;
    let mut record = record::read(tables);
    // The leader repeats its own runs, which may hang on the very credentials that the user is replacing.
    record
        .runs
        .retain(|run| !run.is_automatic && run.restore_count == record::restore_count(tables));
    if let Some(run) = record.runs.iter().find(|run| is_active(run) && run.kind() != Kind::BackUp) {
        return Err(Refusal::Busy(run.job_name.clone()));
    }
    let mut secrets = Vec::new();
    for (file, text) in files {
        let id = new_id();
        let name = format!("{SECRET_PREFIX}{file}-{}", &id[..id.len().min(8)]);
        let labels = [(JOB.to_owned(), file.to_owned())].into();
        let annotations = Some(Annotations { name, labels, ..Annotations::default() });
        let spec = SecretSpec { annotations, data: text.into(), ..SecretSpec::default() };
        settings.secret_ids.insert(file.to_owned(), id.clone());
        secrets.push(Secret { id, spec: Some(spec), ..Secret::default() });
    }
    let sample = Jobs { tables, settings: &settings, repository_id: "" }.of_state();
    let run =
        Run { settings: Some(settings), ..new_run(tables, &record, Kind::Open, unix_ms(now)) };
    record.runs.push(run.clone());
    Ok(Opening { secrets, sample, writes: record::put(tables, record), run })
}

fn with_defaults(settings: Settings) -> Settings {
    let or = |text: String, default: &str| if text.is_empty() { default.into() } else { text };
    Settings {
        url: settings.url,
        image: or(settings.image, DEFAULT_IMAGE),
        schedule: or(settings.schedule, DEFAULT_SCHEDULE),
        timezone: or(settings.timezone, DEFAULT_TIMEZONE),
        retention: settings.retention.or(Some(DEFAULT_RETENTION)),
        ..Settings::default()
    }
}

pub(crate) fn check_level(tables: &Tables, action: &'static str) -> Result<(), LevelError> {
    let nodes = tables.iter::<Node>().map(|node| &**node);
    level::check_feature(nodes, ManagerFeature::Backups, action)
}

/// Forgets the repository.
///
/// # Errors
/// There is none.
pub fn remove(tables: &Tables) -> Result<Vec<Write>, Refusal> {
    configured(tables)?;
    let mut writes = record::put(tables, Record::default());
    writes.extend(Catalogs::default().put(tables));
    Ok(writes)
}

/// Declares the swarm the live one.
///
/// # Errors
/// It has no repository.
pub fn resume(tables: &Tables) -> Result<Vec<Write>, Refusal> {
    let live_restore_count = record::restore_count(tables);
    Ok(record::put(tables, Record { live_restore_count, ..configured(tables)? }))
}

/// Adds the runs that a client asks for.
///
/// # Errors
/// The request names something unknown, or the swarm is held.
pub fn start(
    tables: &Tables,
    request: &StartRequest,
    now: SystemTime,
) -> Result<(Vec<Write>, Vec<Run>), Refusal> {
    let mut record = configured(tables)?;
    let kind = request.kind();
    if record::holds(tables, &record) && matches!(kind, Kind::BackUp | Kind::Forget) {
        return Err(Refusal::Held);
    }
    if let Some(run) = record.runs.iter().find(|it| it.kind() == Kind::Open && is_active(it)) {
        return Err(Refusal::Busy(run.job_name.clone()));
    }
    let backup_ids = || match Catalogs::read(tables).find(&request.backup_id) {
        Some(backup) => Ok(vec![backup.id.clone()]),
        None => Err(Refusal::NoBackup(request.backup_id.clone())),
    };
    let known = record.runs.len();
    let blank = |record: &Record| new_run(tables, record, kind, unix_ms(now));
    match kind {
        Kind::BackUp => {
            for (subject, job_name) in backup_jobs(tables, &request.subject)? {
                record.runs.push(Run { subject, job_name, ..blank(&record) });
            }
        }
        Kind::Restore => {
            let subject = slot(tables, &request.subject)?;
            record.runs.push(Run { subject, backup_ids: backup_ids()?, ..blank(&record) });
        }
        Kind::Forget => record.runs.push(Run { backup_ids: backup_ids()?, ..blank(&record) }),
        Kind::Check | Kind::List => record.runs.push(blank(&record)),
        Kind::Open | Kind::Tidy => return Err(Refusal::Kind),
    }
    if record.runs.len() > RUNS_MAX {
        return Err(Refusal::TooManyRuns);
    }
    let runs = record.runs[known..].to_vec();
    Ok((record::put(tables, record), runs))
}

/// The subjects of the backups that a request asks for, with their jobs' names.
fn backup_jobs(tables: &Tables, subject: &str) -> Result<Vec<(String, String)>, Refusal> {
    let covered = coverage::covered(tables);
    let names = covered.iter().map(|it| it.service.name());
    let mut all: Vec<_> = names.map(|name| (name.to_owned(), jobs::name_for(name))).collect();
    let state = (STATE_SLOT.to_owned(), jobs::STATE_JOB.to_owned());
    match tables.by_name::<Service>(subject) {
        _ if subject.is_empty() => all.push(state),
        Some(service) => all.retain(|(name, _)| name == service.name()),
        None if subject == STATE_SLOT => all = vec![state],
        None => return Err(Refusal::NoService(subject.to_owned())),
    }
    let is_taken = |name: &str| tables.by_name::<Service>(name).is_some_and(|it| !plan::is_own(it));
    match all.iter().find(|(_, job)| is_taken(job)) {
        Some((_, job)) => Err(Refusal::NameTaken(job.clone())),
        None if all.is_empty() => Err(Refusal::NotCovered(subject.to_owned())),
        None => Ok(all),
    }
}

/// The name of a slot as its records have it: in lower case.
fn slot(tables: &Tables, text: &str) -> Result<String, Refusal> {
    let found = text.split_once('.').and_then(|(name, number)| {
        let number: u64 = number.parse().ok().filter(|it| *it > 0)?;
        let target = Target { names: vec![name.to_owned()], slot: Some(number) };
        Some(format!("{}.{number}", target_of(tables, &target).ok()?.name().to_lowercase()))
    });
    found.ok_or_else(|| Refusal::NoSlot(text.to_owned()))
}

/// How far a run is.
///
/// # Errors
/// It is unknown, or has ended long ago.
pub fn run(tables: &Tables, id: &str) -> Result<Run, Refusal> {
    let found = record::read(tables).runs.into_iter().find(|run| run.id == id);
    found.ok_or_else(|| Refusal::NoRun(id.to_owned()))
}

/// Forgets a run. A job of its own ends with it.
pub fn end_run(tables: &Tables, id: &str) -> Vec<Write> {
    let mut record = record::read(tables);
    record.runs.retain(|run| run.id != id);
    record::put(tables, record)
}

/// Fails the runs of a job that the manager has refused to create.
pub fn refuse_job(tables: &Tables, job_name: &str, cause: &str, now: SystemTime) -> Vec<Write> {
    let mut record = record::read(tables);
    let mut runs = std::mem::take(&mut record.runs);
    for run in runs.iter_mut().filter(|run| run.job_name == job_name && is_active(run)) {
        plan::fail(&mut record, run, cause.to_owned(), unix_ms(now));
    }
    record::put(tables, Record { runs, ..record })
}

fn configured(tables: &Tables) -> Result<Record, Refusal> {
    Some(record::read(tables)).filter(|it| it.settings.is_some()).ok_or(Refusal::NoRepository)
}
