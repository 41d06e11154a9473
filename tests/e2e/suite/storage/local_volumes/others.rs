//! Slots with the label beside updates, other volumes, stock engines, and PostgreSQL.
#![expect(clippy::print_stdout, reason = "figures for runs with --nocapture")]

use swarm_e2e::{
    IMAGE, allow_slow_restarts, await_output, await_running, await_task_error, can_run,
    create_idle_service, create_service, load_image, run_in_container, swarm,
};
use swarm_testkit::{Cluster, Engine, Software, StockEngine, require_command, words};

use super::faults::{create_writer, verify};
use super::{await_node, create, in_task, set_availability, update, volumes};

#[test]
#[ignore = "long: runs PostgreSQL"]
fn postgres_keeps_every_commit_through_a_drain() {
    if !(can_run() && Software::require_tools()) {
        return;
    }
    let cluster = Cluster::swarm(2);
    let manager = &cluster[0];
    cluster.daemons().iter().for_each(|node| Software::Postgres.load_into(node));
    let create = "service create --detach --name db --no-resolve-image --label swarm.volumes=move
        --env POSTGRES_PASSWORD=secret --mount source=data,target=/var/lib/postgresql/data";
    manager.docker_line_with(create, &[Software::Postgres.image()]).ok();
    let session = |index: usize| {
        let node = &cluster[index];
        let id = node.docker_line("ps --quiet").ok();
        await_output(node, &["exec", &id, "pg_isready"], |said| said.contains("accepting"));
        move |sql: &str| {
            node.docker_line_with(&format!("exec --user postgres {id} psql -Atc"), &[sql])
        }
    };
    let first = await_node(&cluster, |_| true);
    let old = session(first);
    old("CREATE TABLE bulk AS SELECT n, md5(n::text) FROM generate_series(1, 1000000) n").ok();
    old("CREATE TABLE commits (n int PRIMARY KEY)").ok();

    set_availability(manager, &cluster[first], "drain");
    let committed =
        (1..).take_while(|n| old(&format!("INSERT INTO commits VALUES ({n})")).success()).count();
    println!("{committed} commits during the copy");
    assert!(committed > 0);
    let new = session(await_node(&cluster, |index| index != first));
    let found = new(&format!("SELECT count(*) FROM commits WHERE n <= {committed}")).ok();
    assert_eq!(found, committed.to_string());
    assert_eq!(new("SELECT count(*) FROM bulk WHERE md5 = md5(n::text)").ok(), "1000000");
    let node = &cluster[1 - first];
    let log = node.docker(&["logs", &node.docker_line("ps --quiet").ok()]);
    assert!(log.stderr.contains("database system was shut down at"), "{log}");
}

#[test]
#[ignore = "long: several updates"]
fn updates_never_run_two_writers_or_leave_the_data() {
    if !can_run() {
        return;
    }
    let mut cluster = swarm(3);
    allow_slow_restarts(&cluster[0]);
    let ledger = create_writer(&cluster, "--update-order start-first --update-monitor 100ms");
    let first = await_node(&cluster, |_| true);
    let replace = |cluster: &Cluster, flags: &str| {
        let before = cluster[first].docker_line("ps --quiet").ok();
        update(&cluster[0], flags);
        await_output(&cluster[first], &["ps", "--quiet"], |now| now.len() == 12 && now != before);
        verify(cluster, first, &ledger);
    };
    replace(&cluster, "--label-add swarm.volumes=keep");
    replace(&cluster, "--force");
    update(&cluster[0], "--replicas 0");
    await_output(&cluster[first], &["ps", "--all", "--quiet"], str::is_empty);
    cluster[0].kill();
    cluster[0].restart();
    await_output(&cluster[0], &["service", "ls"], |list| list.contains("0/0"));
    replace(&cluster, "--replicas 1 --label-add swarm.volumes=move");

    update(
        &cluster[0],
        &format!("--constraint-add node.hostname!={}", cluster[first].host().name()),
    );
    verify(&cluster, await_node(&cluster, |index| index != first), &ledger);
}

#[test]
#[ignore = "long: waits for a move to be tried again"]
fn a_move_leaves_other_volumes_and_containers_alone() {
    if !can_run() {
        return;
    }
    let cluster = swarm(2);
    let manager = &cluster[0];
    create(manager, "--label swarm.volumes=move");
    let first = await_node(&cluster, |_| true);
    let source = &cluster[first];
    let target = &cluster[1 - first];
    in_task(source, "echo ours > /data/file");
    run_in_container(target, "-v data:/data", "echo theirs > /data/file").ok();
    source
        .docker_line(&format!("run --detach --name reader -v data:/data {IMAGE} sleep 1000"))
        .ok();

    set_availability(manager, source, "drain");
    await_task_error(manager, "db", "this node has another volume named data");
    assert_eq!(run_in_container(target, "-v data:/data", "cat /data/file").ok(), "theirs");
    target.docker_line("volume rm data").ok();
    await_task_error(manager, "db", "volume data is in use by container reader");
    assert_eq!(in_task(source, "cat /data/file"), "ours");
    source.docker_line("rm --force reader").ok();
    await_node(&cluster, |index| index != first);
    assert_eq!(in_task(target, "cat /data/file"), "ours");
}

#[test]
#[ignore = "long: three services"]
fn services_that_shared_a_moved_volume_say_so() {
    if !can_run() {
        return;
    }
    let cluster = swarm(2);
    let manager = &cluster[0];
    let flags = format!("{} --constraint node.role==manager", super::MOUNT);
    create_idle_service(manager, "plain", &words(&flags));
    create_idle_service(manager, "tied", &words(&format!("{flags} --label swarm.volumes=move")));
    await_running(manager, "plain", 1);
    await_running(manager, "tied", 1);
    manager.docker_line("service scale --detach plain=0 tied=0").ok();
    await_output(manager, &["ps", "--all", "--quiet"], str::is_empty);
    create(manager, "--label swarm.volumes=move --constraint node.role==manager");
    await_node(&cluster, |index| index == 0);
    update(manager, "--constraint-rm node.role==manager --constraint-add node.role==worker");
    await_node(&cluster, |index| index == 1);

    manager.docker_line("service scale --detach tied=1").ok();
    await_task_error(manager, "tied", "its volumes are needed by db");
    manager.docker_line("service scale --detach plain=1").ok();
    await_task_error(manager, "plain", "a move has left the earlier one as data.old-");
}

#[test]
#[ignore = "long: a variant of the short test of moves"]
fn each_replica_takes_its_own_volumes() {
    if !can_run() {
        return;
    }
    let cluster = swarm(2);
    let manager = &cluster[0];
    let refused = create_service(
        manager,
        "db",
        &words("--no-resolve-image --label swarm.volumes=move"),
        &["true"],
    );
    assert!(refused.refused().contains("mounts no named volume"));
    set_availability(manager, manager, "pause");
    let flags = "--no-resolve-image --label swarm.volumes=move --replicas 3
        --mount source=data-{{.Task.Slot}},target=/data,volume-label=tier=back
        --mount source=log-{{.Task.Slot}},target=/log";
    create_idle_service(manager, "db", &words(flags));
    await_running(manager, "db", 3);
    for slot in 1..=3 {
        let mounts = format!("-v data-{slot}:/data -v log-{slot}:/log");
        run_in_container(&cluster[1], &mounts, &format!("echo {slot} | tee /data/slot /log/slot"))
            .ok();
    }
    set_availability(manager, manager, "active");
    set_availability(manager, &cluster[1], "drain");
    await_output(manager, &["ps", "--quiet"], |ids| ids.lines().count() == 3);
    assert_eq!(volumes(manager), ["data-1", "data-2", "data-3", "log-1", "log-2", "log-3"]);
    for slot in 1..=3 {
        let mounts = format!("-v data-{slot}:/data -v log-{slot}:/log");
        let found = run_in_container(manager, &mounts, "cat /data/slot /log/slot").ok();
        assert_eq!(found, format!("{slot}\n{slot}"));
    }
    assert_eq!(manager.inspect_object("volume", "data-2", "{{.Labels.tier}}"), "back");
}

#[test]
#[ignore = "long: starts a Docker Engine"]
fn a_stock_manager_replicates_the_records_and_gets_no_such_task() {
    if !(can_run() && require_command("dockerd")) {
        return;
    }
    let cluster = swarm(1);
    let manager = &cluster[0];
    let stock = StockEngine::start(cluster.lab().host("stock"), &[]);
    load_image(&stock);
    let token = manager.docker_line("swarm join-token --quiet manager").ok();
    stock
        .docker_line(&format!("swarm join --token {token} {}:2377", manager.host().address()))
        .ok();
    create(manager, "--label swarm.volumes=move");
    await_node(&cluster, |_| true);
    set_availability(manager, manager, "drain");
    await_task_error(manager, "db", "swarm.volumes not available on 1 node: Docker Engine");
    // Two managers commit a write only if both are well.
    update(manager, "--label-add tier=back");
    assert_eq!(stock.docker_line("service ls --format {{.Name}}").ok(), "db");
    assert_eq!(stock.docker_line("ps --all --quiet").ok(), "");
    in_task(manager, "true");
}
