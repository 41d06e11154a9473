//! Volume and log plugins, on a socket and managed. The plugin is `data/plugin.py`.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use serde_json::json;
use swarm_e2e::{
    IMAGE, PATIENCE, await_output, await_spread, can_run, load_image, request, single, swarm,
};
use swarm_testkit::{
    Daemon, Engine, Host, Lab, Output, StockEngine, require, require_command, wait_until,
};

use crate::images::registry::Registry;

const PYTHON: &str = "/usr/bin/python3";
const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/data/plugin.py");

fn can_run_plugins() -> bool {
    can_run() && require(Path::new(PYTHON).exists(), "python3 is missing")
}

#[track_caller]
fn refuses(engine: &impl Engine, line: &str, why: &str) {
    let error = engine.docker_line(line).refused();
    assert!(error.contains(why), "{line}: {error}");
}

/// A dockerd that finds sockets where our daemons of a lab do.
fn stock(lab: &Lab) -> StockEngine {
    let host = lab.host("stock");
    let script = "mount -t tmpfs run /run && mkdir -p /run/docker/plugins \"$0\" && \
                  mount --bind \"$0\" /run/docker/plugins";
    Output::of(host.command("sh").args(["-c", script]).arg(host.directory().join("plugins"))).ok();
    StockEngine::start(host, &[])
}

/// Starts the plugin `disk` on a socket; returns its directory and its process. It ends with its host.
fn serve(host: &Host) -> (PathBuf, Child) {
    let socket = host.directory().join("plugins/disk.sock");
    let directory = host.directory().join("disk");
    fs::create_dir_all(host.directory().join("plugins")).unwrap();
    let mut command = host.command(PYTHON);
    let _ = fs::remove_file(&socket);
    let process =
        command.arg(SCRIPT).args([&socket, &directory]).stderr(Stdio::null()).spawn().unwrap();
    wait_until(PATIENCE, "the plugin", || std::os::unix::net::UnixStream::connect(&socket).ok());
    (directory, process)
}

/// Creates a managed plugin, which gets Python from the host.
fn create_plugin(engine: &impl Engine, name: &str, kind: &str, greeting: &str) -> Output {
    let config = json!({
        "description": "for tests",
        "entrypoint": [PYTHON, "/plugin.py", "/run/docker/plugins/test.sock", "/data"],
        "interface": { "types": [format!("docker.{kind}/1.0")], "socket": "test.sock" },
        "env": [
            { "name": "GREETING", "value": greeting },
            { "name": "TMPFS", "value": "0", "settable": ["value"] },
        ],
        "mounts": [{ "source": "/usr", "destination": "/usr", "type": "bind", "options": ["rbind", "ro"] }],
        "linux": { "capabilities": ["CAP_SYS_ADMIN"], "devices": [{ "path": "/dev/fuse" }] },
        "propagatedMount": "/data",
    });
    create_from(engine, name, &config)
}

/// Creates a managed plugin whose config binds the host's `/usr`.
pub(crate) fn create_from(engine: &impl Engine, name: &str, config: &serde_json::Value) -> Output {
    let directory = tempdirectory(engine, "context");
    fs::create_dir(directory.join("rootfs")).unwrap();
    fs::copy(SCRIPT, directory.join("rootfs/plugin.py")).unwrap();
    for link in ["bin", "lib", "lib64"] {
        symlink(format!("usr/{link}"), directory.join("rootfs").join(link)).unwrap();
    }
    fs::write(directory.join("config.json"), config.to_string()).unwrap();
    engine.docker(&["plugin", "create", name, &directory.to_string_lossy()])
}

fn tempdirectory(engine: &impl Engine, name: &str) -> PathBuf {
    let directory = engine.host().directory().join(name);
    let _ = fs::remove_dir_all(&directory);
    fs::create_dir(&directory).unwrap();
    directory
}

/// The host's side of a managed plugin's `/data`.
fn data_of(engine: &impl Engine, plugin: &str) -> PathBuf {
    let id = engine.docker_line(&format!("plugin inspect -f {{{{.Id}}}} {plugin}")).ok();
    engine.host().directory().join("data/plugins").join(id).join("propagated-mount")
}

fn calls(directory: &Path, call: &str) -> usize {
    let text = fs::read_to_string(directory.join("calls")).unwrap_or_default();
    text.lines().filter(|line| line.trim_end() == call).count()
}

#[track_caller]
fn await_calls(directory: &Path, call: &str, count: usize) {
    wait_until(PATIENCE, call, || (calls(directory, call) == count).then_some(()));
}

#[test]
fn plugins_work_as_with_docker() {
    if !can_run_plugins() {
        return;
    }
    let lab = Lab::new();
    std::thread::scope(|scope| {
        if require_command("dockerd") {
            scope.spawn(|| as_with_docker(&stock(&lab)));
        }
        let daemon = Daemon::start(lab.host("ours"), &[]);
        as_with_docker(&daemon);
        let error = create_plugin(&daemon, "guard", "authz", "").refused();
        assert!(error.contains("\"docker.authz/1.0\" is not supported"), "{error}");
        refuses(&daemon, "volume create -d absent v", "plugin \"absent\" not found");
    });
}

fn as_with_docker(engine: &impl Engine) {
    load_image(engine);
    volumes_on_a_socket(engine);
    managed_volumes(engine);
    if require_command("docker-registry") {
        logs_and_registries(engine);
    }
}

fn volumes_on_a_socket(engine: &impl Engine) {
    let (disk, _) = serve(engine.host());
    engine.docker_line("volume create -d disk -o size=1 --label a=b one").ok();
    let format = "{{.Driver}},{{.Scope}},{{.Options.size}},{{.Labels.a}},{{.Status.fuse}}";
    let shown = engine.docker_line(&format!("volume inspect -f {format} one")).ok();
    assert_eq!(shown, "disk,global,1,b,true");
    refuses(engine, "volume create -d disk -o fail=1 two", "the storage is full");
    refuses(engine, "volume create one", "volume name must be unique");

    // The image fills the volume, and a copy into a stopped container reaches it.
    engine
        .docker_line(&format!("run --name user --network none -v one:/etc {IMAGE} touch /etc/new"))
        .ok();
    assert!(disk.join("volumes/one/new").exists() && disk.join("volumes/one/passwd").exists());
    engine.docker_line(&format!("cp {SCRIPT} user:/etc/copied")).ok();
    assert!(disk.join("volumes/one/copied").exists());
    await_calls(&disk, "VolumeDriver.Unmount one", calls(&disk, "VolumeDriver.Mount one"));
    refuses(engine, "volume rm one", "volume is in use");
    engine.docker_line("rm user").ok();

    // Another node made this volume.
    fs::create_dir(disk.join("volumes/shared")).unwrap();
    assert_eq!(engine.docker_line("volume ls -q -f driver=disk").ok(), "one\nshared");
    let anonymous = "-v /a --volume-driver disk --mount dst=/b,volume-driver=disk";
    engine.docker_line(&format!("run --rm --network none -v shared:/s {IMAGE} touch /s/x")).ok();
    engine.docker_line(&format!("create --name two --network none {anonymous} {IMAGE} true")).ok();
    assert_eq!(fs::read_dir(disk.join("volumes")).unwrap().count(), 4);
    engine.docker_line("rm -v two").ok();
    assert!(disk.join("volumes/shared/x").exists());
    engine.docker_line("volume rm one shared").ok();
    assert_eq!(fs::read_dir(disk.join("volumes")).unwrap().count(), 0);
    assert!(engine.docker_line("info -f {{.Plugins.Volume}}").ok().contains("disk"));
}

fn managed_volumes(engine: &impl Engine) {
    create_plugin(engine, "team/store", "volumedriver", "hello").ok();
    assert!(
        create_plugin(engine, "team/store", "volumedriver", "")
            .refused()
            .contains("already exists")
    );
    refuses(engine, "plugin set team/store GREETING=x", "is not settable");
    refuses(engine, "volume create -d team/store v1", "found but disabled");
    engine.docker_line("plugin set team/store TMPFS=1").ok();
    engine.docker_line("plugin enable team/store").ok();
    refuses(engine, "plugin set team/store TMPFS=0", "disable plugin before setting");
    refuses(engine, "plugin rm team/store", "is enabled");
    let listed =
        engine.docker_line("plugin ls -f capability=volumedriver --format {{.Name}},{{.Enabled}}");
    assert_eq!(listed.ok(), "team/store:latest,true");
    assert_eq!(engine.docker_line("plugin ls -q -f enabled=false").ok(), "");

    engine.docker_line("volume create -d team/store v1").ok();
    let shown = engine
        .docker_line("volume inspect -f {{.Driver}},{{.Status.greeting}},{{.Status.fuse}} v1");
    assert_eq!(shown.ok(), "team/store:latest,hello,true");
    let mounts =
        engine.docker_line(&format!("run --rm --network none -v v1:/v {IMAGE} cat /proc/mounts"));
    assert!(mounts.ok().contains("of-the-plugin /v tmpfs"));
    refuses(engine, "plugin disable team/store", "is in use");
    await_output(engine, &["volume", "rm", "v1"], |output| output == "v1");
    engine.docker_line("plugin disable team/store").ok();
    engine.docker_line("plugin rm team/store").ok();
    refuses(engine, "plugin inspect team/store", "team/store");
    let events =
        engine.docker_line("events --since 1 --until=-1s -f type=plugin --format {{.Action}}");
    assert_eq!(events.ok(), "create\nenable\ndisable\nremove");
}

#[test]
#[ignore = "long: it restarts daemons with plugins"]
fn plugins_outlive_the_daemon_and_place_tasks() {
    if !can_run_plugins() {
        return;
    }
    let mut cluster = swarm(2);
    let service = "service create -d --no-resolve-image --name db --stop-signal KILL \
                   --mount src=rows,dst=/rows,volume-driver=store";
    cluster[0].docker_line(&format!("{service} {IMAGE} sleep 1000")).ok();
    await_output(&cluster[0], &["service", "ps", "--no-trunc", "db"], |tasks| {
        tasks.contains("missing plugin on 2 nodes")
    });
    create_plugin(&cluster[1], "store", "volumedriver", "").ok();
    cluster[1].docker_line("plugin enable store").ok();
    await_spread(&cluster[0], "db", &[("node2", 1)]);
    let data = data_of(&cluster[1], "store");
    cluster[0].docker_line("service rm db").ok();
    await_calls(&data, "VolumeDriver.Unmount rows", 1);

    // One container outlives the daemon with the plugin; the other one ends meanwhile.
    let node = &mut cluster[1];
    let options = "-d --network none --volume-driver store";
    node.docker_line(&format!(
        "run {options} --restart always --name stays -v v1:/v {IMAGE} sleep 1000"
    ))
    .ok();
    let script = "until [ -e /v/end ]; do sleep 0.05; done; rm /v/end";
    let line = format!("run {options} -v v2:/v {IMAGE} sh -c");
    node.docker_line_with(&line, &[script]).ok();
    let first = plugin_process(node);
    node.kill();
    fs::write(data.join("volumes/v2/end"), "").unwrap();
    wait_until(PATIENCE, "the end", || (!data.join("volumes/v2/end").exists()).then_some(()));

    // The daemon starts and works while the plugin hangs.
    fs::write(data.join("hang"), "").unwrap();
    node.restart();
    await_calls(&data, "VolumeDriver.Unmount v2", 1);
    node.docker_line("volume create own").ok();
    node.docker_line(&format!("run --rm --network none -v own:/v {IMAGE} true")).ok();
    assert_eq!(node.docker_line("volume ls -q").ok(), "own\nrows\nv1\nv2");
    fs::remove_file(data.join("hang")).unwrap();
    assert_eq!(plugin_process(node), first);
    assert_eq!(calls(&data, "VolumeDriver.Mount v1"), 1);

    // A plugin that dies is started again. After a reboot, it starts before its containers.
    Output::of(node.host().command("kill").args(["-KILL", &first])).ok();
    wait_until(PATIENCE, "a new plugin", || {
        Some(plugin_process(node)).filter(|pid| !pid.is_empty() && *pid != first)
    });
    node.docker_line("restart -t 0 stays").ok();
    node.kill_machine();
    fs::remove_dir_all(node.host().directory().join("exec/plugin-mounts")).unwrap();
    node.restart();
    await_calls(&data, "VolumeDriver.Mount v1", 3);
    await_output(node, &["exec", "stays", "touch", "/v/again"], str::is_empty);
    assert!(data.join("volumes/v1/again").exists());
}

/// The ID of the process of a daemon's only managed plugin, if it runs.
pub(crate) fn plugin_process(daemon: &Daemon) -> String {
    let id = daemon.docker_line("plugin ls -q --no-trunc").ok();
    let is_plugin = |pid: &String| {
        fs::read_to_string(format!("/proc/{pid}/cgroup")).is_ok_and(|text| text.contains(&id))
    };
    let pids = fs::read_dir("/proc").unwrap().flatten();
    pids.filter_map(|entry| entry.file_name().into_string().ok())
        .find(is_plugin)
        .unwrap_or_default()
}

fn logs_of(directory: &Path, container: &str) -> String {
    let log = fs::read(directory.join("logs").join(container)).unwrap_or_default();
    String::from_utf8_lossy(&log).into_owned()
}

#[track_caller]
fn await_log(directory: &Path, container: &str, text: &str) {
    wait_until(PATIENCE, text, || logs_of(directory, container).contains(text).then_some(()));
}

/// Runs a container with a log driver until it prints `first`; each `touch /go` then prints `again N`.
fn start_writer(engine: &impl Engine, driver: &str) -> String {
    let script = "echo first; n=0; while sleep 0.05; do rm /go 2>&- && echo again $((n+=1)); done";
    let line = format!("run -d --network none --log-driver {driver} {IMAGE} sh -c");
    engine.docker_line_with(&line, &[script]).ok()
}

/// A log plugin goes through a registry, from the CLI and from docker-py.
fn logs_and_registries(engine: &impl Engine) {
    let _registry = Registry::start(engine.host(), 5000, None);
    let remote = "127.0.0.1:5000/team/logs";
    for version in ["1", "2"] {
        create_plugin(engine, &format!("{remote}:{version}"), "logdriver", version).ok();
        engine.docker_line(&format!("plugin push {remote}:{version}")).ok();
        engine.docker_line(&format!("plugin rm {remote}:{version}")).ok();
    }
    let declined = engine.docker_given(&["plugin", "install", &format!("{remote}:1")], "n\n");
    assert!(declined.stdout.contains("capabilities: [CAP_SYS_ADMIN]"), "{declined}");
    let (_, answer) = request(engine, "POST", &format!("/plugins/pull?remote={remote}:1"), b"[]");
    assert!(answer.is_null() || answer.to_string().contains("incorrect privileges"), "{answer}");
    assert_eq!(engine.docker_line("plugin ls -q").ok(), "");
    engine
        .docker_line(&format!(
            "plugin install --grant-all-permissions --alias logs {remote}:1 TMPFS=2"
        ))
        .ok();

    let data = data_of(engine, "logs");
    let writer = start_writer(engine, "logs");
    await_log(&data, &writer, "first");
    await_output(engine, &["logs", &writer], |log| log == "first");
    refuses(engine, "plugin disable logs", "is in use");
    let failing = format!("run --rm --log-driver logs --log-opt fail=1 {IMAGE} true");
    refuses(engine, &failing, "unknown option");
    engine.docker_line(&format!("rm -f {writer}")).ok();
    assert!(calls(&data, "LogDriver.StopLogging") > 0);

    let upgrade =
        format!("plugin upgrade --grant-all-permissions --skip-remote-check logs {remote}:2");
    refuses(engine, &upgrade, "disabled before upgrading");
    engine.docker_line("plugin disable -f logs").ok();
    engine.docker_line(&upgrade).ok();
    let shown = "plugin inspect -f {{.PluginReference}},{{.Settings.Env}} logs";
    let shown = engine.docker_line(shown).ok();
    assert!(shown.starts_with(&format!("{remote}:2")) && shown.contains("TMPFS=2"), "{shown}");
    engine.docker_line("plugin enable logs").ok();
    assert!(logs_of(&data, &writer).contains("first"));
    engine.docker_line("plugin rm -f logs").ok();

    let script = "import docker, sys
client = docker.DockerClient('unix://' + sys.argv[1])
plugin = client.plugins.install(sys.argv[2], 'py')
plugin.configure({'TMPFS': '3'})
plugin.enable()
assert plugin.enabled and 'TMPFS=3' in plugin.settings['Env'], plugin.attrs
assert [one.name for one in client.plugins.list()] == ['py:latest']
plugin.disable()
plugin.remove()";
    let mut python = engine.host().command(PYTHON);
    Output::of(python.args(["-c", script]).arg(engine.socket()).arg(format!("{remote}:1"))).ok();
}

#[test]
fn logs_flow_while_the_daemon_or_the_plugin_restarts() {
    if !can_run_plugins() {
        return;
    }
    let mut cluster = single();
    let node = &mut cluster[0];
    refuses(node, &format!("create --log-driver logs {IMAGE}"), "no log driver named 'logs'");
    create_plugin(node, "logs", "logdriver", "").ok();
    node.docker_line("plugin enable logs").ok();
    let data = data_of(node, "logs");
    let writer = start_writer(node, "logs");
    await_log(&data, &writer, "first");
    let pid = node.docker_line(&format!("inspect -f {{{{.State.Pid}}}} {writer}")).ok();
    let go = || fs::write(format!("/proc/{pid}/root/go"), "").unwrap();
    node.kill();
    go();
    await_log(&data, &writer, "again 1");
    node.restart();
    Output::of(Command::new("kill").args(["-KILL", &plugin_process(node)])).ok();
    await_calls(&data, "LogDriver.StartLogging", 2);
    go();
    await_log(&data, &writer, "again 2");
    node.docker_line(&format!("kill {writer}")).ok();
    await_calls(&data, "LogDriver.StopLogging", 1);

    // A plugin on a socket restarts: first beside the daemon, then while there is none.
    let (disk, mut process) = serve(node.host());
    let writer = start_writer(node, "disk");
    await_log(&disk, &writer, "first");
    let pid = node.docker_line(&format!("inspect -f {{{{.State.Pid}}}} {writer}")).ok();
    for round in [1, 2] {
        if round == 2 {
            node.kill();
        }
        process.kill().and_then(|()| process.wait()).unwrap();
        fs::write(format!("/proc/{pid}/root/go"), "").unwrap();
        process = serve(node.host()).1;
        if round == 2 {
            node.restart();
        }
        await_log(&disk, &writer, &format!("again {round}"));
    }
    node.docker_line(&format!("kill {writer}")).ok();
    await_calls(&disk, "LogDriver.StopLogging", 1);
    process.kill().and_then(|()| process.wait()).unwrap();
}
