//! Applies plans to tables, with the tasks and reports that nodes would send.

mod runs;

use std::io::Write as _;
use std::time::{Duration, SystemTime};

use base64::Engine as _;
use swarm_proto::copies::{Copy, Manifest};
use swarm_proto::releases::{Release, release};
use swarm_proto::repository::run::{Kind, State};
use swarm_proto::repository::{Backup, Credentials, Retention, SetRequest, Settings, StartRequest};
use swarm_proto::stack::STACK_LABEL;
use swarm_proto::v1::{
    Annotations, Cluster, ClusterSpec, JobStatus, Node, NodeDescription, NodeRole, Secret, Service,
    ServiceSpec, Task, TaskState, TaskStatus, Version, VolumeReport, VolumeSize,
};
use swarm_store::{Object as _, Tables, Write, releases};

use crate::catalog::Catalogs;
use crate::requests::{self, Refusal};
use crate::retention::{DAY_MS, expired};
use crate::{UsableBackups, jobs, observe, overview, plan};

const MIB: u64 = 1 << 20;
/// 2001-01-01 was a Monday.
const EPOCH_DAYS: i64 = 11_323;

struct World {
    tables: Tables,
    day: i64,
    count: u32,
}

fn backup(swarm: &str, day: i64, bytes: u64) -> Backup {
    let manifest = Manifest {
        swarm_id: swarm.into(),
        slot: "db.1".into(),
        taken_ms: (EPOCH_DAYS + day) * DAY_MS,
        volumes: vec![VolumeSize { name: "data".into(), bytes, ..VolumeSize::default() }],
        ..Manifest::default()
    };
    let id = format!("{}{day:07}", u8::from(swarm != "own"));
    Backup { id, manifest: Some(manifest), ..Backup::default() }
}

fn backups(tables: &Tables, slot: &str) -> Vec<Copy> {
    UsableBackups::new(tables).of(slot)
}

fn cluster(restore_count: u64) -> Cluster {
    let annotations = Some(Annotations { name: "default".into(), ..Annotations::default() });
    let spec = Some(ClusterSpec { annotations, ..ClusterSpec::default() });
    Cluster { id: "own".into(), spec, restore_count, ..Cluster::default() }
}

fn listing(backups: &[Backup]) -> String {
    let lines = backups.iter().map(|it| {
        let json = serde_json::to_vec(&it.manifest).expect("JSON");
        let tag = base64::engine::general_purpose::STANDARD.encode(json);
        format!("\"manifest={tag}\"\n\"short_id\":\"{}\"\n", it.id)
    });
    String::from_iter(lines) + "listed\nrepository 0123abcd\n"
}

impl World {
    fn new() -> Self {
        let mut tables = Tables::default();
        tables.create(cluster(0)).expect("a cluster");
        Self { tables, day: 100, count: 0 }
    }

    fn with_repository(backups: &[Backup]) -> Self {
        let mut world = Self::new();
        world.set();
        world.end("open", Ok(&listing(backups)));
        world
    }

    fn now(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH
            + Duration::from_millis(((EPOCH_DAYS + self.day) * DAY_MS).unsigned_abs())
    }

    fn write(&mut self, writes: Vec<Write>) {
        for write in writes {
            let tables = &mut self.tables;
            match write {
                Write::CreateExtension(it) => tables.create(*it),
                Write::CreateResource(it) => tables.create(*it),
                Write::UpdateResource(it) => tables.update(*it),
                Write::DeleteResource(id) => tables.delete::<swarm_proto::v1::Resource>(&id),
                Write::DeleteService(id) => tables.delete::<Service>(&id),
                Write::DeleteSecret(id) => tables.delete::<Secret>(&id),
                other => panic!("{other:?}"),
            }
            .expect("a valid write");
        }
    }

    fn put(&mut self, spec: ServiceSpec) {
        let id = spec.annotations.clone().unwrap_or_default().name;
        let job_status = spec.mode.is_some().then(JobStatus::default);
        let _ = self.tables.delete::<Service>(&id);
        let service = Service { id, spec: Some(spec), job_status, ..Service::default() };
        self.tables.create(service).expect("a service");
    }

    fn settle(&mut self) {
        for _ in 0..10 {
            let next = plan(&self.tables, self.now());
            if next.is_empty() {
                return;
            }
            self.write(next.writes);
            next.jobs.into_iter().for_each(|spec| self.put(spec));
        }
        panic!("the plans don't end");
    }

    fn service(&mut self, name: &str, labels: &[(&str, &str)]) {
        let labels = labels.iter().map(|&(name, value)| (name.into(), value.into())).collect();
        let annotations = Some(Annotations { name: name.into(), labels, ..Annotations::default() });
        self.put(ServiceSpec { annotations, ..ServiceSpec::default() });
        self.settle();
    }

    fn set(&mut self) -> String {
        self.set_password("secret")
    }

    fn set_password(&mut self, password: &str) -> String {
        let request = SetRequest {
            settings: Some(Settings { url: "/repo".into(), ..Settings::default() }),
            credentials: Some(Credentials { password: password.into(), ..Credentials::default() }),
        };
        let now = self.now();
        let new_id = || {
            self.count += 1;
            self.count.to_string()
        };
        let node_password = crate::password::NodePassword::derive(password);
        let opening = requests::set(&self.tables, request, node_password, now, new_id);
        let opening = opening.expect("valid");
        for secret in opening.secrets {
            self.tables.create(secret).expect("a secret");
        }
        self.write(opening.writes);
        self.settle();
        opening.run.id
    }

    /// The jobs with this verb that have no task yet.
    fn jobs(&self, verb: &str) -> Vec<&Service> {
        let all = self.tables.iter::<Service>().map(|it| &**it);
        let fresh = all.filter(|it| self.tables.tasks_by_service(&it.id).next().is_none());
        fresh
            .filter(|it| jobs::container(it.task_spec()).is_some_and(|it| it.args[0] == verb))
            .collect()
    }

    /// Ends a job with a report or an exit status.
    fn end(&mut self, verb: &str, outcome: Result<&str, u8>) {
        let job =
            Service::clone(self.jobs(verb).first().unwrap_or_else(|| panic!("no job {verb}")));
        let task = Self::task(&job, outcome);
        self.tables.create(task).expect("a task");
        self.settle();
    }

    fn task(job: &Service, outcome: Result<&str, u8>) -> Task {
        let mut output = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        output.write_all(outcome.unwrap_or_default().as_bytes()).expect("written");
        let report =
            VolumeReport { output: output.finish().expect("gzip"), ..VolumeReport::default() };
        let status = TaskStatus {
            state: if outcome.is_ok() { TaskState::Complete } else { TaskState::Failed }.into(),
            err: outcome.err().map_or_default(|it| format!("task: non-zero exit ({it})")),
            local_volumes: Some(Box::new(report)),
            ..TaskStatus::default()
        };
        Task {
            id: job.id.clone(),
            service_id: job.id.clone(),
            job_iteration: Some(Version::default()),
            status: Some(status),
            ..Task::default()
        }
    }

    fn scheduled(&self) -> Vec<&str> {
        self.jobs("backup").into_iter().map(|it| it.name()).collect()
    }

    fn pass(&mut self, days: i64) {
        self.day += days;
        self.settle();
    }
}

#[test]
fn settings_count_only_once_they_have_opened_the_repository() {
    let mut world = World::with_repository(&[backup("other", 1, MIB)]);
    let before = overview(&world.tables);
    assert_eq!(backups(&world.tables, "db.1")[0].other_swarm_id, "other");
    let id = world.set();
    world.end("open", Err(12));
    let run = requests::run(&world.tables, &id).expect("a run");
    assert!(run.state() == State::Failed && run.message.contains("password"), "{run:?}");
    world.write(requests::end_run(&world.tables, &id));
    world.settle();
    assert_eq!((overview(&world.tables), world.tables.len::<Secret>()), (before, 2));
}

#[test]
fn only_the_job_that_opens_the_repository_gets_the_owners_password() {
    let mut world = World::with_repository(&[]);
    world.service("db", &[("swarm.volumes", "keep"), ("swarm.backup", "on")]);
    world.set_password("another");
    for (verb, expect) in [("backup", false), ("open", true)] {
        let all = world.jobs(verb);
        assert!(!all.is_empty(), "{verb}");
        for job in all {
            let references = &jobs::container(job.task_spec()).expect("a container").secrets;
            let secrets =
                references.iter().filter_map(|it| world.tables.get::<Secret>(&it.secret_id));
            let mut contents = secrets.filter_map(|it| it.spec.as_ref()).map(|it| &it.data[..]);
            assert_eq!(contents.any(|it| it == b"secret" || it == b"another"), expect, "{verb}");
        }
    }
    assert_eq!(crate::password::of_owner(&world.tables).as_deref(), Some("secret"));
}

#[test]
fn only_a_new_password_backs_the_state_up_again() {
    for (password, expect) in [("secret", false), ("another", true)] {
        let mut world = World::with_repository(&[]);
        world.set_password(password);
        let task = World::task(world.jobs("open")[0], Ok(&listing(&[])));
        world.tables.create(task).expect("a task");
        let starts = plan(&world.tables, world.now()).starts;
        assert_eq!(starts.iter().any(|it| it == jobs::STATE_JOB), expect, "{password}");
    }
}

#[test]
fn releases_are_covered_and_labels_change_that() {
    let mut world = World::with_repository(&[]);
    let mut release = Release { stack: "shop".into(), number: 1, ..Release::default() };
    world.write(releases::put(&world.tables, &release));
    let (data, shop) = (("swarm.volumes", "keep"), (STACK_LABEL, "shop"));
    world.service("shop_db", &[data, shop]);
    world.service("shop_cache", &[data, shop, ("swarm.backup", "off")]);
    world.service("shop_web", &[shop]);
    world.service("plain_db", &[data, (STACK_LABEL, "plain")]);
    world.service("own", &[data, ("swarm.backup", "@hourly"), ("swarm.backup.max-stop", "1h")]);
    assert_eq!(world.scheduled(), ["swarm-backup", "swarm-backup-own"]);
    let labels = &world.jobs("backup")[1].annotations().expect("labels").labels;
    assert_eq!([&labels["swarm.cron"], &labels["swarm.volumes.max-stop"]], ["@hourly", "1h"]);

    release.set_state(release::State::Deployed);
    world.write(releases::put(&world.tables, &release));
    world.service("own", &[data]);
    assert_eq!(world.scheduled(), ["swarm-backup", "swarm-backup-shop_db"]);
    let long = ["a", "b"].map(|last| jobs::name_for(&("x".repeat(62) + last)));
    assert!(long[0] != long[1] && long[0].len() == 63);
}

#[test]
fn the_retention_keeps_days_weeks_months_and_the_last_good_backup() {
    let kept = |all: Vec<Backup>, [last, daily, weekly, monthly]: [u32; 4], today: i64| {
        let (tables, mut catalogs) = (World::new().tables, Catalogs::default());
        catalogs.add(&tables, all.clone(), (EPOCH_DAYS + today) * DAY_MS);
        let retention = Retention { last, daily, weekly, monthly };
        let gone = expired(&tables, &catalogs, retention, (EPOCH_DAYS + today) * DAY_MS);
        Vec::from_iter(
            all.iter()
                .filter(|it| !gone.contains(&it.id))
                .map(|it| it.id.parse::<u32>().expect("a day")),
        )
    };
    let days =
        |bytes: fn(i64) -> u64| Vec::from_iter((0..70).map(|day| backup("own", day, bytes(day))));
    assert_eq!(kept(days(|_| MIB), [1, 3, 3, 3], 500), [30, 55, 58, 62, 67, 68, 69]);
    assert_eq!(kept(days(|_| MIB), [0; 4], 69), [68, 69]);
    assert_eq!(kept(days(|day| if day < 5 { MIB } else { 0 }), [0; 4], 500), [4, 69]);
    assert_eq!(
        kept(days(|day| if day < 5 { 90 * MIB } else { MIB }), [0, 2, 0, 0], 500),
        [3, 4, 68, 69]
    );
    assert_eq!(kept(vec![backup("other", 1, MIB), backup("other", 2, MIB)], [0; 4], 500).len(), 2);
}

#[test]
fn the_backups_of_replicas_are_one_series_that_serves_each_slot() {
    let of = |slot: u64, day, bytes| {
        let mut backup = backup("own", day, bytes);
        backup.manifest.get_or_insert_default().slot = format!("db.{slot}");
        backup
    };
    let all = [of(2, 1, 9 * MIB), of(1, 2, 9 * MIB), of(1, 3, 9 * MIB), of(3, 4, MIB)];
    for (slots, gone, listed) in
        [("all", "2", "1"), ("any", "2 1", "1, 3 db.1, 2 db.1, 4 db.3 doubtful")]
    {
        let (mut world, mut catalogs) = (World::new(), Catalogs::default());
        world.service("DB", &[("swarm.backup.slots", slots)]);
        catalogs.add(&world.tables, all.to_vec(), (EPOCH_DAYS + 5) * DAY_MS);
        let now_ms = (EPOCH_DAYS + 500) * DAY_MS;
        let expired = expired(&world.tables, &catalogs, Retention::default(), now_ms);
        assert_eq!(expired.join(" ").replace('0', ""), gone);
        world.write(catalogs.put(&world.tables));
        let shown = backups(&world.tables, "db.2").into_iter().map(|it| {
            let doubt = if it.doubt.is_empty() { "" } else { "doubtful" };
            format!("{} {} {doubt}", it.id.trim_start_matches('0'), it.replica_slot)
                .trim()
                .to_owned()
        });
        assert_eq!(Vec::from_iter(shown).join(", "), listed);
    }
}

#[test]
fn a_backup_from_the_future_does_not_stay_the_newest() {
    let (tables, mut catalogs) = (World::new().tables, Catalogs::default());
    for day in [1, 101, 2, 3, 102] {
        catalogs.add(&tables, vec![backup("own", day, MIB)], (EPOCH_DAYS + day) * DAY_MS);
    }
    let days = catalogs.0["db.1"].iter().map(|it| it.id.parse::<u32>().expect("a day"));
    assert_eq!(Vec::from_iter(days), [102, 3, 2, 101, 1]);
}

#[test]
fn upkeep_lists_before_it_removes_and_checks_weekly() {
    let mut world = World::with_repository(&[]);
    world.pass(1);
    world.end("list", Err(20));
    assert!(observe(&world.tables).expect("set").upkeep_error.contains("within 45 s"));
    assert!(world.jobs("list").is_empty());

    world.pass(7);
    let all = Vec::from_iter((0..9).map(|day| backup("own", day, MIB)));
    world.end("list", Ok(&listing(&all)));
    let tidy = jobs::container(world.jobs("tidy")[0].task_spec()).expect("a container");
    assert_eq!(tidy.args, ["tidy", "00000001", "00000000"]);
    world.end("tidy", Ok(&listing(&all[2..])));
    assert_eq!(backups(&world.tables, "db.1").len(), 7);

    world.end("check", Ok("damage pack 1 is missing"));
    let observed = observe(&world.tables).expect("set");
    assert_eq!([observed.damage, observed.upkeep_error], ["pack 1 is missing", ""]);
}

#[test]
fn a_restored_swarm_only_reads_until_it_is_declared_live() {
    let mut world = World::with_repository(&[backup("own", 0, MIB)]);
    let start = |world: &World, kind: Kind| {
        let request = StartRequest {
            kind: kind.into(),
            subject: "db.1".into(),
            backup_id: "00000000".into(),
        };
        requests::start(&world.tables, &request, world.now())
    };
    world.write(start(&world, Kind::Forget).expect("a run").0);
    world.service("db", &[("swarm.volumes", "keep")]);
    world.tables.update(cluster(1)).expect("a cluster");
    world.pass(30);
    assert!(crate::is_held(&world.tables) && overview(&world.tables).is_listing);

    world.end("list", Ok(&listing(&Vec::from_iter((0..50).map(|day| backup("own", day, MIB))))));
    assert_eq!((backups(&world.tables, "db.1").len(), world.tables.len::<Service>()), (50, 1));
    assert!(start(&world, Kind::Restore).is_ok());
    std::assert_matches!(start(&world, Kind::Forget), Err(Refusal::Held));

    world.write(requests::resume(&world.tables).expect("resumed"));
    world.settle();
    assert_eq!(world.scheduled(), ["swarm-backup"]);
}

#[test]
fn a_listing_does_not_drop_a_backup_that_was_made_meanwhile() {
    let (tables, mut catalogs) = (World::new().tables, Catalogs::default());
    catalogs.add(&tables, vec![backup("own", 1, MIB)], 10);
    catalogs.add(&tables, vec![backup("own", 2, MIB)], 30);
    catalogs.keep_only(&[], 20);
    assert!(catalogs.find("00000001").is_none() && catalogs.find("00000002").is_some());
}

#[test]
fn an_empty_backup_is_doubtful_even_as_the_first_one() {
    let mut world = World::with_repository(&[backup("own", 99, 0), backup("own", 100, MIB)]);
    let doubts = |world: &World| {
        Vec::from_iter(backups(&world.tables, "db.1").into_iter().map(|it| it.doubt))
    };
    assert_eq!(doubts(&world), ["", "empty"]);
    world.service("DB", &[("swarm.volumes.min-size", "0")]);
    assert_eq!(doubts(&world), ["", ""]);
}

#[test]
fn a_stock_manager_that_comes_later_is_reported() {
    let mut world = World::with_repository(&[]);
    let description = NodeDescription { hostname: "old".into(), ..NodeDescription::default() };
    let node = Node {
        id: "old".into(),
        role: NodeRole::Manager.into(),
        description: Some(description),
        ..Node::default()
    };
    world.tables.create(node).expect("a node");
    assert!(
        observe(&world.tables)
            .expect("set")
            .upkeep_error
            .contains("manager old is a Docker Engine")
    );
}
