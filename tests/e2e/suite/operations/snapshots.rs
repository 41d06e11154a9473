//! The swarm's settings for snapshots of the Raft log.

use serde_json::json;
use swarm_e2e::{PATIENCE, can_run, send_json, swarm};
use swarm_testkit::{Engine, wait_until};

#[test]
fn the_settings_take_effect_or_warn() {
    if !can_run() {
        return;
    }
    let cluster = swarm(1);
    let manager = &cluster[0];
    let find = format!("find {}/swarm/raft -type f -name '*snap*'", manager.data_root().display());
    let snapshots = || manager.host().shell(&find).stdout;
    for number in 0..30 {
        let config = json!({ "Name": format!("c{number}"), "Data": "eA==" });
        assert_eq!(send_json(manager, "POST", "/configs/create", &config).0, 201);
    }
    assert_eq!(snapshots(), "");

    manager.docker_line("swarm update --snapshot-interval 20 --max-snapshots 2").ok();
    wait_until(PATIENCE, "a snapshot", || (!snapshots().is_empty()).then_some(()));
    assert!(manager.docker_line("info --format {{.Warnings}}").ok().contains("--max-snapshots"));
}
