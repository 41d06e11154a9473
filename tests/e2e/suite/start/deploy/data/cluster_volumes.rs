//! A cluster volume is mounted in each of its spellings.

use serde_json::json;
use swarm_e2e::{PATIENCE, request, send_json};
use swarm_testkit::{Cluster, Engine as _, wait_until};

use super::super::{Project, can_deploy};
use crate::storage::cluster_volumes::serve_disks;

#[test]
fn no_spelling_gives_a_local_volume() {
    if !can_deploy() {
        return;
    }
    let cluster = Cluster::swarm(1);
    let manager = &cluster[0];
    let project = Project::on(manager);
    let _plugin = serve_disks(cluster.lab().directory(), std::slice::from_ref(manager.host()));
    for name in ["plain", "typed"] {
        let access = json!({"Scope": "single", "Sharing": "all", "MountVolume": {}});
        let volume =
            json!({"Name": name, "Driver": "disk", "ClusterVolumeSpec": {"AccessMode": access}});
        assert_eq!(send_json(manager, "POST", "/volumes/create", &volume).0, 201);
    }
    wait_until(PATIENCE, "the plugin in the node's description", || {
        request(manager, "GET", "/nodes", b"").1.to_string().contains("PluginName").then_some(())
    });
    let describe = |typed: &str| {
        project.describe(&format!(
            "
services:
  db:
    <<: *idle
    environment: {{A: '${{A:-1}}'}}
    volumes: [plain:/plain, made:/made, {{type: cluster, source: typed, target: /typed}}]
volumes: {{plain: {{external: true}}, typed: {{external: true, name: {typed}}}, made: {{driver: disk}}}}"
        ));
    };
    describe("missing");
    project.assert_fails("swarm deploy", &["nothing was changed", "no cluster volume missing"]);
    describe("typed");
    project.run("swarm deploy --dry-run").ok();
    assert_eq!(request(manager, "GET", "/volumes/shop_made", b"").0, 404);
    project.run("swarm deploy").ok();
    project.exec("db", "touch /plain/a /typed/b /made/c");
    project.run("A=2 swarm deploy").ok();
    assert_eq!(project.exec("db", "ls /plain/a /typed/b /made/c | wc -l"), "3");
    let volumes = request(manager, "GET", "/volumes", b"").1;
    let volumes = volumes["Volumes"].as_array().expect("a list");
    assert!(
        volumes.len() == 3 && volumes.iter().all(|it| it["ClusterVolume"].is_object()),
        "{volumes:?}"
    );
}
