//! Tests the engine with a real kernel: busybox containers, their limits, logs and exits, and that they survive a
//! killed daemon.
//!
//! Needs root, overlayfs and busybox. Without them each test prints why it is skipped, except in CI, where it fails.

#![expect(clippy::print_stderr, reason = "tests print what they measured")]

#[path = "engine/cancellation.rs"]
mod cancellation;
#[path = "engine/full_log.rs"]
mod full_log;
#[path = "engine/leases.rs"]
mod leases;
#[path = "engine/records.rs"]
mod records;
#[path = "engine/users.rs"]
mod users;

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use bollard_stubs::models::{
    ContainerCreateBody, DeviceRequest, HostConfig, HostConfigLogConfig, Mount, MountType,
    ResourcesUlimits, RestartPolicy, RestartPolicyNameEnum,
};
use futures::StreamExt;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use swarm_base::ErrorClass;
use swarm_engine::{Engine, EngineConfig, LogOptions, LogSource, StopOptions, WaitCondition};
use swarm_image::{ImportOptions, Platform, Reference, RemoveOptions};
use swarm_testkit::{Cgroup, require, require_root};

const HELPER: &str = env!("CARGO_BIN_EXE_engine-test-helper");
/// The beginning of the name of a fixture's directory.
const PREFIX: &str = "swarm-engine-";
const BUSYBOX: &str = "/bin/busybox";
/// How long a test waits for anything.
const TIMEOUT: Duration = Duration::from_secs(20);

/// An engine for one test. Dropping it removes its containers and files.
struct Fixture {
    engine: Engine,
    directory: tempfile::TempDir,
}

impl Fixture {
    async fn open() -> Option<Self> {
        Self::open_with(false).await
    }

    async fn open_with(bridge: bool) -> Option<Self> {
        if !(require_root() && require(Path::new(BUSYBOX).exists(), "needs a static busybox")) {
            return None;
        }
        let directory = tempfile::TempDir::with_prefix(PREFIX).expect("temporary directory");
        let bridge = if bridge { Some(open_bridge(directory.path()).await) } else { None };
        let engine = open_with(directory.path(), bridge).await;
        import_busybox(&engine).await;
        Some(Self { engine, directory })
    }

    /// Creates a container that runs a shell script.
    async fn create(&self, name: &str, script: &str, host: HostConfig) -> String {
        self.create_with(name, ContainerCreateBody { cmd: sh(script), ..body(host) }).await
    }

    async fn create_with(&self, name: &str, body: ContainerCreateBody) -> String {
        self.engine.create(Some(name.to_owned()), body).await.expect("create").id
    }

    /// Runs a script to its end, and returns its exit code and standard output.
    async fn run(&self, name: &str, script: &str, host: HostConfig) -> (i64, String) {
        self.create(name, script, host).await;
        self.finish(name).await
    }

    async fn finish(&self, name: &str) -> (i64, String) {
        self.engine.start(name).await.expect("start");
        let ended = wait(&self.engine, name).await;
        (ended, logs(&self.engine, name, LogSource::Stdout).await)
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        let engine = self.engine.clone();
        let clean = async move {
            let all = swarm_engine::ListOptions { all: true, ..Default::default() };
            for container in engine.listing().list(&all).unwrap_or_default() {
                let _ =
                    engine.remove(container.id.as_deref().unwrap_or_default(), true, true).await;
            }
        };
        tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(clean));
        // While it has a lease, the engine replaces a watchdog that is killed, and the new one creates the cgroup again.
        let _ = self.engine.clear_lease(leases::KEY);
        cgroup_of(self.directory.path()).destroy();
    }
}

/// The cgroup of the fixture that a directory is in. The helper's daemons choose the same one.
fn cgroup_of(directory: &Path) -> Cgroup {
    let is_fixture = |path: &&Path| {
        path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(PREFIX))
    };
    Cgroup::of_directory(directory.ancestors().find(is_fixture).expect("a fixture's directory"))
}

async fn open(directory: &Path) -> Engine {
    open_with(directory, None).await
}

async fn open_with(directory: &Path, bridge: Option<swarm_network::Bridge>) -> Engine {
    let config = EngineConfig::new(directory.join("data"), directory.join("exec"), HELPER.into());
    let config = EngineConfig {
        cgroup_parent: cgroup_of(directory).path().to_owned(),
        cdi_spec_dirs: vec![directory.join("cdi")],
        runtimes: HashMap::from([("runc".to_owned(), PathBuf::from("/usr/sbin/runc"))]),
        ..config
    };
    Engine::open(config, bridge).await.expect("open")
}

async fn open_bridge(directory: &Path) -> swarm_network::Bridge {
    let config = swarm_network::BridgeConfig::new(directory.join("network"));
    swarm_network::Bridge::open(config).await.expect("bridge")
}

async fn import_busybox(engine: &Engine) {
    let mut tar = tar::Builder::new(Vec::new());
    for directory in ["bin", "etc", "tmp", "data"] {
        let mut header = header();
        header.set_entry_type(tar::EntryType::Directory);
        header.set_size(0);
        header.set_mode(0o755);
        tar.append_data(&mut header, directory, std::io::empty()).expect("tar");
    }
    let mut file = |path: &str, mode: u32, content: &[u8]| {
        let mut header = header();
        header.set_size(content.len() as u64);
        header.set_mode(mode);
        tar.append_data(&mut header, path, content).expect("tar");
    };
    file("bin/busybox", 0o755, &std::fs::read(BUSYBOX).expect("busybox"));
    file("etc/passwd", 0o644, b"root:x:0:0:root:/root:/bin/sh\nweb:x:33:34:web:/srv:/bin/sh\n");
    file("etc/group", 0o644, b"root:x:0:\nweb:x:34:\nextra:x:77:web\n");
    file("data/from-image", 0o644, b"image");
    for name in [
        "sh", "cat", "id", "sleep", "mount", "touch", "test", "dd", "ls", "hostname", "grep", "ps",
        "kill", "mkdir", "nc",
    ] {
        let mut header = header();
        header.set_entry_type(tar::EntryType::Symlink);
        header.set_size(0);
        tar.append_link(&mut header, format!("bin/{name}"), "busybox").expect("tar");
    }
    // As in images of distributions with systemd: the link is dangling until the engine mounts its own file.
    let mut header = header();
    header.set_entry_type(tar::EntryType::Symlink);
    header.set_size(0);
    let resolver = "/run/systemd/resolve/stub-resolv.conf";
    tar.append_link(&mut header, "etc/resolv.conf", resolver).expect("tar");
    let bytes = tar.into_inner().expect("tar");
    let name = Some(Reference::parse("busybox:test").expect("reference"));
    let options = ImportOptions { name, ..Default::default() };
    engine.images().import(std::io::Cursor::new(bytes), options).await.expect("import");
}

fn header() -> tar::Header {
    let mut header = tar::Header::new_gnu();
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(0);
    header.set_mode(0o755);
    header
}

fn body(host: HostConfig) -> ContainerCreateBody {
    ContainerCreateBody {
        image: Some("busybox:test".to_owned()),
        host_config: Some(HostConfig { network_mode: Some("none".to_owned()), ..host }),
        ..Default::default()
    }
}

fn sh(script: &str) -> Option<Vec<String>> {
    Some(["sh", "-c", script].map(str::to_owned).to_vec())
}

fn strings(list: &[&str]) -> Option<Vec<String>> {
    Some(list.iter().map(|item| (*item).to_owned()).collect())
}

async fn wait(engine: &Engine, name: &str) -> i64 {
    let ended = tokio::time::timeout(TIMEOUT, engine.wait(name, WaitCondition::Ended)).await;
    ended.expect("the container ends in time").expect("wait").status_code
}

async fn logs(engine: &Engine, name: &str, source: LogSource) -> String {
    let entries = engine.logs(name, LogOptions::default()).expect("logs");
    let mut entries = std::pin::pin!(entries);
    let mut text = String::new();
    while let Some(entry) = entries.next().await {
        let entry = entry.expect("entry");
        if entry.source == source {
            text.push_str(&String::from_utf8_lossy(&entry.line));
        }
    }
    text
}

async fn until<T>(what: &str, mut check: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if let Some(found) = check() {
            return found;
        }
        assert!(Instant::now() < deadline, "timed out waiting for {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

fn pid(engine: &Engine, name: &str) -> i64 {
    engine.inspect(name).expect("inspect").state.and_then(|s| s.pid).unwrap_or(0)
}

#[tokio::test(flavor = "multi_thread")]
async fn runs_to_the_end() {
    let Some(fixture) = Fixture::open().await else { return };
    let script = "echo out; echo err >&2; exit 3";
    let (code, out) = fixture.run("c1", script, HostConfig::default()).await;
    assert_eq!((code, out.as_str()), (3, "out\n"));
    assert_eq!(logs(&fixture.engine, "c1", LogSource::Stderr).await, "err\n");
    let state = fixture.engine.inspect("c1").expect("inspect").state.expect("state");
    assert_eq!(state.exit_code, Some(3));
    assert_eq!(state.status.map(|s| s.to_string()).as_deref(), Some("exited"));
    // It can start again, and its log continues.
    assert_eq!(fixture.finish("c1").await, (3, "out\nout\n".to_owned()));
    fixture.engine.remove("c1", false, false).await.expect("remove");
    let missing = fixture.engine.inspect("c1").expect_err("it is gone");
    assert_eq!(missing.to_string(), "No such container: c1");
    assert_eq!(missing.class(), ErrorClass::NotFound);
}

#[tokio::test(flavor = "multi_thread")]
async fn containers_get_the_same_environment_as_in_docker() {
    let Some(fixture) = Fixture::open().await else { return };
    let look = "id; hostname; echo $HOME $PATH; pwd; grep -E '^(CapEff|CapBnd|Seccomp|NoNewPrivs):' /proc/self/status; \
                touch /x && echo rw || echo ro; cat /proc/kcore | head -c1 | wc -c; cat /etc/hostname; ls /dev | grep -c ^null$; \
                cat /proc/1/cmdline | head -c 2; echo; ulimit -n; cat /etc/resolv.conf >/dev/null && echo resolv.conf";
    let config = ContainerCreateBody {
        cmd: sh(look),
        hostname: Some("web1".to_owned()),
        working_dir: Some("/work/dir".to_owned()),
        env: strings(&["A=1"]),
        ..body(HostConfig {
            ulimits: Some(vec![ResourcesUlimits {
                name: Some("nofile".to_owned()),
                soft: Some(123),
                hard: Some(456),
            }]),
            ..HostConfig::default()
        })
    };
    fixture.create_with("plain", config.clone()).await;
    let (code, out) = fixture.finish("plain").await;
    let lines: Vec<&str> = out.lines().collect();
    assert_eq!(
        lines,
        [
            "uid=0(root) gid=0(root) groups=0(root)",
            "web1",
            "/root /usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
            "/work/dir",
            "CapEff:\t00000000a80425fb",
            "CapBnd:\t00000000a80425fb",
            "NoNewPrivs:\t0",
            "Seccomp:\t2",
            "rw",
            "0",
            "web1",
            "1",
            "sh",
            "123",
            "resolv.conf",
        ],
        "exit code {code}"
    );
    let as_user = ContainerCreateBody {
        cmd: sh(
            "id; echo $HOME; grep -E '^(CapEff|CapBnd):' /proc/self/status; touch /tmp/x || echo denied",
        ),
        user: Some("web".to_owned()),
        ..body(HostConfig { group_add: strings(&["88"]), ..HostConfig::default() })
    };
    fixture.create_with("user", as_user).await;
    let (_, out) = fixture.finish("user").await;
    let expect = "uid=33(web) gid=34(web) groups=34(web),77(extra),88\n/srv\n\
                  CapEff:\t0000000000000000\nCapBnd:\t00000000a80425fb\ndenied\n";
    assert_eq!(out, expect);
    let mut on_host = body(HostConfig::default());
    on_host.cmd = sh("hostname; cat /etc/hostname");
    on_host.host_config.get_or_insert_default().network_mode = Some("host".to_owned());
    fixture.create_with("on-host", on_host).await;
    let (_, out) = fixture.finish("on-host").await;
    let host = nix::unistd::gethostname().expect("a name").into_string().expect("text");
    assert_eq!(out, format!("{host}\n{host}\n"));
    let strict = HostConfig {
        readonly_rootfs: Some(true),
        cap_drop: strings(&["ALL"]),
        cap_add: strings(&["NET_ADMIN"]),
        security_opt: strings(&["seccomp=unconfined", "no-new-privileges"]),
        ..HostConfig::default()
    };
    let script = "grep -E '^(CapEff|Seccomp|NoNewPrivs):' /proc/self/status; touch /x || echo ro";
    let (_, out) = fixture.run("strict", script, strict).await;
    assert_eq!(out, "CapEff:\t0000000000001000\nNoNewPrivs:\t1\nSeccomp:\t0\nro\n");
    let privileged = HostConfig { privileged: Some(true), ..HostConfig::default() };
    let script =
        "mkdir /m && mount -t tmpfs none /m && echo mounted; grep Seccomp: /proc/self/status";
    let (_, out) = fixture.run("privileged", script, privileged).await;
    assert_eq!(out, "mounted\nSeccomp:\t0\n");
    let script = "mkdir /m; mount -t tmpfs none /m 2>/dev/null || echo refused";
    let (_, out) = fixture.run("unprivileged", script, HostConfig::default()).await;
    assert_eq!(out, "refused\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_a_command_that_cannot_run() {
    let Some(fixture) = Fixture::open().await else { return };
    for (name, command, code, message) in [
        ("missing", "nope", 127, "exec: \"nope\": executable file not found in $PATH"),
        ("absent", "/nope", 127, "exec: \"/nope\": stat /nope: no such file or directory"),
        ("denied", "/etc/passwd", 126, "exec: \"/etc/passwd\": permission denied"),
    ] {
        let config =
            ContainerCreateBody { cmd: strings(&[command]), ..body(HostConfig::default()) };
        fixture.create_with(name, config).await;
        let error = fixture.engine.start(name).await.expect_err("must not start");
        assert_eq!(error.class(), ErrorClass::InvalidParameter);
        let text = error.to_string();
        assert!(text.contains("OCI runtime create failed") && text.contains(message), "{text}");
        let state = fixture.engine.inspect(name).expect("inspect").state.expect("state");
        assert_eq!(state.exit_code, Some(code));
        assert_eq!(state.status.map(|s| s.to_string()).as_deref(), Some("created"));
    }
    let host = HostConfig { auto_remove: Some(true), ..HostConfig::default() };
    let config = ContainerCreateBody { cmd: strings(&["/nope"]), ..body(host) };
    fixture.create_with("gone", config).await;
    let removed = fixture.engine.wait("gone", WaitCondition::Removed);
    let (removed, started) = tokio::join!(removed, fixture.engine.start("gone"));
    assert!(started.is_err());
    let removed = removed.expect("an answer");
    assert_eq!(
        (removed.status_code, removed.error),
        (127, None),
        "only the start reports the error"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn enforces_limits() {
    let Some(fixture) = Fixture::open().await else { return };
    let small = HostConfig {
        memory: Some(16 << 20),
        memory_swap: Some(16 << 20),
        pids_limit: Some(20),
        ..HostConfig::default()
    };
    let hungry = "a=x; while true; do a=$a$a; done";
    let (code, _) = fixture.run("hungry", hungry, small.clone()).await;
    let state = fixture.engine.inspect("hungry").expect("inspect").state.expect("state");
    assert_eq!((code, state.oom_killed), (137, Some(true)));
    let many = "for i in 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20 21 22; do sleep 1000 & done; echo done";
    let (_, out) = fixture.run("many", many, small).await;
    assert_eq!(out, "", "the limit on processes must have ended the script");
}

#[tokio::test(flavor = "multi_thread")]
async fn mounts_binds_volumes_and_tmpfs() {
    let Some(fixture) = Fixture::open().await else { return };
    let shared = fixture.directory.path().join("shared");
    std::fs::create_dir(&shared).expect("directory");
    std::fs::write(shared.join("file"), "host").expect("file");
    let host = HostConfig {
        binds: Some(vec![format!("{}:/shared:ro", shared.display()), "named:/data".to_owned()]),
        tmpfs: Some(HashMap::from([("/scratch".to_owned(), "size=1m,mode=1777".to_owned())])),
        mounts: Some(vec![Mount {
            typ: Some(MountType::VOLUME),
            target: Some("/anonymous".to_owned()),
            ..Mount::default()
        }]),
        ..HostConfig::default()
    };
    let script = "cat /shared/file; touch /shared/x 2>/dev/null || echo ' ro'; cat /data/from-image; \
                  echo more > /data/more; grep -c ' /scratch tmpfs' /proc/mounts; touch /anonymous/x && echo ok";
    let (code, out) = fixture.run("mounts", script, host).await;
    assert_eq!((code, out.as_str()), (0, "host ro\nimage1\nok\n"));
    let again = HostConfig { binds: strings(&["named:/other"]), ..HostConfig::default() };
    let (_, out) = fixture.run("again", "cat /other/more", again).await;
    assert_eq!(out, "more\n");
    let mounts = fixture.engine.inspect("mounts").expect("inspect").mounts.expect("mounts");
    let mut shown: Vec<_> = mounts.iter().filter_map(|m| m.destination.as_deref()).collect();
    shown.sort_unstable();
    // Mounts of `--tmpfs` appear in the host configuration instead.
    assert_eq!(shown, ["/anonymous", "/data", "/shared"]);
    let anonymous = mounts.iter().find(|m| m.destination.as_deref() == Some("/anonymous"));
    let anonymous = anonymous.and_then(|m| m.name.clone()).expect("a name");
    fixture.engine.remove("mounts", false, true).await.expect("remove");
    assert!(fixture.engine.volumes().local().inspect(&anonymous).is_err());
    assert!(fixture.engine.volumes().local().inspect("named").is_ok());
}

/// A small file system with one kind of mount propagation. Dropping it unmounts it and everything on it.
struct Disk(PathBuf);

impl Disk {
    fn new(path: PathBuf, propagation: MsFlags) -> Self {
        std::fs::create_dir(&path).expect("directory");
        mount_tmpfs(&path);
        let disk = Self(path);
        mount(None::<&str>, &disk.0, None::<&str>, propagation, None::<&str>).expect("propagation");
        disk
    }

    /// A disk of 8 MiB.
    fn small(path: PathBuf) -> Self {
        let disk = Self::new(path, MsFlags::MS_PRIVATE);
        let size = Some("size=8m");
        mount(None::<&str>, &disk.0, None::<&str>, MsFlags::MS_REMOUNT, size).expect("small");
        disk
    }

    fn directories(&self, names: &[&str]) {
        names.iter().for_each(|name| std::fs::create_dir(self.0.join(name)).expect("directory"));
    }

    fn has(&self, name: &str) -> bool {
        self.0.join(name).exists()
    }

    /// The argument that binds a path on this disk.
    fn bind(&self, name: &str, to: &str) -> String {
        format!("{}:{to}", self.0.join(name).display())
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = umount2(&self.0, MntFlags::MNT_DETACH);
    }
}

fn mount_tmpfs(path: &Path) {
    mount(Some("tmpfs"), path, Some("tmpfs"), MsFlags::empty(), None::<&str>).expect("mount");
}

#[tokio::test(flavor = "multi_thread")]
async fn removes_containers_and_images_on_a_full_disk() {
    let Some(fixture) = Fixture::open().await else { return };
    let directory = fixture.directory.path().join("small");
    std::fs::create_dir(&directory).expect("directory");
    let disk = Disk::small(directory.join("data"));
    let fill = || std::io::copy(&mut std::io::repeat(0), &mut append(&disk.0.join("filler")));
    let engine = open(&directory).await;
    import_busybox(&engine).await;
    for name in ["stopped", "killed", "removed"] {
        let policy = RestartPolicy {
            name: Some(RestartPolicyNameEnum::UNLESS_STOPPED),
            maximum_retry_count: None,
        };
        let host = HostConfig { restart_policy: Some(policy), ..HostConfig::default() };
        let body = ContainerCreateBody { cmd: sh("sleep 1000"), ..body(host) };
        engine.create(Some(name.to_owned()), body).await.expect("create");
        engine.start(name).await.expect("start");
    }
    fill().expect_err("a full disk");
    engine.stop("stopped", &StopOptions::within(Some(0))).await.expect("stop");
    engine.kill("killed", None).await.expect("kill");
    engine.remove("removed", true, true).await.expect("remove");
    fill().expect_err("a full disk");
    engine.remove("killed", false, true).await.expect("remove");
    fill().expect_err("a full disk");
    let force = RemoveOptions { force: true, ..RemoveOptions::default() };
    engine.images().remove("busybox:test", force, &|_| Vec::new()).expect("remove the image");
    fill().expect_err("a full disk");
    let is_gone = |engine: &Engine| {
        assert!(engine.images().resolve("busybox:test").is_err());
        assert!(engine.inspect("killed").is_err() && engine.inspect("removed").is_err());
    };
    is_gone(&engine);
    is_gone(&open(&directory).await);

    std::fs::remove_file(disk.0.join("filler")).expect("remove");
    let id = engine.inspect("stopped").expect("inspect").id.expect("an ID");
    let record = disk.0.join("containers").join(id).join("config.json");
    until("the record to be saved", || {
        let record = std::fs::read_to_string(&record).expect("record");
        record.contains(r#""manually_stopped":true"#).then_some(())
    })
    .await;
    engine.remove("stopped", false, true).await.expect("remove");
}

fn append(path: &Path) -> std::fs::File {
    std::fs::File::options().append(true).create(true).open(path).expect("open")
}

#[tokio::test(flavor = "multi_thread")]
async fn mounts_propagate_as_configured() {
    let Some(fixture) = Fixture::open().await else { return };
    let runtimes = ["swarm", "runc"];
    let present = |runtime: &&str| *runtime != "runc" || Path::new("/usr/sbin/runc").exists();
    for runtime in runtimes.into_iter().filter(present) {
        let disk = Disk::new(fixture.directory.path().join(runtime), MsFlags::MS_SHARED);
        disk.directories(&["late", "default", "rslave", "rshared"]);
        let name = |kind: &str| format!("{runtime}-{kind}");
        for (kind, target) in
            [("default", "/disk"), ("rslave", "/disk:rslave"), ("rshared", "/disk:rshared")]
        {
            let script = format!(
                "mount -t tmpfs none /disk/{kind}; touch /disk/{kind}/inside /disk/{kind}-ready; \
                 until test -e /disk/go; do sleep 0.02; done; ls /disk/late"
            );
            let host = HostConfig {
                binds: Some(vec![disk.bind("", target)]),
                cap_add: strings(&["SYS_ADMIN"]),
                runtime: Some(runtime.to_owned()),
                ..HostConfig::default()
            };
            fixture.create(&name(kind), &script, host).await;
            fixture.engine.start(&name(kind)).await.expect("start");
            until("its mount", || disk.has(&format!("{kind}-ready")).then_some(())).await;
            assert_eq!(disk.has(&format!("{kind}/inside")), kind == "rshared", "{runtime} {kind}");
        }
        mount_tmpfs(&disk.0.join("late"));
        std::fs::write(disk.0.join("late/outside"), "").expect("file");
        std::fs::write(disk.0.join("go"), "").expect("file");
        for (kind, seen) in [("default", ""), ("rslave", "outside\n"), ("rshared", "outside\n")] {
            wait(&fixture.engine, &name(kind)).await;
            let out = logs(&fixture.engine, &name(kind), LogSource::Stdout).await;
            assert_eq!(out, seen, "{runtime} {kind}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_shared_binds_propagate_mounts_to_the_host() {
    let Some(fixture) = Fixture::open().await else { return };
    let disk = Disk::new(fixture.directory.path().join("disk"), MsFlags::MS_SHARED);
    disk.directories(&["shared", "shared/below", "shared/own", "plain", "plain/below", "other"]);
    std::fs::write(disk.0.join("other/file"), "").expect("file");
    let binds = vec![
        disk.bind("shared", "/shared:rshared"),
        disk.bind("shared", "/fixed:ro,rshared"),
        disk.bind("plain", "/plain"),
        disk.bind("other", "/plain/below"),
        disk.bind("other", "/shared/below:ro"),
    ];
    let script = "ls /plain/below below; touch /fixed/x 2>/dev/null || echo ro; \
                  touch below/x 2>/dev/null || echo ro; mount -t tmpfs none own; touch own/inside";
    let body = ContainerCreateBody {
        cmd: sh(script),
        working_dir: Some("/shared".to_owned()),
        ..body(HostConfig { binds: Some(binds), privileged: Some(true), ..HostConfig::default() })
    };
    fixture.create_with("mixed", body).await;
    let (code, out) = fixture.finish("mixed").await;
    assert_eq!((code, out.as_str()), (0, "/plain/below:\nfile\n\nbelow:\nfile\nro\nro\n"));
    assert!(disk.has("shared/own/inside"));
    assert!(!disk.has("plain/below/file"), "a private bind must keep what is mounted on it");
}

/// Otherwise a container that sees the whole disk would keep other containers' mounts after they end.
#[tokio::test(flavor = "multi_thread")]
async fn binds_of_the_engine_s_own_directory_follow_its_mounts() {
    let Some(fixture) = Fixture::open().await else { return };
    let disk = Disk::new(fixture.directory.path().join("disk"), MsFlags::MS_SHARED);
    let engine = open(&disk.0).await;
    import_busybox(&engine).await;
    for (name, source, expect) in [
        ("above", disk.0.clone(), "rslave"),
        ("below", disk.0.join("data/overlay"), "rslave"),
        ("beside", disk.0.join("exec"), "rprivate"),
    ] {
        let binds = Some(vec![format!("{}:/seen", source.display())]);
        let body = ContainerCreateBody {
            cmd: sh("test -e /seen"),
            user: Some("web".to_owned()),
            ..body(HostConfig { binds, ..HostConfig::default() })
        };
        engine.create(Some(name.to_owned()), body).await.expect("create");
        engine.start(name).await.expect("start");
        assert_eq!(wait(&engine, name).await, 0);
        let mounts = engine.inspect(name).expect("inspect").mounts.unwrap_or_default();
        assert_eq!(mounts[0].propagation.as_deref(), Some(expect), "{name}");
        engine.remove(name, false, true).await.expect("remove");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn propagation_requires_a_source_that_supports_it() {
    let Some(fixture) = Fixture::open().await else { return };
    let disk = Disk::new(fixture.directory.path().join("a disk"), MsFlags::MS_PRIVATE);
    disk.directories(&["folder"]);
    for (mode, lack) in [("rshared", "shared"), ("slave", "shared or slave")] {
        let binds = Some(vec![disk.bind("folder", &format!("/disk:{mode}"))]);
        fixture.create(mode, "true", HostConfig { binds, ..HostConfig::default() }).await;
        let error = fixture.engine.start(mode).await.expect_err("must not start");
        let shown = disk.0.display();
        let expect =
            format!("path {shown}/folder is mounted on {shown} but it is not a {lack} mount");
        assert_eq!(error.to_string(), expect);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn stops_and_restarts() {
    let Some(fixture) = Fixture::open().await else { return };
    let polite = "trap 'exit 7' TERM; echo ready; while true; do sleep 0.05; done";
    fixture.create("polite", polite, HostConfig::default()).await;
    fixture.engine.start("polite").await.expect("start");
    let followed = LogOptions { follow: true, ..LogOptions::default() };
    let mut entries = Box::pin(fixture.engine.logs("polite", followed).expect("logs"));
    let first = tokio::time::timeout(TIMEOUT, entries.next()).await.expect("in time");
    assert_eq!(first.expect("an entry").expect("entry").line.as_ref(), b"ready\n");
    let again = fixture.engine.start("polite").await.expect_err("it runs");
    assert_eq!(again.class(), ErrorClass::NotModified);
    fixture.engine.stop("polite", &StopOptions::within(None)).await.expect("stop");
    assert_eq!(wait(&fixture.engine, "polite").await, 7);
    assert!(entries.next().await.is_none(), "following ends with the container");
    // PID 1 without a handler ignores SIGTERM. Our init forwards the signal to a child, which does not ignore it.
    let host = HostConfig { init: Some(true), ..HostConfig::default() };
    fixture.create("init", "sleep 1000", host).await;
    fixture.engine.start("init").await.expect("start");
    let started = Instant::now();
    fixture.engine.stop("init", &StopOptions::within(Some(15))).await.expect("stop");
    assert!(started.elapsed() < Duration::from_secs(10));
    assert_eq!(wait(&fixture.engine, "init").await, 143);
    fixture.create("stubborn", "sleep 1000", HostConfig::default()).await;
    fixture.engine.start("stubborn").await.expect("start");
    fixture.engine.stop("stubborn", &StopOptions::within(Some(0))).await.expect("stop");
    assert_eq!(wait(&fixture.engine, "stubborn").await, 137);
    let policy = RestartPolicy {
        name: Some(RestartPolicyNameEnum::ON_FAILURE),
        maximum_retry_count: Some(2),
    };
    let host = HostConfig { restart_policy: Some(policy), ..HostConfig::default() };
    let (code, out) = fixture.run("failing", "echo try; exit 1", host).await;
    assert_eq!((code, out.as_str()), (1, "try\ntry\ntry\n"));
    let restarts = fixture.engine.inspect("failing").expect("inspect").restart_count;
    assert_eq!(restarts, Some(2));
}

#[tokio::test(flavor = "multi_thread")]
async fn init_reveals_nothing_about_the_host() {
    let Some(fixture) = Fixture::open().await else { return };
    let look = ["cat", "/proc/1/comm", "/proc/1/cmdline"];
    let command_line = "docker-init\n/sbin/docker-init\0--\0cat\0/proc/1/comm\0/proc/1/cmdline\0";
    let long = "x".repeat(5000);
    for (name, more) in [("short", None), ("long", Some(long.as_str()))] {
        let cmd: Vec<&str> = look.into_iter().chain(more).collect();
        let host = HostConfig { init: Some(true), ..HostConfig::default() };
        fixture.create_with(name, ContainerCreateBody { cmd: strings(&cmd), ..body(host) }).await;
        let (_, out) = fixture.finish(name).await;
        let rest = out.strip_prefix(command_line);
        let rest = rest.unwrap_or_else(|| panic!("{name}: {out:?}")).trim_end_matches('\0');
        assert!(rest.len() < long.len() && long.starts_with(rest), "{name}: {out:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn allocates_a_terminal() {
    let Some(fixture) = Fixture::open().await else { return };
    for runtime in ["", "runc"] {
        if !runtime.is_empty() && !Path::new("/usr/sbin/runc").exists() {
            continue;
        }
        let name = format!("tty{runtime}");
        let config = ContainerCreateBody {
            cmd: sh("test -t 0 && test -t 1 && echo terminal $TERM; exit 6"),
            tty: Some(true),
            ..body(HostConfig { runtime: Some(runtime.to_owned()), ..HostConfig::default() })
        };
        fixture.create_with(&name, config).await;
        assert_eq!(fixture.finish(&name).await, (6, "terminal xterm\r\n".to_owned()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rotates_logs() {
    let Some(fixture) = Fixture::open().await else { return };
    let options = [("max-size", "10k"), ("max-file", "2")];
    let options = options.map(|(k, v)| (k.to_owned(), v.to_owned()));
    let host = HostConfig {
        log_config: Some(HostConfigLogConfig {
            typ: Some("json-file".to_owned()),
            config: Some(options.into_iter().collect()),
        }),
        ..HostConfig::default()
    };
    let script = "i=0; while [ $i -lt 500 ]; do echo line $i; i=$((i+1)); done";
    let (_, out) = fixture.run("chatty", script, host).await;
    assert!(out.ends_with("line 499\n") && !out.contains("line 1\n"), "{out}");
    let path = fixture.engine.inspect("chatty").expect("inspect").log_path.expect("path");
    assert!(std::fs::metadata(format!("{path}.1")).is_ok_and(|m| m.len() <= 10_240));
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_a_log_only_as_fast_as_it_is_consumed() {
    let Some(fixture) = Fixture::open().await else { return };
    fixture.create("talker", "true", HostConfig::default()).await;
    let path = fixture.engine.inspect("talker").expect("inspect").log_path.expect("path");
    let line = r#"{"log":"y\n","stream":"stdout","time":"2026-01-01T00:00:00.000000000Z"}"#;
    std::fs::write(&path, format!("{line}\n").repeat(100_000)).expect("write");
    let mut entries = Box::pin(fixture.engine.logs("talker", LogOptions::default()).expect("logs"));
    assert!(entries.next().await.is_some_and(|entry| entry.is_ok()));
    let read = read_position(&path).expect("the log is open");
    assert!(read < 1 << 20, "{read} bytes were read for one line");
    drop(entries);
    until("the log to be closed", || read_position(&path).is_none().then_some(())).await;
}

/// How far this process has read a file that it has open.
fn read_position(path: &str) -> Option<u64> {
    let open = std::fs::read_dir("/proc/self/fd").expect("open files").flatten();
    let mut open =
        open.filter(|fd| std::fs::read_link(fd.path()).is_ok_and(|p| p == Path::new(path)));
    let info = Path::new("/proc/self/fdinfo").join(open.next()?.file_name());
    let info = std::fs::read_to_string(info).ok()?;
    info.lines().next()?.strip_prefix("pos:")?.trim().parse().ok()
}

#[tokio::test(flavor = "multi_thread")]
async fn containers_survive_the_daemon() {
    let Some(fixture) = Fixture::open().await else { return };
    let script = "echo started; while [ ! -e /tmp/end ]; do sleep 0.05; done; echo ending; exit 5";
    fixture.create("survivor", script, HostConfig::default()).await;
    let directory = fixture.directory.path();
    let mut daemon = std::process::Command::new(HELPER)
        .arg("daemon")
        .args([directory.as_os_str(), "survivor".as_ref()])
        .spawn()
        .expect("spawn");
    until("the daemon", || {
        assert!(!directory.join("failed").exists(), "the daemon failed");
        directory.join("started").exists().then_some(())
    })
    .await;
    daemon.kill().expect("kill -9");
    daemon.wait().expect("wait");
    let successor = open(directory).await;
    let first = pid(&successor, "survivor");
    assert!(first > 0 && Path::new(&format!("/proc/{first}")).exists());
    drop(successor);
    let third = open(directory).await;
    assert_eq!(pid(&third, "survivor"), first);

    let merged = third.inspect("survivor").expect("inspect").graph_driver.expect("driver");
    std::fs::write(Path::new(&merged.data["MergedDir"]).join("tmp/end"), "").expect("write");
    assert_eq!(wait(&third, "survivor").await, 5);
    assert_eq!(logs(&third, "survivor", LogSource::Stdout).await, "started\nending\n");
    ends_without_a_daemon(directory).await;
    third.remove("survivor", true, true).await.expect("remove");
    fixture.engine.remove("survivor", true, true).await.ok();
}

/// The engines above still know the container, but none of them watches its second run.
async fn ends_without_a_daemon(directory: &Path) {
    std::fs::remove_file(directory.join("started")).expect("remove");
    let mut daemon = std::process::Command::new(HELPER)
        .arg("daemon")
        .args([directory.as_os_str(), "survivor".as_ref()])
        .spawn()
        .expect("spawn");
    until("the daemon", || directory.join("started").exists().then_some(())).await;
    daemon.kill().expect("kill -9");
    daemon.wait().expect("wait");
    let engine = open(directory).await;
    let state = engine.inspect("survivor").expect("inspect").state.expect("state");
    // /tmp/end still exists, so the container ended by itself, either before or after the adoption.
    let code = if state.running == Some(true) {
        wait(&engine, "survivor").await
    } else {
        state.exit_code.unwrap_or(0)
    };
    assert_eq!(code, 5);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_ends_with_its_shim() {
    let Some(fixture) = Fixture::open().await else { return };
    fixture.create("orphan", "sleep 1000", HostConfig::default()).await;
    fixture.engine.start("orphan").await.expect("start");
    let init = pid(&fixture.engine, "orphan");
    let shim = parent(init).parse().expect("the shim's PID");
    nix::sys::signal::kill(nix::unistd::Pid::from_raw(shim), nix::sys::signal::Signal::SIGKILL)
        .expect("kill");
    assert_eq!(wait(&fixture.engine, "orphan").await, 255);
    until("the end of the container", || parent(init).is_empty().then_some(())).await;
}

/// The parent's PID; empty if there is no such process.
fn parent(pid: i64) -> String {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let zombie = status.lines().any(|l| l.starts_with("State:\tZ"));
    let parent =
        status.lines().find_map(|l| l.strip_prefix("PPid:")).unwrap_or("").trim().to_owned();
    if zombie { String::new() } else { parent }
}

/// Runs in its own network namespace. Threads inherit the namespace of the thread that creates them, so the runtime
/// starts after `unshare`.
#[test]
fn bridge_connects_containers() {
    if nix::unistd::geteuid().is_root() {
        nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).expect("unshare");
    }
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    runtime.expect("runtime").block_on(async {
        let Some(fixture) = Fixture::open_with(true).await else { return };
        let port = bollard_stubs::models::PortBinding {
            host_ip: None,
            host_port: Some("8080".to_owned()),
        };
        let host = HostConfig {
            network_mode: Some("bridge".to_owned()),
            port_bindings: Some(HashMap::from([("80/tcp".to_owned(), Some(vec![port]))])),
            ..HostConfig::default()
        };
        let script = "cat /etc/hosts; while true; do nc -l -p 80 -e /bin/busybox hostname; done";
        let config = ContainerCreateBody {
            cmd: sh(script),
            hostname: Some("server".to_owned()),
            host_config: Some(host),
            ..body(HostConfig::default())
        };
        fixture.create_with("server", config).await;
        fixture.engine.start("server").await.expect("start");
        let settings =
            fixture.engine.inspect("server").expect("inspect").network_settings.expect("settings");
        let ip =
            settings.networks.expect("networks")["bridge"].ip_address.clone().expect("address");
        assert_eq!(ask(&format!("{ip}:80")).await, "server\n");
        let gateway = fixture.engine.networks().default_bridge().expect("bridge").gateway();
        assert_eq!(ask(&format!("{gateway}:8080")).await, "server\n");
        // The container may answer before its shim has read its output.
        let deadline = Instant::now() + TIMEOUT;
        let line = format!("{ip}\tserver");
        while !logs(&fixture.engine, "server", LogSource::Stdout).await.contains(&line) {
            assert!(Instant::now() < deadline, "no line {line:?}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        let listed =
            fixture.engine.listing().list(&swarm_engine::ListOptions::default()).expect("list");
        assert_eq!(listed[0].ports.as_ref().and_then(|p| p[0].public_port), Some(8080));
        fixture.engine.stop("server", &StopOptions::within(Some(0))).await.expect("stop");
        assert!(
            fixture.engine.networks().default_bridge().expect("bridge").attachments().is_empty()
        );
    });
}

async fn ask(address: &str) -> String {
    use tokio::io::AsyncReadExt;
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let mut text = String::new();
        if let Ok(mut stream) = tokio::net::TcpStream::connect(address).await
            && stream.read_to_string(&mut text).await.is_ok()
            && !text.is_empty()
        {
            return text;
        }
        assert!(Instant::now() < deadline, "no answer from {address}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn runs_containers_with_an_external_runtime() {
    let Some(fixture) = Fixture::open().await else { return };
    if !require(Path::new("/usr/sbin/runc").exists(), "needs runc") {
        return;
    }
    let host = || HostConfig { runtime: Some("runc".to_owned()), ..HostConfig::default() };
    let script = "echo out; grep -E '^(CapEff|Seccomp):' /proc/self/status; exit 4";
    let (code, out) = fixture.run("runc", script, host()).await;
    assert_eq!((code, out.as_str()), (4, "out\nCapEff:\t00000000a80425fb\nSeccomp:\t2\n"));
    let config = ContainerCreateBody { cmd: strings(&["nope"]), ..body(host()) };
    fixture.create_with("runc-missing", config).await;
    let error = fixture.engine.start("runc-missing").await.expect_err("must not start");
    assert!(error.to_string().contains("executable file not found in $PATH"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn names_and_prefixes_resolve() {
    let Some(fixture) = Fixture::open().await else { return };
    let id = fixture.create("one", "true", HostConfig::default()).await;
    let other = fixture.create("two", "true", HostConfig::default()).await;
    for reference in ["one", "/one", &id, &id[..12]] {
        assert_eq!(fixture.engine.resolve(reference).expect("resolve").as_str(), id);
    }
    let taken = fixture.engine.create(Some("one".to_owned()), body_true()).await;
    let message = taken.expect_err("the name is taken").to_string();
    assert!(
        message.starts_with("Conflict. The container name \"/one\" is already in use by"),
        "{message}"
    );
    fixture.engine.rename("two", "three").await.expect("rename");
    assert_eq!(fixture.engine.resolve("three").expect("resolve").as_str(), other);
    let unknown = ContainerCreateBody { image: Some("nope".to_owned()), ..body_true() };
    let error = fixture.engine.create(None, unknown).await.expect_err("no such image");
    assert_eq!(error.class(), ErrorClass::NotFound);
    let all = swarm_engine::ListOptions { all: true, ..Default::default() };
    let names: Vec<_> = fixture
        .engine
        .listing()
        .list(&all)
        .expect("list")
        .into_iter()
        .flat_map(|c| c.names)
        .flatten()
        .collect();
    assert_eq!(names, ["/three", "/one"]);
    let pruned = fixture.engine.prune(&swarm_engine::ListOptions::default()).await.expect("prune");
    assert_eq!(pruned.deleted.len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_image_is_in_use_while_a_task_without_a_container_needs_it() {
    let Some(fixture) = Fixture::open().await else { return };
    let name = body_true().image.expect("an image");
    let id = fixture.engine.images().resolve(&name).expect("an image").id.clone();
    let needs = fixture.engine.task_needs();
    needs.add(swarm_engine::Need::Image(name));
    assert_eq!(fixture.engine.image_users_and_tasks(&id).len(), 1);
    needs.end();
    assert!(fixture.engine.image_users_and_tasks(&id).is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn creates_a_container_for_the_requested_platform() {
    let Some(fixture) = Fixture::open().await else { return };
    let own = Platform::host();
    let foreign = Platform::parse("linux/riscv64").expect("valid");
    let options = ImportOptions {
        name: Some(Reference::parse("foreign:latest").expect("valid")),
        platform: Some(foreign.clone()),
        ..ImportOptions::default()
    };
    fixture.engine.images().import_blocking([0; 1024].as_slice(), options).expect("import");
    let body = || ContainerCreateBody { image: Some("foreign".to_owned()), ..body_true() };
    let create = |platform| fixture.engine.create_for(platform, None, body());
    let error = create(Some(&own)).await.expect_err("another platform's");
    assert_eq!(error.class(), ErrorClass::NotFound);
    assert!(error.to_string().starts_with("image with reference foreign was found"), "{error}");
    let has_platform_warning = |warnings: &[String]| {
        warnings.iter().any(|w| w.starts_with("The requested image's platform (linux/riscv64)"))
    };
    assert!(!has_platform_warning(&create(Some(&foreign)).await.expect("create").warnings));
    assert!(has_platform_warning(&create(None).await.expect("create").warnings));
}

#[tokio::test(flavor = "multi_thread")]
async fn filters_show_stopped_containers_only_on_request() {
    let Some(fixture) = Fixture::open().await else { return };
    for name in ["web-1", "web-2", "db"] {
        fixture.create_with(name, body_true()).await;
    }
    assert_eq!(fixture.finish("db").await.0, 0);
    let list = |all: bool, filters: &[(&str, &str)]| {
        let filters = filters.iter().map(|(k, v)| ((*k).to_owned(), strings(&[v]).expect("one")));
        let filters = filters.collect();
        let options = swarm_engine::ListOptions { all, filters, ..Default::default() };
        let listed = fixture.engine.listing().list(&options).map_err(|error| error.to_string())?;
        Ok::<_, String>(listed.into_iter().flat_map(|c| c.names).flatten().collect::<String>())
    };
    for (filter, running, all) in [
        (("since", "web-1"), "", "/db/web-2"),
        (("before", "db"), "", "/web-2/web-1"),
        (("exited", "0"), "", "/db"),
        (("status", "exited"), "/db", "/db"),
        (("name", "^/?web-[0-9]$"), "", "/web-2/web-1"),
        (("id", ""), "", ""),
        (("is-task", "false"), "", "/db/web-2/web-1"),
        (("isolation", "x"), "", "/db/web-2/web-1"),
    ] {
        assert_eq!(list(false, &[filter]).as_deref(), Ok(running), "{filter:?}");
        assert_eq!(list(true, &[filter]).as_deref(), Ok(all), "{filter:?}");
    }
    for filter in [("status", "up"), ("health", "bad"), ("exited", "x"), ("is-task", "x")] {
        let refused = list(true, &[filter]).expect_err("refused");
        assert!(refused.contains(&format!("{}={}", filter.0, filter.1)), "{refused}");
    }
    let until = HashMap::from([("until".to_owned(), vec!["yesterday".to_owned()])]);
    let options = swarm_engine::ListOptions { filters: until, ..Default::default() };
    fixture.engine.prune(&options).await.expect_err("not a time");
    assert_eq!(list(true, &[]).as_deref(), Ok("/db/web-2/web-1"));
}

#[tokio::test(flavor = "multi_thread")]
async fn any_user_may_bind_any_port_in_a_private_network() {
    let Some(fixture) = Fixture::open().await else { return };
    let script = "cat /proc/sys/net/ipv4/ip_unprivileged_port_start";
    assert_eq!(fixture.run("own", script, HostConfig::default()).await, (0, "0\n".to_owned()));
    let sysctls = [("net.ipv4.ip_unprivileged_port_start".to_owned(), "500".to_owned())];
    let set = HostConfig { sysctls: Some(sysctls.into()), ..Default::default() };
    assert_eq!(fixture.run("set", script, set).await, (0, "500\n".to_owned()));
}

fn body_true() -> ContainerCreateBody {
    ContainerCreateBody { cmd: sh("true"), ..body(HostConfig::default()) }
}

#[tokio::test(flavor = "multi_thread")]
async fn starts_and_removes_many_containers_at_once() {
    let Some(fixture) = Fixture::open().await else { return };
    let started = Instant::now();
    let starts = (0..30).map(|n| {
        let fixture = &fixture;
        async move {
            let name = format!("many{n}");
            fixture.create(&name, "sleep 1000", HostConfig::default()).await;
            fixture.engine.start(&name).await.expect("start");
        }
    });
    futures::future::join_all(starts).await;
    eprintln!("30 containers started in {:?}", started.elapsed());
    let running =
        fixture.engine.listing().list(&swarm_engine::ListOptions::default()).expect("list");
    assert_eq!(running.len(), 30);
    let ends = (0..30).map(|n| {
        let fixture = &fixture;
        async move { fixture.engine.remove(&format!("many{n}"), true, true).await.expect("remove") }
    });
    futures::future::join_all(ends).await;
    let all = swarm_engine::ListOptions { all: true, ..Default::default() };
    assert!(fixture.engine.listing().list(&all).expect("list").is_empty());
    let overlays =
        std::fs::read_dir(fixture.directory.path().join("data/overlay")).expect("overlays");
    assert_eq!(overlays.count(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn containers_cannot_reach_the_daemon_s_executable_or_files() {
    let Some(fixture) = Fixture::open().await else { return };
    // A file that a library left open without close-on-exec.
    let leaked = std::fs::File::open("/etc/passwd").expect("a file");
    nix::fcntl::fcntl(&leaked, nix::fcntl::FcntlArg::F_SETFD(nix::fcntl::FdFlag::empty()))
        .expect("a flag");
    // With --init, PID 1 is our executable, and this capability allows the container to inspect it.
    let host =
        HostConfig { init: Some(true), cap_add: strings(&["SYS_PTRACE"]), ..Default::default() };
    let script = "ls -l /proc/1/exe; (: >> /proc/1/exe) 2>&1; ls /proc/self/fd /proc/1/fd";
    let (_, out) = fixture.run("init", script, host).await;
    assert!(out.contains("/engine-test-helper"), "{out}");
    assert!(out.contains("Read-only file system"), "{out}");
    assert!(!out.contains("Text file busy"), "{out}");
    // Each process has the standard streams, and `ls` also has the directory that it reads.
    let files = |text: &str| text.lines().filter(|line| line.parse::<u32>().is_ok()).count();
    assert_eq!(files(&out), 4 + 3, "{out}");
    // An image can run our executable as the container's program, with its own loader.
    let libraries =
        ["/lib", "/lib64", "/usr/lib"].map(|directory| format!("{directory}:{directory}:ro"));
    let host = HostConfig { binds: Some(libraries.to_vec()), ..Default::default() };
    let cmd = strings(&["/proc/self/exe", "write-to-itself"]);
    fixture.create_with("itself", ContainerCreateBody { cmd, ..body(host) }).await;
    let (_, out) = fixture.finish("itself").await;
    assert_eq!(out, "Read-only file system (os error 30)\n");
    // A health check enters a running container.
    let test = strings(&["CMD-SHELL", "ls /proc/self/fd > /new && mv /new /seen"]);
    let health = bollard_stubs::models::HealthConfig {
        test,
        interval: Some(10_000_000),
        ..Default::default()
    };
    let checked = ContainerCreateBody {
        cmd: sh("until test -s /seen; do sleep 0.1; done; sleep 0.2; cat /seen"),
        healthcheck: Some(health),
        ..body(HostConfig::default())
    };
    fixture.create_with("checked", checked).await;
    let (_, out) = fixture.finish("checked").await;
    assert_eq!(files(&out), 4, "{out}");
    drop(leaked);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_start_that_waits_for_the_host_delays_no_other_task() {
    let Some(fixture) = Fixture::open().await else { return };
    let device = DeviceRequest {
        driver: Some("cdi".to_owned()),
        device_ids: Some(vec!["example.com/device=one".to_owned()]),
        ..Default::default()
    };
    let host = HostConfig { device_requests: Some(vec![device]), ..Default::default() };
    fixture.create("slow", "true", host).await;
    let directory = fixture.directory.path().join("cdi");
    let pipe = directory.join("slow.json");
    std::fs::create_dir(&directory).expect("a directory");
    nix::unistd::mkfifo(&pipe, nix::sys::stat::Mode::S_IRWXU).expect("a pipe");

    let engine = fixture.engine.clone();
    let start = tokio::spawn(async move { engine.start("slow").await });
    // This returns when the start reads the pipe, which it does until the writer is dropped.
    let writer = std::fs::File::create(&pipe).expect("open the pipe");
    let (sender, receiver) = std::sync::mpsc::channel();
    tokio::spawn(async move { sender.send(()) });
    let has_run = receiver.recv_timeout(TIMEOUT).is_ok();
    drop(writer);
    start.await.expect("no panic").expect_err("the device is unknown");
    assert!(has_run, "the start blocked the runtime");
}
