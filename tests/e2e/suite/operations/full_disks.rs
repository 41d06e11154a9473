//! Full disks. A manager works on in its reserve. Without one, it loses no acknowledged write, reports the cause, and
//! continues once there is free space. A service that filled a node's disk can be removed.

use std::path::Path;

use swarm_testkit::{Cluster, Daemon, Engine, wait_until};

use swarm_e2e::{
    IMAGE, PATIENCE, await_output, await_running, can_run, create_idle_service, create_service,
    file, load_image, swarm,
};

/// Enough for several segments of the Raft log.
const DISK: &str = "size=40m";

fn text(path: &Path) -> &str {
    path.to_str().expect("a plain path")
}

#[test]
fn a_full_disk_stops_a_manager_only_when_its_reserve_is_used_up() {
    if !can_run() {
        return;
    }
    let mut cluster = Cluster::start(1);
    let manager = &cluster[0];
    let directory = manager.data_root().join("swarm");
    manager.host().run("mkdir", &["-p", text(&directory)]).ok();
    manager.host().run("mount", &["-t", "tmpfs", "-o", DISK, "tmpfs", text(&directory)]).ok();
    manager.docker(&["swarm", "init", "--advertise-addr", "10.77.0.1"]).ok();
    load_image(manager);
    let shared = manager.host().directory().join("shared");
    std::fs::create_dir(&shared).expect("create a directory");
    let trigger = shared.join("go");
    let mount = format!("--mount=type=bind,src={},dst=/shared", text(&shared));
    let ballast = format!("--env=BALLAST={}", "x".repeat(100_000));
    let script = "until [ -e /shared/go ]; do sleep 0.1; done";
    create_service(
        manager,
        "loop",
        &[&mount, &ballast, "--restart-delay=1ms"],
        &["sh", "-c", script],
    )
    .ok();
    await_running(manager, "loop", 1);
    let filler = directory.join("filler");
    // Fills the remaining space. The last write is supposed to fail.
    let fill = format!("cat /dev/zero > {}", text(&filler));
    let _ = manager.host().command("sh").args(["-c", &fill]).output();

    let large = file(&cluster, "large", &[b'x'; 450_000]);
    let mut kept = Vec::new();
    let error = wait_until(PATIENCE, "the disk to be full", || {
        let name = format!("c{}", kept.len());
        let output = manager.docker(&["config", "create", &name, text(&large)]);
        if output.success() {
            kept.push(name);
            return None;
        }
        Some(output.stderr)
    });
    assert!(kept.len() * 450_000 > 8 << 20 && error.contains("accepts only removals"), "{error}");
    assert_eq!(cluster[0].stop(), 0);
    cluster[0].restart();
    let manager = &cluster[0];
    let removed = kept.remove(0);
    wait_until(PATIENCE, "a removal", || {
        manager.docker(&["config", "rm", &removed]).success().then_some(())
    });

    // The leader's own writes take the rest: from now on, a large task ends again and again.
    std::fs::write(&trigger, "").expect("write a file");
    let why = wait_until(PATIENCE, "the cause to be reported", || {
        let output = manager.docker(&["node", "ls"]);
        output.stderr.contains("The manager of this node has stopped").then_some(output.stderr)
    });
    for part in [text(&directory), "No space left on device", "starts again by itself"] {
        assert!(why.contains(part), "{why}");
    }
    // Each attempt to start the manager succeeds until its first large write.
    let format = ["info", "--format", "{{.Swarm.Error}}"];
    await_output(manager, &format, |error| error.contains("No space left on device"));

    std::fs::remove_file(&trigger).expect("remove a file");
    manager.host().run("rm", &[text(&filler)]).ok();
    let mut listed = wait_until(PATIENCE, "the manager to be back", || {
        let output = manager.docker(&["config", "ls", "--format", "{{.Name}}"]);
        output.success().then(|| output.stdout.lines().map(str::to_owned).collect::<Vec<_>>())
    });
    listed.sort();
    kept.sort();
    assert_eq!(listed, kept, "must have exactly the acknowledged configs");
}

#[test]
fn a_manager_with_a_small_state_writes_on_while_every_free_block_is_taken() {
    if !can_run() {
        return;
    }
    let mut cluster = Cluster::start(1);
    let directory = cluster[0].data_root().join("swarm");
    let shell = |manager: &Daemon, script: &str| {
        manager.host().run("sh", &["-c", script, text(&directory)]).ok()
    };
    shell(&cluster[0], &format!("mkdir -p $0 && mount -t tmpfs -o {DISK} tmpfs $0"));
    cluster[0].docker_line("swarm init --advertise-addr 10.77.0.1").ok();
    let large = file(&cluster, "large", &[b'x'; 450_000]);
    // Creations and removals both log the config, so this is twice what the segment and the reserve hold.
    for number in 0..36 {
        shell(&cluster[0], "! cat /dev/zero >> $0/filler");
        // A client that outruns the snapshots is refused for a moment.
        let create = ["config", "create", &format!("c{}", number + 1), text(&large)];
        wait_until(PATIENCE, "a write", || cluster[0].docker(&create).success().then_some(()));
        if number > 0 {
            cluster[0].docker_line(&format!("config rm c{number}")).ok();
        }
    }
    cluster[0].kill();
    cluster[0].restart();
    await_output(&cluster[0], &["config", "ls", "--format", "{{.Name}}"], |names| names == "c36");
}

#[test]
fn a_worker_that_restarts_on_a_full_disk_returns_to_its_swarm() {
    if !can_run() {
        return;
    }
    let mut cluster = swarm(2);
    let directory = cluster[1].data_root().join("swarm");
    let shell = |worker: &Daemon, script: &str| {
        worker.host().run("sh", &["-c", script, text(&directory)]).ok()
    };
    cluster[1].stop();
    shell(
        &cluster[1],
        &format!("cd $0 && mount -t tmpfs -o {DISK} tmpfs $0 && tar c . | tar x -C $0"),
    );
    cluster[1].restart();
    create_idle_service(&cluster[0], "web", &["--constraint", "node.role==worker"]);
    await_running(&cluster[0], "web", 1);

    cluster[1].kill();
    shell(&cluster[1], "! cat /dev/zero > $0/filler");
    cluster[1].restart();
    cluster[0].docker_line("service rm web").ok();
    wait_until(PATIENCE, "the container to stop", || {
        cluster[1].docker_line("ps --quiet").ok().is_empty().then_some(())
    });
}

#[test]
#[ignore = "long: a variant of the test for a full disk"]
fn a_service_that_filled_the_disk_can_be_removed() {
    if !can_run() {
        return;
    }
    let cluster = swarm(1);
    let manager = &cluster[0];
    let directory = manager.data_root().join("containers");
    manager.host().run("mount", &["-t", "tmpfs", "-o", "size=4m", "tmpfs", text(&directory)]).ok();
    let create = ["service", "create", "--detach", "--name", "talker", IMAGE];
    manager.docker(&[&create[..], &["sh", "-c", "yes $(seq 1000)"]].concat()).ok();
    let holds = |condition: &str| {
        let mut command = manager.host().command("sh");
        let done = command.args(["-c", condition]).current_dir("/").output().expect("a shell");
        done.status.success().then_some(())
    };
    let shown = directory.display();
    let full = format!("test $(df --output=avail {shown} | tail -n 1) = 0");
    wait_until(PATIENCE, "the disk to be full", || holds(&full));
    manager.docker(&["service", "rm", "talker"]).ok();
    let empty = format!("test -z \"$(ls {shown})\"");
    wait_until(PATIENCE, "the container to be gone with its log", || holds(&empty));
}
