//! Backups of services with unusual names, no data, another swarm's data, or a lost node.

use swarm_e2e::{IMAGE, await_output, load_image};
use swarm_testkit::{Daemon, Engine, Restic};

use super::{await_backups, create_db, has_tools, sh, swarm};

#[test]
#[ignore = "long: a node must count as down"]
fn a_service_with_capitals_is_restored_and_a_lost_node_stops_no_other_backup() {
    if !has_tools() {
        return;
    }
    let mut cluster = swarm(2);
    create_db(&cluster[0], "first", "--constraint node.role==worker");
    let create = format!(
        "docker service create -q --no-resolve-image --name Web --stop-signal KILL --mount src=web,dst=/data \
         --constraint node.role==manager --label swarm.volumes=keep --label swarm.backup=on {IMAGE} sleep 1000; set_repo"
    );
    sh(&cluster[0], &create).ok();
    await_backups(&cluster[0], "db.1", 1);
    await_backups(&cluster[0], "web.1", 1);
    let said = sh(&cluster[0], "swarm volume backup Web.1 2>&1").ok();
    assert!(said.contains("all slots of") && said.contains("web.1 is empty"), "{said}");

    cluster[1].kill_machine();
    let manager = &cluster[0];
    await_output(manager, &["node", "ls"], |it| it.contains("Down"));
    let exec = "docker exec $(docker ps -qf name=^Web)";
    let output =
        sh(manager, &format!("{exec} sh -c 'echo saved >/data/file'; swarm volume backup"));
    let reported = output.stdout.clone();
    assert!(reported.contains("web.1: backup") && reported.contains("swarm: backup"), "{reported}");
    let said = output.refused();
    assert!(said.contains("db was not backed up: node node2, which has the data"), "{said}");

    let id = await_backups(manager, "web.1", 3);
    sh(manager, &format!("{exec} rm /data/file; swarm volume use -y Web {id}")).ok();
    assert_eq!(sh(manager, &format!("{exec} cat /data/file")).ok(), "saved");
}

#[test]
#[ignore = "long: the leader waits a minute"]
fn data_from_another_swarm_is_backed_up_before_the_night() {
    if !has_tools() {
        return;
    }
    let mut cluster = swarm(1);
    create_db(&cluster[0], "first", "");
    sh(&cluster[0], "set_repo").ok();
    let foreign = await_backups(&cluster[0], "db.1", 1);
    await_backups(&cluster[0], "swarm", 1);
    cluster[0].kill_machine();

    let fresh = Daemon::start(cluster.lab().host("fresh"), &[]);
    Restic::load_into(&fresh);
    load_image(&fresh);
    sh(&fresh, &format!("docker swarm init --advertise-addr {}", fresh.host().address())).ok();
    create_db(&fresh, "blank", "");
    assert!(sh(&fresh, "set_repo").ok().contains("recover --from-other-swarm"));
    await_backups(&fresh, "db.1", 1);
    sh(&fresh, &format!("swarm volume use -y db {foreign}")).ok();
    std::thread::sleep(std::time::Duration::from_mins(1));
    let own = await_backups(&fresh, "db.1", 2);
    assert_eq!(sh(&fresh, &format!("restic dump {own} /backup/data/file")).ok(), "first");
}
