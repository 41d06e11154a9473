//! Changes of a project's networks.

use swarm_e2e::{IMAGE, PATIENCE};
use swarm_testkit::{Cluster, wait_until};

use super::{Project, can_deploy};

#[test]
fn encryption_is_switched_in_place_and_other_changes_are_named() {
    if !can_deploy() {
        return;
    }
    let cluster = Cluster::swarm_of(1, 0);
    let project = Project::on(&cluster[0]);
    let describe = |network: &str| {
        project.describe(&format!("services: {{db: *idle}}\nnetworks: {{default: {{{network}}}}}"));
    };
    let assert_says = |script: &str, text: &str| {
        let said = project.run(&format!("{script} 2>&1")).ok();
        assert!(said.contains(text), "{said}");
    };
    let await_encryption = |expected: bool| {
        wait_until(PATIENCE, "the option", || {
            let options = project.run("docker network inspect -f {{.Options}} shop_default").ok();
            (options.contains("encrypted") == expected).then_some(())
        });
    };
    describe("labels: {a: b}");
    project.run("swarm deploy").ok();
    let tasks = project.tasks();

    describe("driver_opts: {encrypted: ''}");
    assert_says("swarm deploy --dry-run", "network default: encryption on");
    await_encryption(false);
    assert_says("swarm deploy", "keeps its label a");
    await_encryption(true);
    assert_says("swarm releases", "network default (encryption on)");
    assert_says("swarm rollback 1", "stays encrypted");
    describe("driver_opts: {encrypted: '', com.docker.network.driver.mtu: 1300}");
    project.assert_fails("swarm deploy", &["option \"com.docker.network.driver.mtu\""]);

    describe("");
    let guest = format!("--name guest --replicas 0 --network shop_default {IMAGE}");
    project.run(&format!("docker service create -d --no-resolve-image {guest}")).ok();
    project.assert_fails("swarm deploy", &["the service guest uses it"]);
    assert_says("docker service rm guest; swarm deploy", "network default: encryption off");
    await_encryption(false);
    assert_eq!(project.tasks(), tasks);
}
