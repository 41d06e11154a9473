//! The repository in a swarm of three managers.

use swarm_e2e::{IMAGE, PATIENCE, load_image};
use swarm_testkit::{Cluster, Engine, Restic, wait_until};

use super::{await_backups, create_db, has_tools, sh};

#[test]
#[ignore = "long: three managers and an election"]
fn any_manager_backs_up_the_builds_and_a_new_leader_keeps_the_schedule() {
    if !has_tools() {
        return;
    }
    let mut cluster = Cluster::swarm_of(3, 0);
    for daemon in cluster.daemons() {
        load_image(daemon);
        Restic::load_into(daemon);
    }
    let build = format!(
        r"mkdir app; printf 'FROM {IMAGE}\nRUN echo built >/text\n' >app/Dockerfile; docker build -qt app app
          docker service create -q --name app --constraint node.hostname==node1 app sleep 1000 >/dev/null"
    );
    let id = sh(&cluster[0], &build).ok();
    // One more manager gets a spare copy. The third one must fetch the build for its backup.
    let has_build = |index: usize| cluster[index].docker(&["image", "inspect", &id]).success();
    let third = 3 - wait_until(PATIENCE, "a spare copy", || (1..3).find(|it| has_build(*it)));
    let hostname = format!("node.hostname==node{}", third + 1);
    create_db(&cluster[third], "first", &format!("--constraint {hostname}"));
    sh(&cluster[third], "set_repo").ok();
    await_backups(&cluster[third], "swarm", 1);
    let there = format!("docker service update -d --constraint-add {hostname} swarm-backup");
    sh(&cluster[third], &format!("{there}; swarm volume backup swarm")).ok();
    let state = await_backups(&cluster[third], "swarm", 2);
    let listed = format!("restic dump {state} /backup/builds.tar | tar -xO manifest.json");
    assert!(sh(&cluster[third], &listed).ok().contains(id.trim_start_matches("sha256:")));

    await_backups(&cluster[third], "db.1", 1);
    let label = |value| format!("docker service update -d --label-add 'swarm.backup={value}' db");
    assert!(sh(&cluster[third], &label("daily")).refused().contains("or a schedule"));
    cluster[0].kill_machine();
    let update = label("*/10 * * * * *");
    wait_until(PATIENCE, "a leader", || sh(&cluster[third], &update).success().then_some(()));
    await_backups(&cluster[third], "db.1", 2);
    sh(&cluster[third], &label("off")).ok();
    assert!(sh(&cluster[third], "swarm volume backup db").refused().contains("is not backed up"));
}
