//! The label `swarm.stop-delay`: a task leaves names, virtual IPs and the running tasks, and stops that much later.

use std::time::{Duration, Instant};

use swarm_e2e::{
    PATIENCE, allow_slow_restarts, await_output, await_running, await_task_error, can_run,
};
use swarm_testkit::{Cluster, Daemon, Engine, program_image_tar, wait_until};

use crate::support::probe::Place;

/// The name has a registry on loopback, so no node asks a public one for it.
const IMAGE: &str = "127.0.0.1:5000/probe:latest";

fn swarm(nodes: usize) -> Cluster {
    let cluster = Cluster::swarm(nodes);
    cluster.load(&program_image_tar(IMAGE, env!("CARGO_BIN_EXE_probe").as_ref()));
    cluster
}

#[track_caller]
fn create(manager: &Daemon, replicas: usize, flags: &str) {
    let create = "service create --detach --no-resolve-image --name web --restart-delay 0s";
    manager
        .docker_line(&format!("{create} --replicas {replicas} {flags} {IMAGE} probe --tcp 80"))
        .ok();
    await_running(manager, "web", replicas);
}

/// The IDs of a node's running containers.
fn containers(node: &Daemon) -> Vec<String> {
    node.docker_line("ps --quiet").ok().lines().map(str::to_owned).collect()
}

#[track_caller]
fn await_stop(node: &Daemon, container: &str) {
    await_output(node, &["ps", "--quiet"], |running| !running.contains(container));
}

#[test]
fn a_task_leaves_its_service_before_it_gets_its_stop_signal() {
    if !can_run() {
        return;
    }
    let cluster = swarm(1);
    let manager = &cluster[0];
    manager.docker_line("network create --driver overlay net").ok();
    create(manager, 2, "--network net --hostname slot{{.Task.Slot}}");
    let update = "service update --detach web --label-add swarm.stop-delay";
    let refusal = manager.docker_line(&format!("{update}=20")).refused();
    assert!(refusal.contains("expected a duration from 0s to 1h"), "{refusal}");
    let before = containers(manager);
    let client = Place::container(manager, &before[0]);
    let addresses = wait_until(PATIENCE, "the names of both tasks", || {
        client.resolve("tasks.web").ok().filter(|addresses| addresses.len() == 2)
    });

    // The label also applies to tasks that are older than it.
    manager.docker_line(&format!("{update}=1h --replicas 1")).ok();
    await_running(manager, "web", 1);
    await_task_error(manager, "web", "stops after a delay of 1h (swarm.stop-delay)");
    let named = client.resolve("tasks.web").expect("the remaining task has a name");
    assert_eq!(named.len(), 1);
    let leaving = addresses.iter().find(|address| !named.contains(address)).expect("one has left");
    let leaving = client.ask((*leaving, 80)).expect("the task still answers").host;
    let virtual_ip = client.resolve("web").expect("the service has a name")[0];
    for _ in 0..20 {
        assert_ne!(client.ask((virtual_ip, 80)).expect("an answer").host, leaving);
    }

    // The end of the container ends the delay.
    let is_leaving = |id: &&String| manager.inspect(id, "{{.Config.Hostname}}") == leaving;
    let container = before.iter().find(is_leaving).expect("its container");
    manager.docker(&["kill", container]).ok();
    await_output(manager, &["service", "ps", "--quiet", "web"], |ids| ids.lines().count() == 1);

    manager.docker_line(&format!("{update}=2s")).ok();
    let began = Instant::now();
    manager.docker_line("service rm web").ok();
    await_output(manager, &["ps", "--quiet"], str::is_empty);
    assert!(began.elapsed() >= Duration::from_secs(2), "{:?}", began.elapsed());
}

#[test]
#[ignore = "long: waits for seven delays"]
fn every_way_to_stop_a_task_has_the_delay() {
    const DELAY: Duration = Duration::from_secs(4);
    if !can_run() {
        return;
    }
    let cluster = swarm(2);
    let manager = &cluster[0];
    create(manager, 1, "--label swarm.stop-delay=4s --constraint node.labels.closed!=true");
    for (commands, is_start_first) in [
        ("service update --detach --env-add VERSION=2 web", false),
        ("service rollback --detach web", false),
        ("service update --detach --force --update-order start-first web", true),
        ("node update --availability drain NODE", false),
        ("node update --label-add closed=true NODE", false),
        (
            "service update --detach --label-add swarm.drain=start-first web; node update --availability drain NODE",
            true,
        ),
        ("service scale --detach web=0", false),
    ] {
        let has_task = |node: &&Daemon| !containers(node).is_empty();
        let node = cluster.daemons().iter().find(has_task).expect("the task's node");
        let name = node.host().name();
        let old = containers(node).remove(0);
        let began = Instant::now();
        for command in commands.replace("NODE", name).split(';') {
            manager.docker_line(command).ok();
        }
        let mut has_overlapped = false;
        wait_until(PATIENCE, &format!("the old task to stop after {commands}"), || {
            let mut running = cluster.daemons().iter().flat_map(containers);
            let has_new = running.any(|id| id != old);
            let has_old = containers(node).contains(&old);
            has_overlapped |= has_new && has_old;
            (!has_old).then_some(())
        });
        assert!(began.elapsed() >= DELAY, "{commands}: {:?}", began.elapsed());
        assert_eq!(has_overlapped, is_start_first, "{commands}");
        await_running(manager, "web", usize::from(!commands.contains("web=0")));
        manager
            .docker_line(&format!(
                "node update --availability active --label-add closed=false {name}"
            ))
            .ok();
    }
}

#[test]
#[ignore = "long: restarts daemons during two delays"]
fn restarts_of_the_daemon_neither_end_nor_prolong_the_delay() {
    const DELAY: Duration = Duration::from_secs(10);
    if !can_run() {
        return;
    }
    let mut cluster = swarm(2);
    allow_slow_restarts(&cluster[0]);
    cluster[0].docker_line("network create --driver overlay net").ok();
    // The manager's restart also makes a new leader.
    for index in [0, 1] {
        let name = cluster[index].host().name().to_owned();
        let flags = "--network net --label swarm.stop-delay=10s --constraint node.hostname";
        create(&cluster[0], 1, &format!("{flags}=={name}"));
        let began = Instant::now();
        cluster[0].docker_line("service scale --detach web=0").ok();
        await_task_error(&cluster[0], "web", "stops after a delay");
        wait_until(PATIENCE, "the task to stop although its daemon keeps restarting", || {
            cluster[index].kill();
            cluster[index].restart();
            // The daemon needs time to get its assignments, but gets much less than the delay.
            std::thread::sleep(DELAY / 4);
            containers(&cluster[index]).is_empty().then_some(())
        });
        assert!(began.elapsed() >= DELAY, "{name}: {:?}", began.elapsed());
        await_output(&cluster[0], &["service", "rm", "web"], |output| output == "web");
    }
}

#[test]
#[ignore = "long: a variant of the container that exits"]
fn a_failed_health_check_ends_the_delay() {
    if !can_run() {
        return;
    }
    let cluster = swarm(1);
    let manager = &cluster[0];
    manager.docker_line("network create --driver overlay net").ok();
    let health = "--health-cmd test\t!\t-e\t/sick --health-interval 200ms --health-retries 1";
    create(manager, 1, &format!("--network net --label swarm.stop-delay=1h {health}"));
    let old = containers(manager).remove(0);
    manager.docker_line("service update --detach --force web").ok();
    await_task_error(manager, "web", "stops after a delay");
    manager.docker(&["exec", &old, "touch", "/sick"]).ok();
    await_stop(manager, &old);
    await_running(manager, "web", 1);
}
