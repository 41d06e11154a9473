//! Local volumes of services: options, labels, names by template, and subpaths.

use std::fs;

use swarm_e2e::{IMAGE, await_output, await_running, can_run, request, swarm};
use swarm_testkit::{Daemon, Engine};

use super::{Client, SLEEPS, await_stack, container, inside};

const STACK: &str = r#"
version: "3.8"
services:
  db:
    <<: { SLEEPS }
    volumes: [slot:/slot, memory:/memory, seeded:/bin]
    deploy: { replicas: 3, update_config: { parallelism: 0 } }
  remote:
    <<: { SLEEPS }
    volumes: [nfs:/nfs]
    deploy: { restart_policy: { condition: none } }
volumes:
  slot:
    name: "{{.Service.Name}}-{{.Task.Slot}}"
    labels: { slot: "{{.Task.Slot}}" }
  memory:
    driver_opts: { type: tmpfs, device: tmpfs, o: "size=2m,uid=7" }
  seeded:
  nfs:
    driver_opts: { type: nfs, device: ":/export", o: "addr=localhost,nfsvers=4,soft,retrans=1,timeo=1,ro" }
"#;

#[test]
fn local_volumes_follow_their_options() {
    if !can_run() {
        return;
    }
    let cluster = swarm(1);
    let node = &cluster[0];
    let client = Client::of(node);
    // All three tasks find `seeded` empty, and need what the image has there.
    client.deploy_text(STACK.replace("SLEEPS", SLEEPS), "v").ok();
    await_stack(node, "v", 3);
    let volumes = client.docker_line("volume ls --filter label=slot=2 --format {{.Name}}").ok();
    assert_eq!(volumes, "v_db-2");
    inside(node, "v_db.2", "echo own >/slot/file; echo shared >/memory/file").ok();
    let seen = inside(
        node,
        "v_db.1",
        "ls /slot; cat /memory/file; stat -c %u /memory; grep ' /memory' /proc/mounts",
    );
    let seen = seen.ok();
    assert!(seen.starts_with("shared\n7\ntmpfs") && seen.contains("size=2048k"), "{seen}");

    // The host has no NFS server, and perhaps no client. The error shows what the kernel was asked for.
    let errors = ["service", "ps", "--no-trunc", "--format", "{{.Error}}", "v_remote"];
    let error = await_output(node, &errors, |error| error.contains("failed to mount local volume"));
    assert!(error.contains("flags: 0x1, data: addr=127.0.0.1,nfsvers=4,soft"), "{error}");

    client.docker_line("stack rm v").ok();
    await_output(node, &["ps", "--all", "--quiet"], str::is_empty);
    client.deploy_text(STACK.replace("SLEEPS", SLEEPS), "v").ok();
    let kept = inside(node, "v_db.2", "cat /slot/file; ls /memory").ok();
    assert_eq!(kept, "own", "a slot finds its data, and a tmpfs ends with its last user");
    check_subpaths(node);
}

/// Through the API, since CLI 20.10 does not know subpaths.
fn check_subpaths(node: &Daemon) {
    inside(node, "v_db.2", "mkdir /slot/dir; echo inner >/slot/dir/file; ln -s .. /slot/out").ok();
    let create = |name: &str, subpaths: &[&str]| {
        let mount = |subpath: &&str| {
            let target = format!("/part/{subpath}");
            let options = serde_json::json!({ "Subpath": subpath });
            serde_json::json!({ "Type": "volume", "Source": "v_db-2", "Target": target, "VolumeOptions": options })
        };
        let mounts: Vec<_> = subpaths.iter().map(mount).collect();
        let container =
            serde_json::json!({ "Image": IMAGE, "Command": ["sleep", "1000"], "Mounts": mounts });
        let spec =
            serde_json::json!({ "Name": name, "TaskTemplate": { "ContainerSpec": container } });
        assert_eq!(request(node, "POST", "/services/create", spec.to_string().as_bytes()).0, 201);
    };
    create("part", &["dir", "file"]);
    create("escapes", &["out"]);
    create("missing", &["none"]);
    await_running(node, "part", 1);
    assert_eq!(inside(node, "part", "cat /part/dir/file /part/file").ok(), "inner\nown");
    let copy = node.host().directory().join("copy");
    let from = format!("{}:/part/dir/file", container(node, "part"));
    node.docker(&["cp", &from, &copy.display().to_string()]).ok();
    assert_eq!(fs::read_to_string(copy).expect("the copy"), "inner\n");
    for (service, reason) in
        [("escapes", "escapes the base directory"), ("missing", "cannot access path")]
    {
        let errors = ["service", "ps", "--no-trunc", "--format", "{{.Error}}", service];
        await_output(node, &errors, |error| error.contains(reason));
    }
    let mounts =
        fs::read_to_string(format!("/proc/{}/mounts", node.pid())).expect("the host's mounts");
    assert!(!mounts.contains("/subpaths/"), "{mounts}");
}
