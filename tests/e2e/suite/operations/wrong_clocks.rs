//! A swarm recovers by itself after its clocks were 100 days ahead.

use std::fs;

use swarm_e2e::{
    PATIENCE, await_nodes, await_output, await_running, can_run, create_replicas, load_image,
};
use swarm_testkit::{Cluster, Daemon, Engine, require_command, swarm_binary, wait_until};

const AHEAD: &str = "+100d";
const RIGHT: &str = "+0";

/// Sets the clock of a daemon that [`restart_ahead`] has started. It takes effect within a second.
fn set_clock(daemon: &Daemon, offset: &str) {
    let directory = daemon.host().directory();
    fs::write(directory.join("offset.next"), offset).expect("written");
    fs::rename(directory.join("offset.next"), directory.join("offset")).expect("renamed");
}

/// Restarts a daemon 100 days ahead, and waits until it has a certificate of that time.
fn restart_ahead(daemon: &mut Daemon) {
    let directory = daemon.host().directory();
    let path = directory.join("start");
    let script = format!(
        "#!/bin/sh\nexec env LD_PRELOAD=\"$(faketime -m now printenv LD_PRELOAD)\" FAKETIME_TIMESTAMP_FILE={} \
         FAKETIME_CACHE_DURATION=1 FAKETIME_DONT_FAKE_MONOTONIC=1 NO_FAKE_STAT=1 {} \"$@\"\n",
        directory.join("offset").display(),
        swarm_binary().display()
    );
    // Another process writes the file, since a fork of this one might still have it open when it is run.
    let write = "printf %s \"$0\" >\"$1\" && chmod +x \"$1\"";
    daemon.host().run("sh", &["-c", write, &script, &path.to_string_lossy()]).ok();
    daemon.stop();
    set_clock(daemon, AHEAD);
    let before = certificate(daemon);
    daemon.restart_from(path);
    await_renewal(daemon, &before);
}

fn certificate(daemon: &Daemon) -> Vec<u8> {
    fs::read(daemon.data_root().join("swarm/certificates/swarm-node.crt")).expect("a certificate")
}

#[track_caller]
fn await_renewal(daemon: &Daemon, before: &[u8]) {
    wait_until(PATIENCE, "a new certificate", || (certificate(daemon) != before).then_some(()));
}

/// Replaces the task of `web`, and waits until the new one runs.
fn replace_task(manager: &Daemon, version: u32) {
    manager.docker_line(&format!("service update --detach --env-add V={version} web")).ok();
    let format = "{{.UpdateStatus.State}}";
    await_output(manager, &["service", "inspect", "web", "-f", format], |state| {
        state.trim() == "completed"
    });
    await_running(manager, "web", 1);
}

/// The clocks of a manager and one of its two workers are ahead, until `correct` sets them right.
fn recovers(correct: impl Fn(&mut Daemon)) {
    if !(can_run() && require_command("faketime")) {
        return;
    }
    let mut cluster = Cluster::swarm_of(1, 2);
    load_image(&cluster[0]);
    let flags = ["--constraint", "node.role==manager", "--update-monitor", "100ms"];
    create_replicas(&cluster[0], "web", 1, &flags);
    await_running(&cluster[0], "web", 1);
    (0..2).for_each(|node| restart_ahead(&mut cluster[node]));
    replace_task(&cluster[0], 1);

    for node in 0..2 {
        let ahead = certificate(&cluster[node]);
        correct(&mut cluster[node]);
        await_renewal(&cluster[node], &ahead);
    }
    await_nodes(&cluster[0], &["node1: Ready Leader", "node2: Ready", "node3: Ready"]);
    // No task is from the future any more.
    let tasks = cluster[0].docker_line("service ps --quiet web").ok();
    let mut inspect = vec!["inspect", "-f", "{{.CreatedAt.Unix}} {{.UpdatedAt.Unix}}"];
    inspect.extend(tasks.lines());
    await_output(&cluster[0], &inspect, |times| {
        let now = std::time::UNIX_EPOCH.elapsed().expect("a time").as_secs();
        times.split_whitespace().all(|time| time.parse().is_ok_and(|time: u64| time <= now))
    });
    replace_task(&cluster[0], 2);
}

#[test]
fn a_swarm_recovers_when_its_daemons_start_with_the_right_time() {
    recovers(|daemon| {
        daemon.stop();
        set_clock(daemon, RIGHT);
        daemon.restart();
    });
}

#[test]
#[ignore = "long: a variant in which the daemons keep running"]
fn a_swarm_recovers_when_its_clocks_are_set_back() {
    recovers(|daemon| set_clock(daemon, RIGHT));
}
