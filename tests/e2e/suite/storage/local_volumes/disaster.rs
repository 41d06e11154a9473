//! The example `backup.yml`, with PostgreSQL under pgbench, restic, and rclone as the S3 server.

use std::path::PathBuf;

use swarm_e2e::{PATIENCE, can_run};
use swarm_testkit::{
    Cluster, Daemon, Engine, Output, Software, optional_tool, program_image_tar, swarm_binary,
    wait_until,
};

use super::backups::adoption;

const BACKUPS: usize = 20;
const RESTIC_IMAGE: &str = "127.0.0.1:5000/restic:latest";
const EXAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/backup.yml");

/// Each transaction adds the same amount to all four tables. The answer is their number if the sums agree.
const BALANCE: &str = "SELECT count(*) FROM pgbench_history HAVING sum(delta) = ALL (
    SELECT sum(abalance) FROM pgbench_accounts UNION SELECT sum(tbalance) FROM pgbench_tellers
    UNION SELECT sum(bbalance) FROM pgbench_branches)";

/// Runs a script in the directory that all hosts share, with the variables of restic and the example.
fn run(node: &Daemon, script: &str) -> Output {
    node.host().strict_shell(&format!(
        "cd {}/..; . ./variables; export DOCKER_HOST=unix://{}; swarm() {{ {} \"$@\"; }}; {script}",
        node.host().directory().display(),
        node.socket().display(),
        swarm_binary().display()
    ))
}

fn in_database(node: &Daemon, command: &str) -> Output {
    run(node, &format!("docker exec --user postgres shop_db.1 {command}"))
}

/// Restores a snapshot as the guide says, and returns its number of transactions.
fn restore(manager: &Daemon, snapshot: &str) -> u64 {
    let arguments = format!("restore {snapshot}:/backup --host db --target /restore");
    run(
        manager,
        &format!(
            "timeout 120 docker service update -q --no-resolve-image --force --args '{arguments}' shop_restore"
        ),
    )
    .ok();
    let said = run(
        manager,
        "docker service ps --no-trunc --format {{.Error}} shop_restore | grep restored | sort | tail -n 1",
    )
    .ok();
    let task = || run(manager, "docker service ps -qf desired-state=running shop_db").ok();
    let old = task();
    run(
        manager,
        &format!(
            "docker service update -d --no-resolve-image --label-add {} shop_db",
            adoption(&said)
        ),
    )
    .ok();
    let answer = wait_until(3 * PATIENCE, "the restored database", || {
        let id = Some(task()).filter(|it| *it != old || snapshot == "latest")?;
        Some(in_database(manager, &format!("psql -Atc '{BALANCE}'")))
            .filter(|it| it.success() && !id.is_empty())
    });
    answer.ok().parse().unwrap_or_else(|_| panic!("the balances of {snapshot} are wrong"))
}

fn find(program: &str) -> Option<PathBuf> {
    std::env::split_paths(&std::env::var_os("PATH")?)
        .map(|it| it.join(program))
        .find(|it| it.is_file())
}

#[test]
#[ignore = "long: twenty backups of a real database"]
fn backups_under_load_are_consistent_and_survive_the_loss_of_all_nodes() {
    let restic = find("restic").filter(|_| find("rclone").is_some());
    if !(can_run()
        && Software::require_tools()
        && optional_tool(restic.is_some(), "needs restic and rclone"))
    {
        return;
    }
    let mut cluster = Cluster::swarm(2);
    let fresh = Daemon::start(cluster.lab().host("fresh"), &[]);
    let s3 = cluster.lab().host("s3");
    let archive = swarm_e2e::file(
        &cluster,
        "restic.tar",
        &program_image_tar(RESTIC_IMAGE, &restic.unwrap_or_default()),
    );
    for node in cluster.daemons().iter().chain([&fresh]) {
        Software::Postgres.load_into(node);
        node.docker(&["load", "--input", &archive.to_string_lossy()]).ok();
    }
    let variables = format!(
        "export RESTIC_REPOSITORY=s3:http://{}:9000/bucket RESTIC_PASSWORD=pass AWS_SHARED_CREDENTIALS_FILE=$PWD/s3.ini \
         AWS_EC2_METADATA_DISABLED=true RESTIC_CACHE_DIR=$PWD/cache RESTIC_IMAGE={RESTIC_IMAGE} POSTGRES_IMAGE={} NO_PROXY='*'",
        s3.address(),
        Software::Postgres.image()
    );
    std::fs::write(s3.directory().join("../variables"), variables).expect("a file");
    let serve = "mkdir -p data/bucket; setsid rclone serve s3 --addr :9000 --auth-key key,secret data >log 2>&1 &
        curl -sS --noproxy '*' --retry 8 --retry-connrefused 127.0.0.1:9000";
    s3.strict_shell(&format!("cd {}; {serve}", s3.directory().display())).ok();

    let manager = &cluster[0];
    let deploy = format!(
        "printf '[default]\\naws_access_key_id=key\\naws_secret_access_key=secret\\n' >s3.ini
         restic init
         docker secret create s3-credentials s3.ini
         printf pass | docker secret create restic-password -
         printf secret | docker secret create db-password -
         docker stack deploy --resolve-image never -c {EXAMPLE} shop"
    );
    run(manager, &deploy).ok();
    wait_until(3 * PATIENCE, "the database", || {
        in_database(manager, "pgbench -i -s 2").success().then_some(())
    });
    run(manager, "docker exec -d --user postgres shop_db.1 pgbench -n -c 4 -R 200 -T 3600").ok();
    for _ in 0..BACKUPS {
        run(manager, "timeout 120 docker service update -q --no-resolve-image --force shop_backup")
            .ok();
    }
    run(manager, "timeout 120 docker service update -q --no-resolve-image --force shop_state").ok();
    let snapshots = run(manager, "restic snapshots --host db --json").ok();
    let snapshots: Vec<serde_json::Value> = serde_json::from_str(&snapshots).expect("JSON");
    let counts: Vec<_> =
        snapshots.iter().map(|it| restore(manager, it["id"].as_str().expect("an ID"))).collect();
    assert!(counts.len() == BACKUPS && counts.is_sorted_by(|a, b| a < b), "{counts:?}");

    cluster[0].kill_machine();
    cluster[1].kill_machine();
    let address = fresh.host().address();
    run(&fresh, &format!("restic dump latest --host swarm /backup/swarm.backup | swarm restore --advertise-addr {address} -")).ok();
    assert_eq!(Some(&restore(&fresh, "latest")), counts.last());
    assert_eq!(in_database(&fresh, "cat /run/secrets/db-password").ok(), "secret");
}
