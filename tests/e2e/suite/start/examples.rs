//! The stack files in `examples/`, with real software in place of the official images.

use std::fs;
use std::path::Path;

use swarm_e2e::{PATIENCE, await_output, await_spread, can_run, file_on, spread};
use swarm_testkit::{
    Cluster, Daemon, Engine, Output, Software, optional_tool, program_image_tar, wait_until,
};

use crate::networks::traefik::find_program;

/// The name has a registry on loopback, so no node asks a public one for it.
const PROXY_IMAGE: &str = "127.0.0.1:5000/busybox:latest";

#[test]
fn the_website_answers_through_traefik_on_every_node() {
    let traefik = find_program("traefik");
    if !(has_tools() && optional_tool(traefik.is_some(), "needs the command traefik")) {
        return;
    }
    let cluster = Cluster::swarm(2);
    let manager = &cluster[0];
    // Any program brings the dynamic loader into the image, which some builds of Traefik need.
    cluster.load(&program_image_tar(PROXY_IMAGE, env!("CARGO_BIN_EXE_probe").as_ref()));
    load_everywhere(&cluster, Software::Nginx);

    // Mounting Traefik takes less time than packing it into an image.
    let traefik = traefik.expect("found");
    let image = format!(
        "{PROXY_IMAGE}\n    entrypoint: /traefik\n    volumes: [\"{}:/traefik:ro\"]",
        traefik.display()
    );
    let replacements = [("traefik:v3.7", &*image), ("nginx:stable", Software::Nginx.image())];
    deploy(manager, "website.yml", "site", &replacements);

    for node in cluster.daemons() {
        let page = wait_until(PATIENCE, "the site to answer", || {
            let answer = get(node, "localhost");
            answer.success().then(|| answer.ok())
        });
        assert!(page.starts_with("nginx on "), "{page}");
    }
    let unknown = get(manager, "other.localhost");
    assert!(unknown.stderr.contains("404"), "{unknown}");
}

#[test]
fn the_database_keeps_its_rows_when_its_node_is_drained() {
    if !has_tools() {
        return;
    }
    let cluster = Cluster::swarm(2);
    let manager = &cluster[0];
    let old_node = deploy_database(&cluster);
    sql(old_node, "CREATE TABLE notes AS SELECT 'kept' AS text");

    let new_node = cluster.daemons().iter().find(|node| name(node) != name(old_node));
    let new_node = new_node.expect("a second node");
    manager.docker(&["node", "update", "--availability", "drain", name(old_node)]).ok();
    await_spread(manager, "db_postgres", &[(name(new_node), 1)]);
    assert_eq!(sql(new_node, "SELECT text FROM notes"), "kept");
}

#[test]
fn the_scheduled_job_dumps_the_database() {
    if !has_tools() {
        return;
    }
    let cluster = Cluster::swarm(1);
    let manager = &cluster[0];
    let client = manager.docker_line("version --format {{.Client.Version}}").ok();
    if !optional_tool(!client.starts_with("20."), "needs a docker that deploys jobs in a stack") {
        return;
    }
    sql(deploy_database(&cluster), "CREATE TABLE notes AS SELECT 'dumped' AS text");
    manager.docker(&["node", "update", "--label-add", "dumps=true", name(manager)]).ok();
    let image = Software::Postgres.image();
    deploy(manager, "scheduled-job.yml", "nightly", &[("postgres:17", image)]);
    let inspect = ["service", "inspect", "--format", "{{.UpdateStatus.Message}}", "nightly_dump"];
    await_output(manager, &inspect, |message| message.contains("T02:30:00Z"));

    // The test can't wait for the night, so the job gets a tick every two seconds.
    let update = "service update --detach --no-resolve-image nightly_dump --label-add";
    manager.docker_line_with(update, &["swarm.cron=*/2 * * * * *"]).ok();
    let states = ["service", "ps", "--format", "{{.CurrentState}}", "nightly_dump"];
    await_output(manager, &states, |states| states.contains("Complete"));
    let read = format!("run --rm --volume nightly_dumps:/dumps {image} sh -c");
    let dump = manager.docker_line_with(&read, &["cat /dumps/*day.sql"]).ok();
    assert!(dump.lines().any(|line| line == "dumped"), "{dump}");
}

fn has_tools() -> bool {
    can_run() && Software::require_tools()
}

fn name(node: &Daemon) -> &str {
    node.host().name()
}

fn load_everywhere(cluster: &Cluster, software: Software) {
    for node in cluster.daemons() {
        software.load_into(node);
    }
}

/// Deploys an example as a stack, after replacing texts that it must contain.
fn deploy(manager: &Daemon, example: &str, stack: &str, replacements: &[(&str, &str)]) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples").join(example);
    let mut text = fs::read_to_string(path).expect("read an example");
    for (from, to) in replacements {
        assert!(text.contains(from), "{example} lacks {from}");
        text = text.replace(from, to);
    }
    let path = file_on(manager, example, text.as_bytes());
    let arguments = ["-c", &path.to_string_lossy(), stack];
    manager.docker_line_with("stack deploy --resolve-image never", &arguments).ok();
}

/// Deploys `database.yml` as its header says. Returns the node on which the database is ready.
fn deploy_database(cluster: &Cluster) -> &Daemon {
    let manager = &cluster[0];
    load_everywhere(cluster, Software::Postgres);
    manager.docker_given(&["secret", "create", "db-password", "-"], "0123abcd\n").ok();
    deploy(manager, "database.yml", "db", &[("postgres:17", Software::Postgres.image())]);
    wait_until(PATIENCE * 2, "the database to be ready", || {
        let running = spread(manager, "db_postgres");
        cluster.daemons().iter().find(|node| running.contains_key(name(node)))
    })
}

/// Runs a statement in the database's task on this node.
fn sql(node: &Daemon, statement: &str) -> String {
    let container = node.docker_line("ps --quiet --filter name=db_postgres").ok();
    node.docker_line_with(&format!("exec --user postgres {container} psql -Atc"), &[statement]).ok()
}

/// Asks port 80 of a node for the front page of a domain.
fn get(node: &Daemon, domain: &str) -> Output {
    let mut curl = node.host().command("curl");
    curl.args(["--silent", "--show-error", "--fail", "--max-time", "5"]);
    Output::of(curl.args(["--header", &format!("Host: {domain}"), "http://127.0.0.1/"]))
}
