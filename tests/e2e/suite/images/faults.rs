//! Commits, loads, pulls, saves and pushes when the disk is full, the daemon is killed, or the client goes away.

use std::io::Read;
use std::process::Stdio;

use swarm_e2e::{IMAGE, PATIENCE, can_run, load_image};
use swarm_testkit::{
    Daemon, Engine, Lab, Output, require_command, start_registry, wait_until, write_large_image,
};

const LARGE: &str = "127.0.0.1:5000/large:1";

/// Runs a script in the directory of the daemon's images, as the daemon sees it.
fn shell_in_image_store(daemon: &Daemon, script: &str) -> Output {
    let script = format!("mkdir -p $0 && cd $0 && {script}");
    Output::of(
        daemon.host().command("sh").args(["-c", &script]).arg(daemon.data_root().join("image")),
    )
}

fn content(daemon: &Daemon) -> String {
    shell_in_image_store(daemon, "ls blobs/sha256 layers tmp").ok()
}

fn status(daemon: &Daemon) -> String {
    daemon.inspect("source", "{{.State.Status}}")
}

#[test]
fn an_image_arrives_whole_or_not_at_all() {
    if !(can_run() && require_command("docker-registry")) {
        return;
    }
    let lab = Lab::new();
    let mut daemon = Daemon::start(lab.host("node1"), &[]);
    daemon.stop();
    shell_in_image_store(&daemon, "mount -t tmpfs -o size=200m tmpfs $0").ok();
    daemon.restart();
    start_registry(daemon.host(), 5000, None);
    load_image(&daemon);
    daemon
        .docker(&["run", "--detach", "--network=none", "--name=source", IMAGE, "sleep", "1000"])
        .ok();
    daemon.docker(&["exec", "source", "truncate", "-s", "40M", "/large"]).ok();
    let empty = content(&daemon);
    let archive = lab.directory().join("large.tar");
    write_large_image(&archive, LARGE, 3, 4 << 20);
    let load = ["load", "--input", archive.to_str().expect("a plain path")];
    daemon.docker(&load).ok();

    // Nothing needs space to leave.
    shell_in_image_store(&daemon, "cat /dev/zero > filler").refused();
    daemon.docker(&["push", LARGE]).ok();
    Output::of(daemon.docker_command(&["save", LARGE]).stdout(Stdio::null())).ok();
    abandon_save(&daemon, &empty);

    let arrivals = [load, ["pull", "--quiet", LARGE], ["commit", "source", LARGE]];
    shell_in_image_store(&daemon, "cat /dev/zero >> filler; truncate -s -3M filler").ok();
    for arrival in &arrivals {
        let refusal = daemon.docker(arrival).refused();
        assert!(refusal.to_lowercase().contains("no space left on device"), "{refusal}");
        wait_until(PATIENCE, "the store to be as before", || {
            (content(&daemon) == empty).then_some(())
        });
    }
    assert_eq!(status(&daemon), "running");
    shell_in_image_store(&daemon, "rm filler").ok();
    for arrival in &arrivals {
        kill_during(&mut daemon, arrival, &empty);
    }
    assert_eq!(status(&daemon), "running", "a commit leaves no container paused");
    daemon.docker(&["exec", "source", "true"]).ok();
}

/// A save keeps the layers of a removed image only until its client goes away.
fn abandon_save(daemon: &Daemon, empty: &str) {
    let mut client =
        daemon.docker_command(&["save", LARGE]).stdout(Stdio::piped()).spawn().expect("docker");
    client.stdout.as_mut().expect("a pipe").read_exact(&mut [0; 512]).expect("the beginning");
    daemon.docker(&["rmi", LARGE]).ok();
    client.kill().and_then(|()| client.wait()).expect("the client ends");
    wait_until(PATIENCE, "the layers to be removed", || (content(daemon) == empty).then_some(()));
}

/// Kills the daemon while a layer is unpacked. On a fast machine the command may have ended by then.
fn kill_during(daemon: &mut Daemon, arguments: &[&str], empty: &str) {
    let mut command = daemon.docker_command(arguments);
    let mut client = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("docker");
    let scratch = format!("/proc/{}/root{}/image/tmp", daemon.pid(), daemon.data_root().display());
    let is_unpacking = || {
        let directories = std::fs::read_dir(&scratch).expect("the scratch directory").flatten();
        directories
            .filter_map(|directory| directory.path().join("diff").read_dir().ok()?.next())
            .next()
            .is_some()
    };
    while !is_unpacking() && client.try_wait().expect("the client").is_none() {
        std::thread::sleep(std::time::Duration::from_millis(1));
    }
    daemon.kill();
    let was_acknowledged = client.wait().expect("the client ends").success();
    daemon.restart();
    if was_acknowledged || daemon.docker(&["image", "inspect", LARGE]).success() {
        // Saving checks the digests of all layers.
        Output::of(daemon.docker_command(&["save", LARGE]).stdout(Stdio::null())).ok();
        daemon.docker(&["rmi", LARGE]).ok();
    }
    assert_eq!(content(daemon), empty, "{arguments:?}");
}
