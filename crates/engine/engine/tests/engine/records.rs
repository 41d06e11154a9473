//! How the daemon starts with records that a full disk, damage or a kill left behind.

use std::collections::BTreeSet;
use std::fs;

use swarm_engine::ListOptions;

use super::*;

/// How often a daemon is killed while it creates and starts containers.
const KILLS: u64 = 8;

/// The names of all containers, sorted.
fn names(engine: &Engine) -> Vec<String> {
    let all = ListOptions { all: true, ..ListOptions::default() };
    let containers = engine.listing().list(&all).expect("list").into_iter();
    let mut names: Vec<String> = containers.flat_map(|c| c.names.unwrap_or_default()).collect();
    names.sort();
    names
}

fn id(engine: &Engine, name: &str) -> String {
    engine.inspect(name).expect("inspect").id.expect("an ID")
}

fn entries(directory: &Path) -> BTreeSet<String> {
    let entries =
        fs::read_dir(directory).expect("a directory").map(|entry| entry.expect("an entry"));
    entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect()
}

/// IDs of containers whose root file system is mounted.
fn mounted(directory: &Path) -> BTreeSet<String> {
    let table = fs::read_to_string("/proc/self/mountinfo").expect("the mount table");
    let overlays = format!("{}/data/overlay/", directory.display());
    let places = table.lines().filter_map(|line| line.split(' ').nth(4)?.strip_prefix(&overlays));
    places.filter_map(|place| place.strip_suffix("/merged")).map(str::to_owned).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rename_that_fails_on_a_full_disk_changes_nothing() {
    let Some(fixture) = Fixture::open().await else { return };
    let directory = fixture.directory.path().join("small");
    fs::create_dir(&directory).expect("directory");
    let disk = Disk::small(directory.join("data"));
    let engine = open(&directory).await;
    import_busybox(&engine).await;
    engine.create(Some("old".to_owned()), body_true()).await.expect("create");
    let filler = disk.0.join("filler");
    let fill = || std::io::copy(&mut std::io::repeat(0), &mut append(&filler));

    fill().expect_err("a full disk");
    engine.rename("old", "new").await.expect("space was reserved for it");
    assert_eq!(names(&open(&directory).await), ["/new"]);

    // Records of earlier versions have no spare.
    let record = disk.0.join("containers").join(id(&engine, "new")).join("config.json");
    fs::remove_file(record.with_extension("spare")).expect("remove");
    fill().expect_err("a full disk");
    let refused = engine.rename("new", "newest").await.expect_err("no space");
    assert!(refused.to_string().contains("no space left on device"), "{refused}");
    assert_eq!(names(&engine), ["/new"]);

    fs::remove_file(&filler).expect("remove");
    engine.create(Some("newest".to_owned()), body_true()).await.expect("the name is free");
    assert_eq!(names(&open(&directory).await), ["/new", "/newest"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_daemon_starts_despite_damaged_records() {
    let Some(fixture) = Fixture::open().await else { return };
    let containers = fixture.directory.path().join("data/containers");
    for name in ["empty", "before", "twin", "other"] {
        fixture.create(name, "true", HostConfig::default()).await;
    }
    let record = |name: &str| containers.join(id(&fixture.engine, name)).join("config.json");
    let empty = id(&fixture.engine, "empty");
    let other = id(&fixture.engine, "other");
    fs::write(record("empty"), "").expect("damage");
    let text = fs::read_to_string(record("other")).expect("record");
    let text = text.replace(r#""name":"other""#, r#""name":"twin""#);
    fs::write(record("other"), text).expect("a contradiction");
    fixture.engine.rename("before", "after").await.expect("rename");
    fs::write(record("after"), "{").expect("damage");
    fs::create_dir(containers.join("lost+found")).expect("lost+found");

    let mut expect = vec!["/before".to_owned(), "/twin".to_owned(), format!("/{}", &other[..12])];
    expect.sort();
    for _ in 0..2 {
        assert_eq!(names(&open(fixture.directory.path()).await), expect);
    }
    assert!(entries(&containers.join(".set-aside")).contains(&empty));
    assert!(containers.join("lost+found").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn cleans_up_after_an_interrupted_create_or_start() {
    let Some(fixture) = Fixture::open().await else { return };
    let directory = fixture.directory.path();
    let volumes = Some(vec!["/data".to_owned()]);
    let incomplete =
        fixture.create_with("incomplete", ContainerCreateBody { volumes, ..body_true() }).await;
    let idle = fixture.create("idle", "true", HostConfig::default()).await;
    // The first record was not complete yet.
    let record = directory.join("data/containers").join(&incomplete).join("config.json");
    fs::rename(&record, record.with_extension("tmp")).expect("rename");
    let merged = directory.join("data/overlay").join(&idle).join("merged");
    mount_tmpfs(&merged);
    let bundle = directory.join("exec/containers").join(&idle);
    let netns = directory.join("exec/netns").join(&idle);
    fs::create_dir(&bundle).expect("a bundle");
    fs::write(&netns, "").expect("a place for a namespace");

    let engine = open(directory).await;
    assert_eq!(names(&engine), ["/idle"]);
    let idle = BTreeSet::from([idle]);
    assert_eq!(entries(&directory.join("data/containers")), idle);
    assert_eq!(entries(&directory.join("data/overlay")), idle);
    let volumes = engine.volumes().local().list(&HashMap::new(), &|_| Vec::new()).expect("list");
    assert!(volumes.is_empty(), "{volumes:?}");
    assert_eq!(mounted(directory), BTreeSet::new());
    assert!(!bundle.exists() && !netns.exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_kill_at_any_moment_leaves_no_orphans() {
    let Some(fixture) = Fixture::open().await else { return };
    let directory = fixture.directory.path();
    for kill in 0..KILLS {
        let mut daemon = std::process::Command::new(HELPER);
        let mut daemon = daemon.arg("busy-daemon").arg(directory).spawn().expect("spawn");
        until("the daemon", || directory.join("started").exists().then_some(())).await;
        // Creating and starting a container takes tens of milliseconds.
        tokio::time::sleep(Duration::from_millis(kill * 23 % 60)).await;
        daemon.kill().expect("kill -9");
        daemon.wait().expect("wait");
        assert!(!directory.join("failed").exists(), "the daemon failed");
        fs::remove_file(directory.join("started")).expect("remove");

        let engine = open(directory).await;
        let all = ListOptions { all: true, ..ListOptions::default() };
        let containers = engine.listing().list(&all).expect("list");
        let known: BTreeSet<String> = containers.iter().filter_map(|c| c.id.clone()).collect();
        let running: BTreeSet<String> =
            known.iter().filter(|id| pid(&engine, id) > 0).cloned().collect();
        assert_eq!(entries(&directory.join("data/containers")), known, "kill {kill}");
        assert_eq!(entries(&directory.join("data/overlay")), known, "kill {kill}");
        assert_eq!(mounted(directory), running, "kill {kill}");
        let volumes =
            engine.volumes().local().list(&HashMap::new(), &|_| Vec::new()).expect("list");
        assert_eq!(volumes.len(), known.len(), "kill {kill}");
        for id in known {
            engine.remove(&id, true, true).await.expect("remove");
        }
    }
}
