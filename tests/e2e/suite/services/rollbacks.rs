//! What a rollback leads to, and what it needs.

use swarm_e2e::{await_output, await_running, can_run, create_replicas, swarm};
use swarm_testkit::{Engine, words};

const UPDATE: &str = "service update --detach --no-resolve-image";

#[test]
fn an_update_that_changes_nothing_shows_that_and_keeps_the_rollback() {
    if !can_run() {
        return;
    }
    let cluster = swarm(1);
    let manager = &cluster[0];
    create_replicas(manager, "web", 0, &["--label=v=1"]);
    let versions = || {
        manager.inspect_object("service", "web", "{{.PreviousSpec.Labels.v}} {{.Spec.Labels.v}}")
    };
    for (version, expect) in [(1, "1 1"), (2, "1 2"), (2, "2 2")] {
        manager.docker_line(&format!("{UPDATE} --label-add v={version} web")).ok();
        assert_eq!(versions(), expect);
    }
    manager.docker_line("service rollback --detach web").ok();
    assert_eq!(versions(), "2 1");
}

#[test]
fn what_an_update_may_roll_back_to_is_in_use() {
    if !can_run() {
        return;
    }
    let cluster = swarm(1);
    let manager = &cluster[0];
    manager.docker_given(&words("secret create old -"), "text").ok();
    manager.docker_given(&words("config create old -"), "text").ok();
    manager.docker_line("network create --driver overlay old").ok();
    let flags = "--secret old --config old --network old --update-failure-action rollback --update-monitor 1h";
    create_replicas(manager, "web", 1, &words(flags));
    await_running(manager, "web", 1);

    manager
        .docker_line(&format!("{UPDATE} --secret-rm old --config-rm old --network-rm old web"))
        .ok();
    let removals = ["secret rm old", "config rm old", "network rm old"];
    for removal in removals {
        let refusal = manager.docker_line(removal).refused();
        assert!(refusal.contains("is in use") && refusal.contains("service"), "{refusal}");
    }

    manager.docker_line(&format!("{UPDATE} --update-monitor 1s --force web")).ok();
    await_output(manager, &words("service inspect web"), |json| json.contains("update completed"));
    for removal in removals {
        manager.docker_line(removal).ok();
    }
}
