//! No prune removes what a live task needs.

use swarm_e2e::{IMAGE, await_output, can_run, load_image};
use swarm_testkit::{Cluster, Engine};

#[test]
fn a_prune_spares_the_container_and_the_volume_of_a_task_that_waits_for_its_restart() {
    if !can_run() {
        return;
    }
    let cluster = Cluster::swarm(1);
    let manager = &cluster[0];
    load_image(manager);
    manager.docker_line("network create --driver bridge --scope swarm back").ok();
    let flags = "--restart-delay 1h --network back --mount source=data,target=/data";
    manager
        .docker_line(&format!("service create --detach --name db {flags} {IMAGE} touch /data/kept"))
        .ok();
    let waiting =
        ["service", "ps", "--filter", "desired-state=ready", "--format", "{{.CurrentState}}", "db"];
    await_output(manager, &waiting, |state| state.starts_with("Ready"));
    let next = manager.docker_line("ps --quiet --filter status=created").ok();

    manager.docker_line("system prune --all --volumes --force").ok();
    assert_eq!(manager.docker_line("ps --all --quiet").ok(), next, "only the finished task's goes");
    manager.docker_line("network inspect back").ok();

    // A task that waits for its image has no container yet.
    manager.docker(&["rm", &next]).ok();
    let all = if manager.docker_line("volume prune --help").ok().contains("--all") {
        "--all"
    } else {
        ""
    };
    manager.docker_line(&format!("volume prune {all} --force")).ok();
    assert_eq!(manager.docker_line("volume ls --quiet").ok(), "data");

    manager.docker_line("service rm db").ok();
    let prune = format!("volume prune {all} --force");
    await_output(manager, &prune.split_whitespace().collect::<Vec<_>>(), |said| {
        said.contains("data")
    });
}
