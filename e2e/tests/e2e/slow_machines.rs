//! Machines that work, but slowly.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use swarm_e2e::{PATIENCE, await_nodes, can_run};
use swarm_testkit::{Cluster, Daemon, Engine, require_command, swarm_binary, wait_until};

/// An `nft` that needs 6 s in the namespace of the probe, and adds a line to the file `nft.probes` beside it each time.
const SLOW_NFT: &str = r#"
if grep -F "$(readlink /proc/self/ns/net)" /proc/self/mountinfo | grep -qF probe.netns; then
    echo >> "$0.probes"
    sleep 6
fi
PATH=${PATH#*:}
exec nft "$@"
"#;

/// The slow `nft` stands in for a small machine that has to load kernel modules.
#[test]
fn a_slow_probe_for_overlay_networks_runs_once_and_succeeds() {
    if !(can_run() && require_command("nft")) {
        return;
    }
    let mut cluster = Cluster::start(1);
    let directory = cluster[0].host().folder().join("bin");
    fs::create_dir(&directory).expect("create a directory");
    write_script(&directory.join("nft"), SLOW_NFT);
    let launcher = directory.join("launcher");
    let launch = format!(
        "export PATH=\"{}:$PATH\"\nexec \"{}\" \"$@\"\n",
        directory.display(),
        swarm_binary().display()
    );
    write_script(&launcher, &launch);
    cluster[0].stop();
    cluster[0].restart_from(launcher);

    let daemon = &cluster[0];
    let address = daemon.host().address().to_string();
    daemon.docker(&["swarm", "init", "--advertise-addr", &address]).ok();
    await_session(daemon, 0);
    await_nodes(daemon, &["node1: Ready Leader"]);
    let warnings = daemon.docker(&["info", "--format", "{{json .Warnings}}"]).ok();
    assert!(!warnings.contains("overlay networks and ingress ports"), "{warnings}");
    let probes = fs::read_to_string(directory.join("nft.probes")).expect("the probe ran nft");
    assert_eq!(probes.lines().count(), 1);
}

fn write_script(path: &Path, commands: &str) {
    fs::write(path, format!("#!/bin/sh\n{commands}")).expect("write a script");
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).expect("make it executable");
}

/// The number of sessions that the node has begun.
fn sessions(daemon: &Daemon) -> usize {
    daemon.log().matches("session with a manager began").count()
}

/// Waits until the node has begun more than `earlier` sessions.
#[track_caller]
fn await_session(daemon: &Daemon, earlier: usize) {
    wait_until(PATIENCE, "a session", || (sessions(daemon) > earlier).then_some(()));
}
