//! Services that start after others: the label `swarm.after`.

use swarm_testkit::{Daemon, Engine};

use swarm_e2e::{
    IMAGE, await_output, await_running, can_run, create_script_service, file_on, swarm,
};

/// The file `/tmp/go` makes `db` healthy.
fn stack() -> String {
    format!(
        r#"version: "3.8"
services:
  db:
    image: {IMAGE}
    command: sleep 1d
    stop_grace_period: 0s
    healthcheck: {{test: "test -e /tmp/go", interval: 200ms, retries: 10000}}
  web:
    image: {IMAGE}
    command: sleep 1d
    stop_grace_period: 0s
    deploy: {{replicas: 2, labels: {{swarm.after: "db, /migrate"}}}}
"#
    )
}

#[track_caller]
fn await_reason(manager: &Daemon, service: &str, reason: &str) {
    let ps = ["service", "ps", "--no-trunc", "--format", "{{.CurrentState}}|{{.Error}}", service];
    let waits =
        |line: &str| line.starts_with("Pending") && line.ends_with(&format!("|\"{reason}\""));
    await_output(manager, &ps, |text| !text.is_empty() && text.lines().all(waits));
}

/// Creates a service that runs a script, without asking a registry for the image's digest.
fn create_unresolved(
    manager: &Daemon,
    name: &str,
    flags: &[&str],
    script: &str,
) -> swarm_testkit::Output {
    create_script_service(manager, name, &[&["--no-resolve-image"], flags].concat(), script)
}

fn let_go(node: &Daemon, service: &str) {
    let filter = format!("name=^{service}[.]");
    let id = await_output(node, &["ps", "--quiet", "--filter", &filter], |id| !id.is_empty());
    // The end of a job may kill this process.
    node.docker(&["exec", &id, "sh", "-c", "mkdir -p /tmp; touch /tmp/go"]);
}

#[test]
fn tasks_wait_for_healthy_services_and_complete_jobs() {
    if !can_run() {
        return;
    }
    let cluster = swarm(1);
    let manager = &cluster[0];
    let path = file_on(manager, "stack.yml", stack().as_bytes());
    let path = path.to_str().expect("a plain path");
    manager.docker(&["stack", "deploy", "--resolve-image=never", "-c", path, "app"]).ok();
    await_reason(
        manager,
        "app_web",
        "waiting for app_db (not healthy yet), migrate (no such service)",
    );
    let flags = ["--mode", "replicated-job", "--label", "swarm.after=app_db"];
    create_unresolved(manager, "migrate", &flags, "until [ -e /tmp/go ]; do sleep 0.1; done").ok();
    await_reason(manager, "migrate", "waiting for app_db (not healthy yet)");
    let_go(manager, "app_db");
    await_reason(manager, "app_web", "waiting for migrate (not complete yet)");
    let_go(manager, "migrate");
    await_running(manager, "app_web", 2);

    manager.docker(&["service", "rm", "app_db", "migrate"]).ok();
    manager.docker(&["service", "scale", "--detach", "app_web=3"]).ok();
    await_running(manager, "app_web", 3);

    let error =
        create_unresolved(manager, "hen", &["--label", "swarm.after=hen"], "sleep 1d").refused();
    assert!(error.ends_with("a service can't start after itself"), "{error}");
    create_unresolved(manager, "hen", &["--label", "swarm.after=egg"], "sleep 1d").ok();
    create_unresolved(manager, "egg", &["--label", "swarm.after=hen"], "sleep 1d").ok();
    await_reason(manager, "hen", "waiting in a cycle: hen -> egg -> hen");
    manager.docker(&["service", "update", "--detach", "--label-rm", "swarm.after", "egg"]).ok();
    await_running(manager, "hen", 1);
}
