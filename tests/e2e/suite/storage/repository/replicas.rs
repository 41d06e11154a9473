//! Backups of a service whose slots are replicas of one another.

use swarm_e2e::{IMAGE, await_output, await_running};
use swarm_testkit::{Daemon, Engine};

use super::{await_backups, has_tools, overview, sh, swarm};

fn has_slot(node: &Daemon, slot: u32) -> bool {
    !node.docker_line(&format!("ps --quiet --filter name=^db[.]{slot}[.]")).ok().is_empty()
}

#[test]
#[ignore = "long: a node must count as down"]
fn a_backup_takes_a_living_replica_and_restores_any_other() {
    if !has_tools() {
        return;
    }
    let mut cluster = swarm(4);
    let create = format!(
        "docker service create -d --no-resolve-image --name db --stop-signal KILL --replicas 3 \
         --replicas-max-per-node 1 --constraint node.role==worker --mount 'src=db{{{{.Task.Slot}}}},dst=/data' \
         --label swarm.volumes=keep --label swarm.backup=on --label swarm.backup.slots=any \
         --label 'swarm.ready.command=test ! -e /behind' --label swarm.ready.interval=200ms \
         --env 'SLOT={{{{.Task.Slot}}}}' {IMAGE} \
         sh -c '[ -e /data/file ] || echo from $SLOT >/data/file; exec sleep 1000'"
    );
    let said = sh(&cluster[0], &create.replace("=any", "=one")).refused();
    assert!(said.contains("swarm.backup.slots") && said.contains("\"any\""), "{said}");
    sh(&cluster[0], &create).ok();
    await_running(&cluster[0], "db", 3);
    let [first, second] = [1, 2].map(|slot| {
        cluster.daemons().iter().position(|node| has_slot(node, slot)).expect("a node")
    });
    sh(&cluster[0], "set_repo").ok();
    await_backups(&cluster[0], "db.1", 1);
    assert_eq!(overview(&cluster[0]).shelves.iter().filter(|it| it.slot != "swarm").count(), 1);

    // The second replica falls behind. The first one dies, and the backup begins before anybody knows.
    sh(&cluster[second], "docker exec $(docker ps -qf name=^db) touch /behind").ok();
    cluster[first].kill_machine();
    let manager = &cluster[0];
    let said = sh(manager, "swarm volume backup db").ok();
    let id = await_backups(manager, "db.3", 1);
    assert!(said.starts_with(&format!("db.3: backup {id}")), "{said}");
    sh(&cluster[second], "docker exec $(docker ps -qf name=^db) rm /behind").ok();
    let status = sh(manager, "swarm status").stdout;
    assert!(!status.contains("overdue") && !status.contains("no backup"), "{status}");
    assert!(!status.contains("swarm-backup-db"), "{status}");
    let listed = sh(manager, "swarm volume ls db").ok();
    assert!(listed.matches(&id).count() == 1 && listed.contains("are replicas"), "{listed}");
    let listed = sh(manager, "swarm volume ls db.2").ok();
    assert!(listed.contains("taken from db.3") && !listed.contains("lacks"), "{listed}");

    // The lost slot gets the newest backup, although it has an older one of its own.
    let spare = Daemon::start(cluster.lab().host("spare"), &[]);
    swarm_testkit::Restic::load_into(&spare);
    swarm_e2e::load_image(&spare);
    let token = manager.docker_line("swarm join-token --quiet worker").ok();
    spare.docker_line(&format!("swarm join --token {token} {}", manager.host().address())).ok();
    await_output(manager, &["node", "ls"], |it| it.matches("Ready").count() == 4);
    let said = sh(manager, "swarm volume recover --yes --timeout 60s").ok();
    assert!(said.contains(&format!("backup {id} of db.3")), "{said}");
    assert_eq!(sh(&spare, "docker exec $(docker ps -qf name=^db) cat /data/file").ok(), "from 3");

    // As the guide takes a whole database back.
    sh(manager, "docker service scale db=0").ok();
    sh(manager, &format!("for slot in 1 2 3; do swarm volume use --yes db.$slot {id}; done")).ok();
    sh(manager, "docker service scale db=3").ok();
    let read = "docker exec $(docker ps -qf name=^db) cat /data/file";
    assert_eq!(sh(&cluster[second], read).ok(), "from 3");
}
