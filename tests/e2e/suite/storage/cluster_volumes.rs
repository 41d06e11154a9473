//! Cluster volumes with CSI plugins that check the contract. The tests use plain requests where CLI 20.10 has no flags.

mod faults;
mod hetzner;
mod plugin;
mod storage;

use std::io::Write as _;
use std::os::unix::net::UnixListener;
use std::path::Path;

use serde_json::{Value, json};
use swarm_e2e::{
    IMAGE, PATIENCE, await_output, await_running, await_spread, await_task_error, can_run, file,
    request, send_json, swarm, table,
};
use swarm_testkit::{Cluster, Daemon, Engine, Host, optional_tool, wait_until};

use crate::operations::status::await_findings;
use plugin::Plugin;
use storage::{Fault, Storage};

/// The request for a volume with a file system, as the CLI sends it.
fn volume(name: &str, driver: &str, scope: &str, sharing: &str) -> Value {
    let access = json!({ "Scope": scope, "Sharing": sharing, "MountVolume": {} });
    let spec =
        json!({ "AccessMode": access, "CapacityRange": {}, "AccessibilityRequirements": {} });
    json!({ "Name": name, "Driver": driver, "ClusterVolumeSpec": spec })
}

fn disk(name: &str) -> Value {
    volume(name, "disk", "single", "none")
}

#[track_caller]
fn create_volume(manager: &Daemon, volume: &Value) {
    let (status, answer) = send_json(manager, "POST", "/volumes/create", volume);
    assert_eq!(status, 201, "{answer}");
}

fn volume_json(manager: &Daemon, name: &str) -> Value {
    request(manager, "GET", &format!("/volumes/{name}"), b"").1
}

/// Waits until a volume's JSON has this text.
#[track_caller]
fn await_volume(manager: &Daemon, name: &str, text: &str) {
    wait_until(PATIENCE, &format!("{text} in the volume {name}"), || {
        volume_json(manager, name).to_string().contains(text).then_some(())
    });
}

fn set_availability(manager: &Daemon, name: &str, availability: &str) {
    wait_until(PATIENCE, "an update of the volume", || {
        let version = &volume_json(manager, name)["ClusterVolume"]["Version"]["Index"];
        let body = json!({ "Spec": { "Availability": availability } });
        (send_json(manager, "PUT", &format!("/volumes/{name}?version={version}"), &body).0 == 200)
            .then_some(())
    });
}

/// Removes a volume as soon as it is not in use, and waits until it is gone.
fn remove(manager: &Daemon, name: &str) {
    wait_until(PATIENCE, &format!("the removal of {name}"), || {
        (request(manager, "DELETE", &format!("/volumes/{name}"), b"").0 == 404).then_some(())
    });
}

/// Creates a service whose tasks append their node's name to `/data/log`.
fn service(manager: &Daemon, name: &str, source: &str, flags: &[&str]) {
    let mount = format!("type=cluster,source={source},target=/data");
    let start = ["service", "create", "--detach", "--name", name, "--mount", &mount, "--init"];
    let more =
        ["--env", "NODE={{.Node.Hostname}}", "--restart-delay", "100ms", "--no-resolve-image"];
    let command = [IMAGE, "sh", "-c", "echo $NODE >> /data/log; exec sleep 3600"];
    manager.docker(&[&start[..], &more, flags, &command].concat()).ok();
}

#[track_caller]
fn await_log(storage: &Storage, volume: &str, lines: &[&str]) {
    wait_until(PATIENCE, &format!("{lines:?} in the log of {volume}"), || {
        let log = std::fs::read_to_string(storage.data(volume).join("log")).ok()?;
        log.lines().eq(lines.iter().copied()).then_some(())
    });
}

#[track_caller]
fn await_on(storage: &Storage, volume: &str, nodes: &[&str]) {
    wait_until(PATIENCE, &format!("{volume} to be on {nodes:?}"), || {
        (storage.nodes(volume) == nodes).then_some(())
    });
}

fn start_plugins(cluster: &Cluster, storage: &Storage, name: &str) -> Vec<Plugin> {
    cluster.daemons().iter().map(|daemon| Plugin::start(storage, daemon.host(), name)).collect()
}

/// Runs the plugin `disk` on each host, until the result is dropped.
pub(crate) fn serve_disks(directory: &Path, hosts: &[Host]) -> impl Send + use<> {
    let storage = Storage::new(directory);
    hosts.iter().map(|host| Plugin::start(&storage, host, "disk")).collect::<Vec<_>>()
}

#[test]
fn volumes_are_created_used_moved_and_removed() {
    if !can_run() {
        return;
    }
    let cluster = swarm(2);
    let manager = &cluster[0];
    let storage = Storage::new(cluster.lab().directory());
    // Other plugins: one that answers in HTTP/1, and one that never answers.
    let http = UnixListener::bind(plugin::socket(manager.host(), "http")).expect("a socket");
    std::thread::spawn(move || {
        for mut stream in http.incoming().flatten().take(3) {
            let _ = stream.write_all(b"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n");
        }
    });
    let _silent = UnixListener::bind(plugin::socket(manager.host(), "a-silent")).expect("a socket");

    // The volume and its service may come before the plugin.
    manager.docker_given(&["secret", "create", "token", "-"], "sesame").ok();
    let mut db = disk("db");
    db["Labels"] = json!({ "tier": "gold" });
    db["ClusterVolumeSpec"]["Secrets"] = json!([{ "Key": "key", "Secret": "token" }]);
    db["ClusterVolumeSpec"]["CapacityRange"] = json!({ "RequiredBytes": 1024 });
    create_volume(manager, &db);
    service(manager, "db", "db", &["--constraint", "node.hostname==node2"]);
    await_task_error(manager, "db", "db: volume is not created: CSI plugin disk not found");
    let mut plugins = start_plugins(&cluster, &storage, "disk");
    await_log(&storage, "db", &["node2"]);
    assert_eq!(storage.state().volumes["db"].secrets["key"], "sesame");
    let shown = volume_json(manager, "db");
    assert_eq!((&shown["Scope"], &shown["Status"]), (&json!("global"), &Value::Null));
    assert_eq!(shown["ClusterVolume"]["Info"], json!({ "CapacityBytes": 1024, "VolumeID": "db" }));
    assert_eq!(shown["ClusterVolume"]["PublishStatus"][0]["State"], "published");
    let task = manager.docker(&["service", "ps", "--quiet", "db"]).ok();
    let attachment =
        json!({ "ID": shown["ClusterVolume"]["ID"], "Source": "db", "Target": "/data" });
    assert_eq!(
        request(manager, "GET", &format!("/tasks/{task}"), b"").1["Volumes"],
        json!([attachment])
    );
    let info = &request(manager, "GET", "/nodes/node2", b"").1["Description"]["CSIInfo"][0];
    assert_eq!((&info["PluginName"], &info["NodeID"]), (&json!("disk"), &json!("csi-node2")));
    check_lists_and_refusals(&cluster);

    // An update on the same node keeps the mount, even if it should start first.
    let update = |flags: &[&str]| {
        manager
            .docker(
                &[&["service", "update", "--detach", "--no-resolve-image", "db"], flags].concat(),
            )
            .ok()
    };
    update(&["--force", "--update-order", "start-first"]);
    await_log(&storage, "db", &["node2", "node2"]);
    assert_eq!(storage.count("NodeUnpublishVolume db"), 0);

    // The volume moves after a restart of the plugin, and users see each error on its way.
    drop(plugins.pop());
    plugins.push(Plugin::start(&storage, cluster[1].host(), "disk"));
    let methods = ["NodeUnstageVolume", "ControllerUnpublishVolume", "ControllerPublishVolume"];
    methods.into_iter().for_each(|method| storage.fault(method, "db", Fault::Fail));
    storage.fault("NodeStageVolume", "db", Fault::Fail);
    update(&[
        "--constraint-rm",
        "node.hostname==node2",
        "--constraint-add",
        "node.hostname==node1",
    ]);
    for method in methods {
        let error = format!("{method}: rpc error: code = Internal desc = the array is on fire");
        await_volume(manager, "db", &error);
        storage.repair(method, "db");
    }
    await_task_error(manager, "db", "waiting for cluster volume db: NodeStageVolume: rpc error");
    storage.repair("NodeStageVolume", "db");
    await_log(&storage, "db", &["node2", "node2", "node1"]);
    await_on(&storage, "db", &["node1"]);

    // A paused volume keeps its task, and a drained one loses it.
    set_availability(manager, "db", "pause");
    service(manager, "second", "db", &[]);
    await_task_error(manager, "second", "db: volume is paused");
    await_spread(manager, "db", &[("node1", 1)]);
    set_availability(manager, "db", "drain");
    await_task_error(manager, "db", "attached to volume which is being drained");
    await_on(&storage, "db", &[]);
    remove(manager, "db");
    assert!(storage.state().volumes.is_empty());
    manager.docker(&["secret", "rm", "token"]).ok();

    check_foreign_disks(manager, &storage);
    check_command_line(manager, &storage);
    check_groups_and_stacks(&cluster, &storage);
    storage.assert_contract_kept();
}

fn check_lists_and_refusals(cluster: &Cluster) {
    let manager = &cluster[0];
    let count =
        |path: &str| request(manager, "GET", path, b"").1["Volumes"].as_array().map(Vec::len);
    let filtered =
        |key: &str, value: &str| format!("/volumes?filters=%7B%22{key}%22:%5B%22{value}%22%5D%7D");
    assert_eq!([count("/volumes"), count(&filtered("label", "tier"))], [Some(1); 2]);
    let empty = ["/v1.41/volumes", &filtered("driver", "local"), &filtered("dangling", "true")];
    assert_eq!(empty.map(count), [Some(0); 3]);
    for (daemon, method, path, body, expect) in [
        (manager, "POST", "/volumes/create", disk("db"), "volume db already exists"),
        (manager, "POST", "/volumes/create", volume("v", "disk", "mutli", ""), "invalid Scope"),
        (&cluster[1], "POST", "/volumes/create", disk("v"), "not a swarm manager"),
        (manager, "PUT", "/volumes/db?version=1", json!({}), "update out of sequence"),
        (manager, "DELETE", "/volumes/db", json!({}), "volume is still in use"),
    ] {
        let (status, answer) = send_json(daemon, method, path, &body);
        assert!(status >= 400 && answer.to_string().contains(expect), "{status} {answer}");
    }
    assert!(
        manager.docker(&["secret", "rm", "token"]).refused().contains("in use by the volume db")
    );
}

fn check_foreign_disks(manager: &Daemon, storage: &Storage) {
    let attached = [(storage::STRANGER.to_owned(), "sda".to_owned())].into();
    let theirs = storage::Volume { attached, ..Default::default() };
    storage.state().volumes.insert("theirs".to_owned(), theirs);
    create_volume(manager, &disk("theirs"));
    await_volume(manager, "theirs", "VolumeID");
    // On a busy machine, the request may end before the plugin has answered.
    request(manager, "DELETE", "/volumes/theirs", b"");
    await_volume(manager, "theirs", "a machine outside this swarm");
    assert_eq!(volume_json(manager, "theirs")["Status"]["Removal"], Value::Null);
    assert_eq!(request(manager, "DELETE", "/volumes/theirs?force=1", b"").0, 204);
    assert_eq!(storage.nodes("theirs"), [storage::STRANGER]);

    // A disk that was deleted at the provider needs no force.
    create_volume(manager, &disk("theirs"));
    await_volume(manager, "theirs", "VolumeID");
    storage.state().volumes.clear();
    remove(manager, "theirs");
}

fn check_command_line(manager: &Daemon, storage: &Storage) {
    let has_flags = manager.docker_line("volume create --help").ok().contains("--sharing");
    if !optional_tool(has_flags, "needs a command line with flags for cluster volumes") {
        return;
    }
    manager
        .docker_line(
            "volume create --driver disk --type mount --scope multi --sharing onewriter --group g \
        --required-bytes 1k --limit-bytes 2k --topology-required zone=node1 --opt a=b cli",
        )
        .ok();
    let list = ["volume", "ls", "--cluster"];
    await_output(manager, &list, |text| text.lines().count() == 2 && text.ends_with("created"));
    let info = manager.docker_line("volume inspect --format {{.ClusterVolume.Info}} cli").ok();
    assert_eq!(info, "{1024 map[a:b] cli [{map[zone:node1]}]}");
    manager.docker_line("volume update --availability drain cli").ok();
    assert_eq!(table(&manager.docker(&list).ok())[1], ["cli", "g", "disk", "drain", "created"]);
    manager.docker_line("volume rm cli").ok();
    await_output(manager, &list, |text| text.lines().count() == 1);
    assert!(storage.state().volumes.is_empty());
}

fn check_groups_and_stacks(cluster: &Cluster, storage: &Storage) {
    let manager = &cluster[0];
    // Volumes whose calls hang or fail hold up no others, and a volume that was never created can be removed.
    storage.fault("CreateVolume", "hangs", Fault::Hang);
    storage.fault("CreateVolume", "fails", Fault::Fail);
    storage.fault("NodePublishVolume", "stuck", Fault::Hang);
    ["hangs", "fails", "stuck"].into_iter().for_each(|name| create_volume(manager, &disk(name)));
    service(manager, "stuck", "stuck", &[]);
    await_task_error(manager, "stuck", "waiting for cluster volume stuck: it is not mounted yet");
    remove(manager, "fails");

    for name in ["one", "two"] {
        let mut member = disk(name);
        let zones = json!({ "Requisite": [{ "Segments": { "zone": "node2" } }] });
        member["ClusterVolumeSpec"]["Group"] = json!("pool");
        member["ClusterVolumeSpec"]["AccessibilityRequirements"] = zones;
        create_volume(manager, &member);
    }
    service(manager, "pool", "group:pool", &["--replicas", "3"]);
    await_spread(manager, "pool", &[("node2", 2)]);
    await_task_error(manager, "pool", "group:pool: volume is in use");

    let mut raw = disk("raw");
    raw["ClusterVolumeSpec"]["AccessMode"] = json!({ "BlockVolume": {} });
    create_volume(manager, &raw);
    create_volume(manager, &volume("app_files", "disk", "multi", "all"));
    let stack = format!(
        r#"version: "3.8"
services:
  reader:
    image: {IMAGE}
    command: sh -c "! touch /files/x && exec sleep 3600"
    init: true
    deploy: {{mode: global}}
    volumes: [{{type: cluster, source: files, target: /files, read_only: true}}]
  device:
    image: {IMAGE}
    command: sh -c "test -b /dev/raw && echo block > /files/log; exec sleep 3600"
    init: true
    volumes: [{{type: cluster, source: raw, target: /dev/raw}}, {{type: cluster, source: files, target: /files}}]
volumes:
  files: {{x-cluster-spec: {{access_mode: {{scope: multi, sharing: all, mount_volume: {{}}}}}}}}
  raw: {{external: true}}
"#
    );
    let path = file(cluster, "stack.yml", stack.as_bytes());
    let deploy =
        ["stack", "deploy", "--resolve-image", "never", "-c", &path.to_string_lossy(), "app"];
    let deployed = manager.docker(&deploy);
    // CLI 20.10 refuses mounts of this type in stack files.
    if deployed.success() {
        await_running(manager, "app_reader", 2);
        await_log(storage, "app_files", &["block"]);
        assert!(!storage.data("app_files").join("x").exists());
    } else {
        assert!(deployed.stderr.contains("volume type must be"), "{deployed}");
    }

    // A forced removal stops the tasks and unmounts the volume, but does not call the controller.
    assert_eq!(request(manager, "DELETE", "/volumes/one?force=1", b"").0, 204);
    await_task_error(manager, "pool", "attached to volume which was removed");
    wait_until(PATIENCE, "the unmount", || {
        storage.state().volumes["one"].staged.is_empty().then_some(())
    });
    cluster[1].docker(&["swarm", "leave"]).ok();
    wait_until(PATIENCE, "the unmount", || {
        storage.state().volumes["two"].staged.is_empty().then_some(())
    });
}

#[test]
fn a_managed_plugin_publishes_through_its_propagated_mount() {
    if !can_run() {
        return;
    }
    let mut cluster = swarm(1);
    let storage = Storage::new(cluster.lab().directory());
    let manager = &mut cluster[0];
    let directory = storage.data("");
    std::fs::create_dir_all(&directory).expect("the storage");
    let bind = |path: Value| json!({ "source": path, "destination": path, "type": "bind", "options": ["rbind"] });
    let config = json!({
        "entrypoint": ["sleep", "1000"],
        "interface": { "types": ["docker.csicontroller/1.0", "docker.csinode/1.0"], "socket": "csi.sock" },
        "mounts": [bind(json!("/usr")), bind(json!(directory))],
        "propagatedMount": "/data/published",
    });
    crate::storage::plugins::create_from(manager, "disk", &config).ok();
    let _plugin = std::thread::scope(|scope| {
        scope.spawn(|| manager.docker(&["plugin", "enable", "disk"]).ok());
        let pid = wait_until(PATIENCE, "the plugin's process", || {
            let pid = crate::storage::plugins::plugin_process(manager);
            let name = std::fs::read_to_string(format!("/proc/{pid}/comm")).ok()?;
            (name == "sleep\n").then_some(pid)
        });
        Plugin::start_managed(&storage, manager.host(), &pid)
    });
    for (name, driver) in [("short", "disk"), ("long", "disk:latest")] {
        create_volume(manager, &volume(name, driver, "single", "none"));
        service(manager, name, name, &[]);
        await_log(&storage, name, &["node1"]);
    }
    assert!(storage.state().volumes["long"].published["node1"].starts_with("/data/published/"));
    let refuses_to_disable = |manager: &Daemon, why: &str| {
        let output = manager.docker(&["plugin", "disable", "disk"]);
        assert!(output.stderr.contains(&format!("is in use: {why}")), "{}", output.stderr);
    };
    refuses_to_disable(manager, "this node has");

    manager.kill();
    manager.restart();
    await_running(manager, "long", 1);
    manager
        .docker(&["service", "update", "--detach", "--no-resolve-image", "--force", "long"])
        .ok();
    await_log(&storage, "long", &["node1", "node1"]);
    for name in ["short", "long"] {
        manager.docker(&["service", "rm", name]).ok();
        remove(manager, name);
    }
    assert!(storage.state().volumes.is_empty());
    storage.assert_contract_kept();

    create_volume(manager, &volume("spare", "disk", "single", "none"));
    refuses_to_disable(manager, "every manager needs it");
    manager.docker(&["plugin", "disable", "--force", "disk"]).ok();
}

#[test]
fn status_names_the_nodes_that_lack_a_plugin_in_use() {
    if !can_run() {
        return;
    }
    let cluster = swarm(3);
    let storage = Storage::new(cluster.lab().directory());
    let manager = &cluster[0];
    let start = |index: usize| Plugin::start(&storage, cluster[index].host(), "disk");
    let plugins = [0, 1].map(start);
    create_volume(manager, &disk("rows"));
    service(manager, "db", "rows", &["--constraint", "node.hostname==node2"]);
    await_log(&storage, "rows", &["node2"]);
    await_findings(manager, &[]);
    drop(plugins);
    for index in [0, 1] {
        let _ = std::fs::remove_file(plugin::socket(cluster[index].host(), "disk"));
    }
    await_findings(manager, &["plugin-missing node1", "plugin-missing node2"]);
    let _plugins = [0, 1].map(start);
    await_findings(manager, &[]);
}
