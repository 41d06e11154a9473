//! The leader leads new, renamed and returning services to their data.

mod anonymous_volumes;
mod cluster_volumes;
mod folders;
mod keys;

use swarm_e2e::{IMAGE, await_spread, load_image};
use swarm_testkit::{Cluster, Engine as _};

use super::{Project, can_deploy};

#[test]
fn services_find_their_volume_without_a_constraint_and_also_in_a_rollback() {
    if !can_deploy() {
        return;
    }
    let cluster = Cluster::swarm(2);
    let manager = cluster[0].host().name();
    let worker = cluster[1].host().name();
    let project = Project::on(&cluster[0]);
    load_image(&cluster[1]);
    let describe = |key: &str| {
        project.describe(&format!(
            "volumes: {{data: }}\nservices:\n  {key}: {{<<: *idle, volumes: [data:/data]}}"
        ));
    };
    let has_data = |key: &str| {
        let service = format!("shop_{key}");
        await_spread(&cluster[0], &service, &[(worker, 1)]);
        assert_eq!(project.exec(key, "ls /data"), "kept");
        // This shows the previous specification too.
        assert!(
            !project.run(&format!("docker service inspect {service}")).ok().contains("node.id")
        );
    };
    // The scheduler would prefer the manager.
    swarm_e2e::create_idle_service(&cluster[0], "load", &["--constraint=node.role==worker"]);
    let write = |node: usize, file: &str| {
        cluster[node]
            .docker(&[
                "run",
                "--rm",
                "--pull=never",
                "--volume=shop_data:/data",
                IMAGE,
                "touch",
                file,
            ])
            .ok()
    };
    describe("old");
    write(1, "/data/kept");
    assert!(project.run("swarm deploy --print").ok().contains("node.id=="));
    project.run("swarm deploy").ok();
    has_data("old");

    describe("new");
    project.run("swarm deploy --prune").ok();
    has_data("new");
    project.run("swarm rollback").ok();
    has_data("old");

    project.describe("services:\n  other: {<<: *idle}");
    project.run("swarm deploy --prune").ok();
    write(0, "/data/other");
    let refusal =
        format!("shop_old last had shop_data on {worker}, and {manager} has another copy");
    project.assert_fails("swarm rollback 1 --dry-run", &[&refusal]);
    project.assert_fails("swarm rollback 1", &["no service was changed", &refusal]);
    project.run("docker volume rm shop_data; swarm rollback 1").ok();
    has_data("old");
}
