//! Gets the data of a real PostgreSQL back from a real restic repository, by the commands in the guide.

mod shop;

use std::time::Duration;

use swarm_e2e::await_nodes;
use swarm_proto::copies::copy::Kind;
use swarm_testkit::{Cluster, Conditions, Daemon, Engine};

use self::shop::{Shop, Site, has_tools};

const ORDERS: &str = "SELECT count(*) FROM orders";

#[test]
fn a_dropped_table_comes_back_and_the_others_keep_their_rows() {
    if !has_tools() {
        return;
    }
    let cluster = Cluster::swarm(1);
    let site = Site::new(cluster.lab());
    let shop = Shop::open(&site, cluster.daemons());
    shop.sql("DROP TABLE orders; CREATE TABLE later AS SELECT 'kept'");
    shop.drill(&["Find the copy", "A table was dropped"]);
    assert_eq!([ORDERS, "TABLE later"].map(|it| shop.sql(it)), ["1000", "kept"]);
}

#[test]
#[ignore = "long: a variant of the drill with a table"]
fn one_file_is_read_from_a_backup() {
    const FILE: &str = "/var/lib/postgresql/data/pg_hba.conf";
    if !has_tools() {
        return;
    }
    let cluster = Cluster::swarm(1);
    let site = Site::new(cluster.lab());
    let shop = Shop::open(&site, cluster.daemons());
    shop.terminal.run(&format!("swarm exec db cat {FILE} >before; swarm exec db rm {FILE}")).ok();
    shop.drill(&["Find the copy", "A file was deleted"]);
    shop.terminal.run("test -s before; cmp before pg_hba.conf").ok();
}

#[test]
#[ignore = "long: a variant of the drill with a table"]
fn a_rehearsal_changes_neither_the_database_nor_the_backups() {
    if !has_tools() {
        return;
    }
    let cluster = Cluster::swarm(1);
    let site = Site::new(cluster.lab());
    let shop = Shop::open(&site, cluster.daemons());
    shop.sql("INSERT INTO orders VALUES (0)");
    let state = || {
        let lists = "docker volume ls -q; docker service ps -q shop_db";
        (shop.terminal.run(lists).ok(), shop.terminal.copies("db", Kind::Backup))
    };
    let before = state();
    assert_eq!(shop.drill(&["Find the copy", "Rehearse a restore"]), "1000");
    for copy in [&shop.backup, "current"] {
        let vandal =
            format!("swarm volume try db {copy} psql -h db -U postgres -c 'DROP TABLE orders'");
        shop.terminal.run(&vandal.replace("psql", "env PGPASSWORD=secret psql")).ok();
    }
    assert_eq!(shop.sql(ORDERS), "1001");
    assert_eq!(state(), before);

    // Without a health check, the command must still find the database started.
    shop.terminal.run("sed -i /healthcheck/d compose.yaml; swarm deploy").ok();
    assert_eq!(shop.drill(&["Rehearse a restore"]), "1000");
}

#[test]
#[ignore = "long: a variant of the drill with a table"]
fn the_database_goes_back_to_a_backup_and_forward_again() {
    if !has_tools() {
        return;
    }
    let cluster = Cluster::swarm(1);
    let site = Site::new(cluster.lab());
    let shop = Shop::open(&site, cluster.daemons());
    shop.sql("INSERT INTO orders VALUES (0)");
    let said = shop.drill(&["Find the copy", "Go back to a backup"]);
    assert_eq!(shop.sql(ORDERS), "1000");
    let undo = said.lines().find_map(|line| line.split_once("To undo this: ")).expect("an undo").1;
    shop.terminal.answer(undo.trim(), "echo y").ok();
    assert_eq!(shop.sql(ORDERS), "1001");

    shop.drill(&["Remove copies"]);
    shop.terminal.run(&format!("swarm volume rm --yes {}", shop.backup)).ok();
    assert_eq!(shop.terminal.copies("db", Kind::Replaced), []);
    assert!(shop.terminal.copies("db", Kind::Backup).iter().all(|it| it.id != shop.backup));
}

fn lose_a_machine(mut cluster: Cluster) {
    let site = Site::new(cluster.lab());
    cluster[0].docker_line("node update --availability pause node1").ok();
    let backup = Shop::open(&site, cluster.daemons()).backup;
    cluster[1].kill_machine();
    let shop = Shop::at(&site, &cluster[0]);
    await_nodes(&cluster[0], &["node1: Ready Leader", "node2: Down"]);
    let said = shop.drill(&["A machine is lost"]);
    assert!(said.contains(&backup) && said.contains("shop_db.1 runs on node1."), "{said}");
    assert_eq!(shop.sql(ORDERS), "1000");
}

#[test]
#[ignore = "long: a node must count as down"]
fn a_lost_machine_takes_one_command() {
    if has_tools() {
        lose_a_machine(Cluster::swarm(2));
    }
}

#[test]
#[ignore = "long: a variant with a slow link"]
fn a_lost_machine_is_recovered_over_a_slow_link() {
    if has_tools() {
        let link = Conditions { loss: 0.01, ..Conditions::distant(Duration::from_millis(150)) };
        lose_a_machine(Cluster::rough_swarm(link, 1, 1));
    }
}

#[test]
#[ignore = "long: a restored swarm waits for its old nodes"]
fn a_new_machine_brings_everything_back() {
    if !has_tools() {
        return;
    }
    let mut cluster = Cluster::swarm(2);
    let site = Site::new(cluster.lab());
    Shop::open(&site, cluster.daemons());
    cluster[0].kill_machine();
    cluster[1].kill_machine();

    let fresh = Daemon::start(cluster.lab().host("fresh"), &[]);
    site.equip(&fresh);
    let shop = Shop::at(&site, &fresh);
    shop.drill(&["All machines are lost"]);
    assert_eq!(shop.sql(ORDERS), "1000");
    assert_eq!(shop.terminal.run("swarm exec db cat /run/secrets/db-password").ok(), "secret");
    shop.terminal.run("swarm volume backup db").ok();
}

#[test]
#[ignore = "long: two swarms with a database each"]
fn the_data_moves_to_another_swarm() {
    if !has_tools() {
        return;
    }
    let cluster = Cluster::swarm(1);
    let site = Site::new(cluster.lab());
    let old = Shop::open(&site, cluster.daemons());

    let other = Daemon::start(cluster.lab().host("other"), &[]);
    site.equip(&other);
    other.docker_line(&format!("swarm init --advertise-addr {}", other.host().address())).ok();
    let new = Shop::at(&site, &other);
    let said = new.drill(&["Move to another swarm"]);
    assert!(said.contains("is of another swarm"), "{said}");
    assert_eq!([&old, &new].map(|shop| shop.sql(ORDERS)), ["1000", "1000"]);
}
