//! Leases on volumes: a container that writes without a break stands still for as long as its lease has ended.

use bollard_stubs::models::{ExecConfig, HealthConfig, HealthStatusEnum};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use swarm_engine::CommitOptions;

use super::*;

pub(super) const KEY: &str = "db.1";
const LONG: Duration = Duration::from_secs(600);
/// A container that runs writes many times in this time.
const QUIET: Duration = Duration::from_millis(400);

/// A container on the volume `db`, which appends to a file that is named after it. It notes SIGTERM there too.
fn writer(name: &str) -> ContainerCreateBody {
    let script = format!(
        "trap 'echo term >>/db/{name}; exit' TERM; while true; do echo >>/db/{name}; sleep 0.01; done"
    );
    let host = HostConfig { binds: strings(&["db:/db"]), ..Default::default() };
    ContainerCreateBody { cmd: sh(&script), ..body(host) }
}

fn lease(engine: &Engine, left: Duration) {
    engine.set_lease(KEY, vec!["db".to_owned()], left).expect("a lease");
}

impl Fixture {
    async fn start_writer(&self, name: &str) {
        self.create_with(name, writer(name)).await;
        self.engine.start(name).await.expect("start");
        self.runs(name).await;
    }

    fn written(&self, name: &str) -> String {
        let file = self.directory.path().join("data/volumes/db/_data").join(name);
        std::fs::read_to_string(file).unwrap_or_default()
    }

    async fn runs(&self, name: &str) {
        let before = self.written(name);
        until(&format!("{name} to write"), || (self.written(name) != before).then_some(())).await;
    }

    /// Returns what the container has written.
    async fn rests(&self, name: &str) -> String {
        tokio::time::sleep(QUIET).await;
        let before = self.written(name);
        tokio::time::sleep(QUIET).await;
        assert_eq!(self.written(name).len(), before.len(), "{name} runs");
        before
    }

    fn watchdog(&self) -> Option<Pid> {
        let table = self.directory.path().join("exec/leases.json");
        let wanted = format!("fence\0{}\0", table.display());
        std::fs::read_dir("/proc").expect("processes").flatten().find_map(|entry| {
            let command = std::fs::read_to_string(entry.path().join("cmdline")).ok()?;
            let pid = entry.file_name().to_str()?.parse().ok()?;
            command.contains(&wanted).then_some(Pid::from_raw(pid))
        })
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_renewal_thaws() {
    let Some(fixture) = Fixture::open().await else { return };
    let engine = &fixture.engine;
    fixture.start_writer("early").await;
    assert_eq!(engine.lease_left(KEY), None);
    lease(engine, LONG);
    fixture.start_writer("late").await;
    engine.pause("late").await.expect("pause");
    lease(engine, QUIET / 2);
    tokio::time::sleep(QUIET).await;
    let written = fixture.rests("early").await;
    assert_eq!(engine.lease_left(KEY), Some(Duration::ZERO));

    engine.pause("early").await.expect("pause");
    engine.unpause("early").await.expect("unpause");
    let commit = CommitOptions { pause: true, ..CommitOptions::default() };
    engine.commit("early", commit, Ok).await.expect("commit");
    engine.while_paused_briefly(&["early".to_owned()], TIMEOUT, async {}).await.expect("a pause");
    engine.kill("early", Some("CONT")).await.expect("a signal");
    let exec = ExecConfig { cmd: sh("echo >>/db/early"), ..Default::default() };
    let refused = engine.execs().create("early", exec).expect_err("no exec");
    assert!(refused.to_string().contains("lease on volume db has ended"), "{refused}");
    fixture.create_with("new", writer("new")).await;
    assert_eq!(engine.start("new").await.expect_err("no start").class(), ErrorClass::Unavailable);
    assert_eq!(fixture.run("other", "echo ran", HostConfig::default()).await.1, "ran\n");
    assert_eq!(fixture.rests("early").await, written);

    lease(engine, LONG);
    fixture.runs("early").await;
    fixture.rests("late").await;
    engine.unpause("late").await.expect("unpause");
    fixture.runs("late").await;

    lease(engine, Duration::ZERO);
    fixture.rests("early").await;
    engine.clear_lease(KEY).expect("cleared");
    fixture.runs("early").await;
    until("the watchdog's end", || fixture.watchdog().is_none().then_some(())).await;
    fixture.runs("early").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_without_a_lease_dies_without_running() {
    let Some(fixture) = Fixture::open().await else { return };
    let engine = &fixture.engine;
    let names = ["stopped", "killed", "restarted", "removed", "paused", "always"];
    for name in names {
        let mut body = writer(name);
        body.host_config.get_or_insert_default().restart_policy =
            Some(RestartPolicy { name: Some(RestartPolicyNameEnum::ALWAYS), ..Default::default() });
        fixture.create_with(name, body).await;
        engine.start(name).await.expect("start");
        fixture.runs(name).await;
    }
    engine.pause("paused").await.expect("pause");
    lease(engine, Duration::ZERO);
    fixture.rests("always").await;
    let written = names.map(|name| fixture.written(name));

    let patient = StopOptions::within(Some(-1));
    let end_all = async {
        engine.stop("stopped", &patient).await.expect("stop");
        engine.kill("killed", None).await.expect("kill");
        engine.restart("restarted", &patient).await.expect_err("no start");
        engine.remove("removed", true, false).await.expect("remove");
        engine.kill_leased(KEY).await.expect("killed");
    };
    tokio::time::timeout(TIMEOUT, end_all).await.expect("all end in time");
    engine.clear_lease(KEY).expect("cleared");
    fixture.rests("always").await;
    assert_eq!(names.map(|name| fixture.written(name)), written);
    assert_eq!(wait(engine, "always").await, 137);
    engine.start("paused").await.expect("start");
    fixture.runs("paused").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_frozen_container_stays_healthy() {
    let Some(fixture) = Fixture::open().await else { return };
    let engine = &fixture.engine;
    let healthcheck = Some(HealthConfig {
        test: strings(&["CMD", "sleep", "0.3"]),
        interval: Some(1_000_000),
        timeout: Some(3_000_000_000),
        retries: Some(1),
        ..Default::default()
    });
    fixture.create_with("db", ContainerCreateBody { healthcheck, ..writer("db") }).await;
    engine.start("db").await.expect("start");
    engine.health().wait_healthy("db").await.expect("a verdict");
    let freeze_and_thaw = async {
        lease(engine, Duration::from_millis(150));
        tokio::time::sleep(Duration::from_secs(4)).await;
        lease(engine, LONG);
        tokio::time::sleep(Duration::from_secs(1)).await;
    };
    tokio::select! {
        verdict = engine.health().wait_unhealthy("db") => panic!("{verdict:?}"),
        () = freeze_and_thaw => {}
    }
    let health = engine.inspect("db").expect("inspect").state.and_then(|it| it.health);
    let health = health.expect("a health");
    assert_eq!(health.status, Some(HealthStatusEnum::HEALTHY));
    assert!(health.log.iter().flatten().all(|probe| probe.exit_code == Some(0)), "{health:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_ends_without_a_daemon() {
    let Some(fixture) = Fixture::open().await else { return };
    let directory = fixture.directory.path();
    for name in ["plain", "paused", "copied"] {
        fixture.start_writer(name).await;
    }
    fixture.engine.pause("paused").await.expect("pause");
    let mut daemon = std::process::Command::new(HELPER)
        .arg("leasing-daemon")
        .args([directory.as_os_str(), "copied".as_ref()])
        .spawn()
        .expect("spawn");
    until("the daemon", || directory.join("started").exists().then_some(())).await;
    let first = until("the watchdog", || fixture.watchdog()).await;
    kill(first, Signal::SIGKILL).expect("a signal");
    until("another watchdog", || fixture.watchdog().filter(|it| *it != first)).await;

    kill(Pid::from_raw(daemon.id().cast_signed()), Signal::SIGSTOP).expect("a signal");
    // The helper's leases last for two seconds.
    tokio::time::sleep(Duration::from_secs(2)).await;
    let written = [fixture.rests("plain").await, fixture.written("copied")];
    // This makes the watchdog of the pause act.
    daemon.kill().expect("kill -9");
    daemon.wait().expect("wait");
    fixture.rests("copied").await;

    let successor = open(directory).await;
    assert_eq!(successor.lease_left(KEY), Some(Duration::ZERO));
    let is_paused = |name| successor.inspect(name).ok()?.state?.paused;
    assert_eq!(["plain", "paused", "copied"].map(is_paused), [false, true, false].map(Some));
    assert_eq!([fixture.rests("plain").await, fixture.written("copied")], written);
    lease(&successor, LONG);
    fixture.runs("plain").await;
    fixture.runs("copied").await;
    fixture.rests("paused").await;
    successor.kill_leased(KEY).await.expect("killed");
    successor.clear_lease(KEY).expect("cleared");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_exec_waits_for_the_pause_of_a_copy_but_not_for_that_of_a_user() {
    let Some(fixture) = Fixture::open().await else { return };
    let engine = &fixture.engine;
    fixture.start_writer("db").await;
    let config = || ExecConfig { cmd: sh("true"), ..Default::default() };
    let (has_paused, paused) = tokio::sync::oneshot::channel();
    let work = async move {
        has_paused.send(()).expect("the exec waits for this");
        tokio::time::sleep(QUIET).await;
    };
    let names = ["db".to_owned()];
    let exec = async {
        paused.await.expect("a pause");
        let id = engine.execs().create("db", config()).expect("an exec");
        engine.execs().start(&id, None, true).await.map(drop)
    };
    let (pause, exec) = tokio::join!(engine.while_paused_briefly(&names, TIMEOUT, work), exec);
    pause.expect("a pause");
    exec.expect("a start");

    let earlier = engine.execs().create("db", config()).expect("an exec");
    engine.pause("db").await.expect("pause");
    let refused = engine.execs().create("db", config()).expect_err("no exec");
    assert!(refused.to_string().contains("is paused"), "{refused}");
    // An attached client learns of this refusal only by the exit code.
    engine.execs().start(&earlier, None, false).await.map(drop).expect_err("no start");
    assert_eq!(engine.execs().inspect(&earlier).expect("an exec").exit_code, Some(126));
    engine.unpause("db").await.expect("unpause");
}
