//! Configs and secrets with new data: `docker stack deploy` with changed files.

use swarm_testkit::{Daemon, Engine, StockEngine, require_command, wait_until};

use swarm_e2e::{
    IMAGE, PATIENCE, await_nodes, await_output, can_run, file_on, load_image, request, swarm,
};

/// Deploys a service that prints its config, its secret and `mode`. With the config "bad" it fails.
fn deploy(manager: &Daemon, config: &str, secret: &str, mode: &str) {
    file_on(manager, "conf", config.as_bytes());
    file_on(manager, "key", secret.as_bytes());
    let stack = format!(
        r#"version: "3.8"
services:
  web:
    image: {IMAGE}
    command: [sh, -c, "echo $$(cat /conf) $$(cat /run/secrets/key) {mode}; grep -q bad /conf || exec sleep 1d; exit 1"]
    stop_grace_period: 0s
    configs: [conf]
    secrets: [key]
    networks: [host]
    deploy:
      update_config: {{failure_action: rollback, monitor: 20s}}
      placement: {{constraints: [node.labels.web == yes]}}
configs: {{conf: {{file: conf}}}}
secrets: {{key: {{file: key}}}}
networks: {{host: {{external: true}}}}
"#
    );
    let path = file_on(manager, "stack.yml", stack.as_bytes());
    let path = path.to_str().expect("a plain path");
    manager.docker(&["stack", "deploy", "--resolve-image=never", "-c", path, "app"]).ok();
}

/// Waits until the only container has printed this, and returns its ID.
#[track_caller]
fn await_files(node: &impl Engine, expect: &str) -> String {
    wait_until(PATIENCE, &format!("a task with {expect:?}"), || {
        let id = node.docker(&["ps", "--quiet"]).ok();
        (node.docker(&["logs", &id]).stdout == expect).then_some(id)
    })
}

fn id(manager: &impl Engine, kind: &str, name: &str) -> String {
    manager.inspect_object(kind, name, "{{.ID}}")
}

#[track_caller]
fn await_gone(manager: &impl Engine, kind: &str, id: &str) {
    wait_until(PATIENCE, &format!("the removal of {kind} {id}"), || {
        (request(manager, "GET", &format!("/{kind}s/{id}"), b"").0 == 404).then_some(())
    });
}

fn names(manager: &impl Engine) -> [String; 2] {
    ["config", "secret"].map(|kind| manager.docker(&[kind, "ls", "--format", "{{.Name}}"]).ok())
}

#[test]
fn a_deployment_changes_files_and_a_rollback_restores_them() {
    if !can_run() {
        return;
    }
    let cluster = swarm(2);
    let manager = &cluster[0];
    let worker = &cluster[1];
    manager.docker(&["node", "update", "--label-add", "web=yes", "node2"]).ok();
    deploy(manager, "c1", "k1", "m1");
    await_files(worker, "c1 k1 m1");
    let first = (id(manager, "config", "app_conf"), id(manager, "secret", "app_key"));

    deploy(manager, "c2", "k1", "m1");
    let container = await_files(worker, "c2 k1 m1");
    deploy(manager, "c2", "k1", "m1");
    assert_eq!(await_files(worker, "c2 k1 m1"), container);
    assert_eq!(id(manager, "secret", "app_key"), first.1);
    manager.docker(&["service", "rollback", "--detach", "app_web"]).ok();
    await_files(worker, "c1 k1 m1");
    manager.docker(&["service", "update", "--detach", "--label-add", "a=b", "app_web"]).ok();

    deploy(manager, "c3", "k3", "m3");
    await_files(worker, "c3 k3 m3");
    assert_eq!(names(manager), ["app_conf", "app_key"]);
    let error =
        manager.docker_given(&["config", "create", &format!("app_conf~{}", first.0), "-"], "x");
    assert!(error.refused().contains("invalid name"));

    deploy(manager, "bad", "k4", "m4");
    let state = ["service", "inspect", "--format", "{{.UpdateStatus.State}}", "app_web"];
    await_output(manager, &state, |state| state.starts_with("rollback"));
    await_files(worker, "c3 k3 m3");
    await_gone(manager, "config", &first.0);
    await_gone(manager, "secret", &first.1);

    let used = "{{(index .Spec.TaskTemplate.ContainerSpec.Secrets 0).SecretID}}";
    let old = manager.inspect_object("service", "app_web", used);
    assert_ne!(old, id(manager, "secret", "app_key"));
    manager.docker(&["stack", "rm", "app"]).ok();
    await_gone(manager, "secret", &old);
    assert_eq!(names(manager), ["", ""]);
}

/// A stock manager stops if it can't apply an entry of the log, and with two managers nothing is committed without it.
#[test]
#[ignore = "long: it starts several Docker Engines for a rare case"]
fn a_stock_manager_follows_new_versions_and_runs_them() {
    if !(can_run() && require_command("dockerd")) {
        return;
    }
    let cluster = swarm(1);
    let manager = &cluster[0];
    let stock = StockEngine::start(cluster.lab().host("stock"), &[]);
    load_image(&stock);
    let token = manager.docker(&["swarm", "join-token", "--quiet", "manager"]).ok();
    stock.docker(&["swarm", "join", "--token", &token, "10.77.0.1:2377"]).ok();
    let all = ["node1: Ready Leader", "stock: Ready Reachable"];
    await_nodes(manager, &all);
    manager.docker(&["node", "update", "--label-add", "web=yes", "stock"]).ok();
    deploy(manager, "c1", "k1", "m");
    await_files(&stock, "c1 k1 m");
    let first = id(manager, "config", "app_conf");
    deploy(manager, "c2", "k2", "m");
    deploy(manager, "c3", "k3", "m");
    await_files(&stock, "c3 k3 m");
    await_gone(manager, "config", &first);
    stock.docker(&["service", "rollback", "--detach", "app_web"]).ok();
    await_files(&stock, "c2 k2 m");
    assert_eq!(names(&stock), ["app_conf", "app_key"]);
    await_nodes(&stock, &all);
}
