//! `pause`, `update`, `--volumes-from`, devices, real-time scheduling, and clients that vanish.

use std::fs;
use std::process::Stdio;

use swarm_e2e::{IMAGE, PATIENCE, await_output, can_run, load_image, run_in_container};
use swarm_testkit::{Daemon, Engine, Lab, Output, wait_until};

/// Prints the limit of processes, with both versions of cgroups.
const PIDS_MAX: &str = "cat /sys/fs/cgroup/pids.max /sys/fs/cgroup/pids/pids.max 2>/dev/null; true";

#[test]
fn pauses_and_updates_survive_a_killed_daemon_and_a_full_disk() {
    if !can_run() {
        return;
    }
    let host = Lab::new().host("node");
    let data = host.directory().join("data");
    let mount = format!("mkdir {0} && mount -t tmpfs -o size=24m tmpfs {0}", data.display());
    host.shell(&mount).ok();
    let mut daemon = Daemon::start(host, &[]);
    load_image(&daemon);
    let id = daemon
        .docker_line(&format!(
            "run -d --init --name web --health-cmd true --health-interval 50ms {IMAGE} sleep 600"
        ))
        .ok();
    let state = ["inspect", "--format", "{{.State.Status}} {{.State.Health.Status}}", "web"];
    await_output(&daemon, &state, |text| text == "running healthy");
    daemon.docker_line("update --pids-limit 50 --restart always web").ok();
    daemon.docker_line("pause web").ok();
    for (line, expect) in [
        ("pause web", "already paused"),
        ("exec web true", "unpause the container before exec"),
        ("start web", "try unpause instead"),
        ("rm web", "must be unpaused first"),
    ] {
        assert!(daemon.docker_line(line).refused().contains(expect), "{line}");
    }

    // The daemon is killed between the record and the cgroup of an update.
    daemon.kill();
    let record = data.join("containers").join(&id);
    let bundle = daemon.host().directory().join("exec/containers").join(&id);
    let interrupt =
        format!("sed -i 's/\"PidsLimit\":50/\"PidsLimit\":60/' {}/config.json", record.display());
    daemon.host().shell(&interrupt).ok();
    fs::write(bundle.join("limits-pending"), "").expect("the marker");
    daemon.restart();
    assert_eq!(daemon.docker(&state).ok(), "paused healthy");
    assert!(daemon.docker_line("ps --filter status=paused").ok().contains("(Paused)"));

    let _ = Output::of(daemon.host().command("cp").arg("/dev/zero").arg(data.join("filler")));
    daemon.docker_line("unpause web").ok();
    let limit =
        if daemon.docker_line("update --pids-limit 70 web").success() { "70" } else { "60" };
    Output::of(daemon.host().command("rm").arg(data.join("filler"))).ok();
    // The kernel refuses this quota, and so the whole update is undone.
    daemon.docker_line("update --pids-limit 80 --cpu-quota 9000000000000000000 web").refused();
    assert_eq!(daemon.docker(&["exec", "web", "sh", "-c", PIDS_MAX]).ok(), limit);
    assert_eq!(daemon.docker_line("inspect --format {{.HostConfig.PidsLimit}} web").ok(), limit);

    for (end, code) in [("stop -t 60 web", "143"), ("kill web", "137")] {
        for line in ["start web", "pause web", end] {
            daemon.docker_line(line).ok();
        }
        assert_eq!(daemon.docker_line("inspect --format {{.State.ExitCode}} web").ok(), code);
    }
    for line in ["start web", "pause web", "rm -f web"] {
        daemon.docker_line(line).ok();
    }
}

#[test]
fn containers_get_volumes_of_others_and_devices() {
    if !can_run() {
        return;
    }
    let host = Lab::new().host("node");
    let directory = host.directory().join("cdi");
    let cdi = directory.display().to_string();
    fs::create_dir(&directory).expect("a directory");
    let specification = format!(
        "cdiVersion: 0.7.0\nkind: example.org/gpu\ndevices:\n- name: 0\n  containerEdits:\n    \
         deviceNodes: [{{path: /dev/gpu0, hostPath: /dev/zero}}]\ncontainerEdits:\n  env: [GPU=yes]\n  additionalGids: [44]\n  \
         mounts: [{{hostPath: {cdi}, containerPath: /usr/lib/gpu, options: [ro, nosuid, bind]}}]\n  hooks:\n  \
         - {{hookName: createContainer, path: /bin/touch, args: [touch, {cdi}/created]}}\n  \
         - {{hookName: poststop, path: /bin/touch, args: [touch, {cdi}/stopped]}}\n"
    );
    let daemon = Daemon::start(host, &["--cdi-spec-dir", &cdi, "--allow-service-devices=gpus"]);
    load_image(&daemon);
    assert!(
        run_in_container(&daemon, "--gpus all", "true")
            .refused()
            .contains("could not select device driver")
    );
    fs::write(directory.join("gpu.yaml"), specification).expect("a file");
    fs::write(directory.join("broken.json"), "{").expect("a file");
    let seen = run_in_container(
        &daemon,
        "--gpus all",
        "echo $GPU $(id -G) $(head -c3 /dev/gpu0 | wc -c); ls /usr/lib/gpu/created; ! touch /usr/lib/gpu/x",
    );
    assert_eq!(seen.ok(), "yes 0 44 3\n/usr/lib/gpu/created");
    assert!(directory.join("stopped").exists());
    let missing = run_in_container(&daemon, "--gpus device=7", "true").refused();
    assert!(
        missing.contains("unresolvable CDI devices example.org/gpu=7")
            && missing.contains("broken.json"),
        "{missing}"
    );

    daemon.docker_line("swarm init --advertise-addr eth0").ok();
    let service = "--no-resolve-image --name s --label swarm.gpus=all --restart-condition none";
    daemon.docker_line(&format!("service create -d {service} {IMAGE} ls /dev/gpu0")).ok();
    await_output(&daemon, &["service", "logs", "--raw", "s"], |text| text == "/dev/gpu0");

    // No driver has this number. So the error tells whether the cgroup or the missing driver has refused.
    let open = "mknod /dev/x c 4000 0; cat /dev/x";
    assert!(run_in_container(&daemon, "", open).refused().contains("not permitted"));
    let allowed = daemon.docker(&[
        "run",
        "--rm",
        "--device-cgroup-rule",
        "c 4000:* r",
        IMAGE,
        "sh",
        "-c",
        open,
    ]);
    assert!(allowed.refused().contains("No such device"));

    let read = "--read-only -u 7 --device /dev/zero:/new/zeros:r";
    daemon.docker_line(&format!("create --name reader {read} {IMAGE} od -An -N1 /new/zeros")).ok();
    for _ in 0..2 {
        assert_eq!(daemon.docker_line("start -a reader").ok().trim(), "000000");
    }
    for (flags, why) in [
        ("--device /dev/zero:/bin/busybox", "file exists"),
        ("--device /dev/zero:/x/y --tmpfs /x", "the mount /x hides it"),
    ] {
        let refusal = run_in_container(&daemon, flags, "true").refused();
        assert!(refusal.to_lowercase().contains(why), "{refusal}");
    }

    daemon
        .docker_line(&format!(
            "run --name donor -v named:/named -v /anonymous {IMAGE} touch /named/a /anonymous/b"
        ))
        .ok();
    daemon
        .docker_line(&format!(
            "create --name heir --volumes-from donor {IMAGE} ls /named/a /anonymous/b"
        ))
        .ok();
    for line in ["rm -v donor", "start -a heir", "rm -v heir"] {
        daemon.docker_line(line).ok();
    }
    assert_eq!(daemon.docker_line("volume ls -q").ok(), "named");

    daemon.docker_line(&format!("run -d --name private {IMAGE} sleep 600")).ok();
    assert!(
        run_in_container(&daemon, "--ipc container:private", "true")
            .refused()
            .contains("non-shareable IPC")
    );
    daemon.docker_line("kill private").ok();
    assert!(
        run_in_container(&daemon, "--pid container:private", "true")
            .refused()
            .contains("is not running")
    );
}

#[test]
fn containers_share_the_daemons_time_for_real_time_scheduling() {
    if !can_run() {
        return;
    }
    let mut daemon = Daemon::start(Lab::new().host("node"), &[]);
    load_image(&daemon);
    let refusal = run_in_container(&daemon, "--cpu-rt-runtime 100", "true").refused();
    if !std::path::Path::new("/sys/fs/cgroup/cpu/cpu.rt_runtime_us").exists() {
        return assert!(refusal.contains("does not support CPU real-time scheduler"), "{refusal}");
    }
    assert!(refusal.contains("start the daemon with --cpu-rt-runtime"), "{refusal}");
    daemon.stop();
    let daemon = Daemon::start(Lab::new().host("node"), &["--cpu-rt-runtime", "100"]);
    load_image(&daemon);
    daemon.docker_line(&format!("run -d --name all --cpu-rt-runtime 100 {IMAGE} sleep 600")).ok();
    run_in_container(&daemon, "--cpu-rt-runtime 50", "true").refused();
    for line in ["restart -t 0 all", "update --cpu-rt-runtime 50 all"] {
        daemon.docker_line(line).ok();
    }
    daemon.docker_line("update --cpu-rt-runtime 200 all").refused();
    let show = "cd /sys/fs/cgroup/cpu; cat cpu.rt_runtime_us cpu.rt_period_us";
    assert_eq!(daemon.docker(&["exec", "all", "sh", "-c", show]).ok(), "50\n1000000");
    let half = run_in_container(&daemon, "--cpu-rt-runtime 20 --cpu-rt-period 500000", show).ok();
    assert_eq!(half, "20\n500000");
    daemon.docker_line("rm -f all").ok();
}

#[test]
fn a_killed_client_of_a_silent_container_leaves_nothing_open() {
    if !can_run() {
        return;
    }
    let cluster = swarm_e2e::single();
    let daemon = &cluster[0];
    let id = daemon.docker_line(&format!("run -d -i --network none {IMAGE} sleep 600")).ok();
    let sockets = || {
        let open = fs::read_dir(format!("/proc/{}/fd", daemon.pid())).expect("descriptors");
        let targets = open.flatten().filter_map(|entry| fs::read_link(entry.path()).ok());
        targets.filter(|target| target.to_string_lossy().starts_with("socket:")).count()
    };
    let before = sockets();
    let attach = || daemon.docker_command(&["attach", &id]).stdin(Stdio::null()).spawn();
    let clients = [(); 4].map(|()| attach().expect("docker"));
    let events = ["events", "--since=1", "--until=-1s", "--filter=event=attach"];
    await_output(daemon, &events, |events| events.lines().count() == clients.len());
    for mut client in clients {
        assert!(client.try_wait().expect("the client").is_none());
        client.kill().and_then(|()| client.wait()).expect("the client ends");
    }
    wait_until(PATIENCE, "the sockets to be closed", || (sockets() <= before).then_some(()));
}
