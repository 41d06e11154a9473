//! The leader's duty of getting and renewing certificates. Each step is a task of its own, so none waits for another.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::time::Duration;

use futures::FutureExt as _;
use swarm_proto::proxy::{NameRecord, Settings};
use swarm_store::{Error, Store, Tables};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep};

use crate::attempt::{self, Connection};
use crate::quota::Quota;
use crate::routes::{self, Routes};
use crate::schedule::Step;
use crate::time::{HOUR, MINUTE, SECOND, now};
use crate::{probe, records, service, settings, upkeep};

/// The least time between two rounds.
const PAUSE_MIN: Duration = Duration::from_millis(250);
/// Certificates expire, and the clock may be set at any time.
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// How many steps may be younger than `YOUTH`. An older one waits for something, and makes way.
const YOUNG_MAX: usize = 8;
const YOUTH: Duration = Duration::from_secs(1);
/// Each step may hold a connection.
const JOBS_MAX: usize = 512;
const KEY_CHANGE_PAUSE: i64 = MINUTE;

#[derive(PartialEq, Eq, Hash)]
enum Job {
    KeyChange,
    Name(String),
    Revocation(String),
}

struct Running {
    began: Instant,
    handle: AbortHandle,
    /// If it places an order: the name's last one before that.
    follows: Option<Option<i64>>,
}

struct Renewer {
    store: Store,
    /// Those with which the jobs have begun.
    settings: Settings,
    connection: Option<Connection>,
    tasks: JoinSet<()>,
    jobs: HashMap<Job, Running>,
}

/// Runs for the length of a term. While the proxy is disabled, it only waits.
pub async fn run(store: Store) {
    let renewer = Renewer {
        store: store.clone(),
        settings: Settings::default(),
        connection: None,
        tasks: JoinSet::new(),
        jobs: HashMap::new(),
    };
    tokio::join!(renewer.run(), probe::run(&store));
}

impl Renewer {
    async fn run(mut self) {
        loop {
            let (tables, mut watch) = self.store.view_and_watch(routes::SOURCES);
            let is_enabled = service::find(&tables).is_some();
            drop(tables);
            let pause = if is_enabled { self.round().await } else { PAUSE_MAX };
            tokio::select! {
                () = async { while !routes::are_touched_by(&watch.next().await) {} } => {}
                Some(_) = self.tasks.join_next() => {}
                () = sleep(pause), if is_enabled => {}
            }
            sleep(PAUSE_MIN).await;
        }
    }

    /// Begins the steps that are due, and returns the time until the next one.
    async fn round(&mut self) -> Duration {
        // The view must have what the finished jobs have stored.
        self.jobs.retain(|_, it| !it.handle.is_finished());
        while self.tasks.try_join_next().is_some() {}
        if upkeep::run(&self.store).await.is_err() {
            return PAUSE_MAX;
        }
        let tables = self.store.view();
        self.follow(settings::read(&tables));
        let now = now();
        let all: Vec<_> = records::all(&tables).collect();
        let settings = self.settings.clone();
        let mut quota = Quota::new(&settings, &all, now);
        let mut first = self.revoke(&all, &quota, now);
        if settings.accepts_terms {
            first = first.min(self.change_key(&quota, now));
            // Without a proxy, every validation would fail.
            let serves = service::serves(&tables);
            first = first.min(if serves {
                self.order(&tables, all, &mut quota, now)
            } else {
                now + SECOND
            });
        }
        Duration::from_millis((first - now).max(0).unsigned_abs()).min(PAUSE_MAX)
    }

    /// Ends what runs for another account, and forgets a connection that has failed or is idle.
    fn follow(&mut self, settings: Settings) {
        if !settings::is_same_account(&self.settings, &settings) {
            // They stay among the jobs until they have ended.
            self.tasks.abort_all();
            self.connection = None;
        }
        let has_failed = |it: &Connection| it.peek().is_some_and(|it| it.is_err());
        self.connection.take_if(|it| self.jobs.is_empty() || has_failed(it));
        self.settings = settings;
    }

    /// This and the next two return when they have more to do.
    fn order(
        &mut self,
        tables: &Tables,
        mut all: Vec<NameRecord>,
        quota: &mut Quota,
        now: i64,
    ) -> i64 {
        let names = Routes::of(tables).acme_names();
        all.retain(|record| match self.jobs.get(&Job::Name(record.name.clone())) {
            Some(running) => {
                if running.follows == Some(record.ordered_at.last().copied()) {
                    quota.count();
                }
                false
            }
            None => {
                names.contains(&record.name) && record.directory == self.settings.acme_directory
            }
        });
        all.sort_by_cached_key(|it| (Reverse(quota.rank(it)), it.failures, Reverse(it.wanted_at)));
        let mut first = i64::MAX;
        for record in all {
            let next = quota.next(&record);
            if next.at > now || !self.has_room() {
                first = first.min(next.at);
                continue;
            }
            let follows = (next.step == Step::Order).then(|| record.ordered_at.last().copied());
            if follows.is_some() {
                quota.count();
            }
            let job = Job::Name(record.name.clone());
            let work = attempt::take(self.store.clone(), self.connection(), next.step, record);
            self.begin(job, follows, work);
        }
        first
    }

    fn change_key(&mut self, quota: &Quota, now: i64) -> i64 {
        let change = self.settings.key_change.as_ref();
        let Some(change) = change.filter(|_| !self.jobs.contains_key(&Job::KeyChange)) else {
            return i64::MAX;
        };
        // A failure in the future shows a clock that was ahead.
        let failed_at = if change.failed_at > now + HOUR { 0 } else { change.failed_at };
        let at = quota.held_until().max(failed_at + KEY_CHANGE_PAUSE);
        if at <= now {
            let work = self.connection().map(|_| Ok(()));
            self.begin(Job::KeyChange, None, work);
        }
        at
    }

    fn revoke(&mut self, all: &[NameRecord], quota: &Quota, now: i64) -> i64 {
        let mut first = i64::MAX;
        for record in all {
            let Some(revocation) = record.revocations.iter().min_by_key(|it| it.due_at) else {
                continue;
            };
            let job = Job::Revocation(record.name.clone());
            if self.jobs.contains_key(&job) {
                continue;
            }
            let at = revocation.due_at.max(quota.held_until());
            first = first.min(at);
            if at <= now && self.has_room() {
                let store = self.store.clone();
                let settings = self.settings.clone();
                let work =
                    attempt::revoke(store, settings, record.name.clone(), revocation.clone());
                self.begin(job, None, work);
            }
        }
        first
    }

    fn has_room(&self) -> bool {
        self.jobs.len() < JOBS_MAX
            && self.jobs.values().filter(|it| it.began.elapsed() < YOUTH).count() < YOUNG_MAX
    }

    fn connection(&mut self) -> Connection {
        let connect = || attempt::connect(self.store.clone(), self.settings.clone());
        self.connection.get_or_insert_with(connect).clone()
    }

    fn begin(
        &mut self,
        job: Job,
        follows: Option<Option<i64>>,
        work: impl Future<Output = Result<(), Error>> + Send + 'static,
    ) {
        let handle = self.tasks.spawn(async {
            // The store has no note of this attempt, so nothing else would delay the next.
            if work.await.is_err() {
                sleep(PAUSE_MAX).await;
            }
        });
        self.jobs.insert(job, Running { began: Instant::now(), handle, follows });
    }
}
