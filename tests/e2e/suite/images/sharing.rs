//! Images that go from node to node: those that were built on a manager, and those of a real registry.

use std::fs;
use std::process::Command;

use serde_json::json;
use swarm_testkit::{
    Cluster, Daemon, Engine, Host, Output, require_command, start_registry, wait_until,
};

use crate::images::registry::HTPASSWD;
use crate::support::cli_version::roll_out;
use swarm_e2e::{
    IMAGE, PATIENCE, await_nodes_as, await_output, await_spread, await_task_error, can_run, file,
    load_image,
};

/// A name whose registry refuses connections.
pub(crate) const SHOP: &str = "127.0.0.1:9/shop:latest";
pub(crate) const ON_REGISTRY: &str = "--insecure-registry=10.77.0.0/24";
const IDLE: &str = r#"CMD ["sh", "-c", "trap exit TERM; while :; do sleep 0.1; done"]"#;

/// Builds an image with `version` in the file `/version`, and returns its ID.
pub(crate) fn build(node: &Daemon, name: &str, version: &str) -> String {
    build_with(node, name, &format!("RUN echo {version} > /version"))
}

fn build_with(node: &Daemon, name: &str, step: &str) -> String {
    load_image(node);
    let dockerfile = format!("FROM {IMAGE}\n{step}\n{IDLE}\n");
    node.docker_given(&["build", "--quiet", "--tag", name, "-"], &dockerfile).ok();
    node.inspect(name, "{{.Id}}")
}

/// Creates a service without waiting for it.
pub(crate) fn create(manager: &Daemon, name: &str, flags: &str, image: &str) {
    manager.docker_line(&format!("service create --detach --name {name} {flags} {image}")).ok();
}

/// Waits until the node runs containers of the service, all of them with this image.
#[track_caller]
pub(crate) fn await_image(node: &Daemon, service: &str, id: &str) {
    wait_until(PATIENCE, &format!("{service} to run {id} on {}", node.host().name()), || {
        let running = node.docker_line(&format!("ps --quiet --filter name=^{service}[.]")).ok();
        let images = node.docker_line(&format!("inspect --format {{{{.Image}}}} {running}"));
        (images.success() && images.stdout.lines().all(|image| image == id)).then_some(())
    });
}

pub(crate) fn has(node: &Daemon, id: &str) -> bool {
    node.docker(&["image", "inspect", id]).success()
}

/// The bytes of each transfer to the node.
fn fetched_bytes(node: &Daemon) -> Vec<u64> {
    let log = node.log();
    let lines = log.lines().filter(|line| line.contains("fetched an image from another node"));
    lines.filter_map(|line| line.rsplit_once("bytes=")?.1.parse().ok()).collect()
}

fn is_relayed(node: &Daemon) -> bool {
    node.log().contains("the node's data goes through a manager")
}

pub(crate) fn running_tasks(manager: &Daemon, service: &str) -> String {
    manager
        .docker_line(&format!("service ps --quiet --filter desired-state=running {service}"))
        .ok()
}

/// Pushes an image from a machine outside the swarm, and returns its name and its ID.
pub(crate) fn publish(builder: &Daemon, port: u16, version: &str) -> (String, String) {
    let name = format!("{}:{port}/app:{version}", builder.host().address());
    let id = build(builder, &name, version);
    builder.docker(&["push", &name]).ok();
    (name, id)
}

pub(crate) fn log_in(client: &Host, registry: &str) {
    let directory = client.directory().join("docker-config");
    fs::create_dir_all(&directory).expect("a directory");
    let config = json!({ "auths": { registry: { "auth": "dXNlcjpzZWNyZXQ=" } } });
    fs::write(directory.join("config.json"), config.to_string()).expect("log the CLI in");
}

#[test]
fn an_image_built_on_a_manager_runs_everywhere_rolls_and_rolls_back() {
    if !can_run() {
        return;
    }
    let cluster = Cluster::swarm(3);
    let manager = &cluster[0];
    let everywhere =
        |id: &str| cluster.daemons().iter().for_each(|node| await_image(node, "s_web", id));
    let first = build(manager, SHOP, "1");
    let stack = format!(
        "version: '3.8'\nservices:\n  web:\n    image: {SHOP}\n    deploy:\n      mode: global\n      \
         update_config: {{parallelism: 0}}\n      rollback_config: {{parallelism: 0}}\n"
    );
    let stack = file(&cluster, "stack.yml", stack.as_bytes());
    let deploy = || manager.docker_line(&format!("stack deploy -c {} s", stack.display()));
    let deployed = deploy();
    assert!(!deployed.to_string().contains("could not be accessed"), "{deployed}");
    everywhere(&first);
    assert_eq!(manager.inspect("s_web", "{{.Spec.TaskTemplate.ContainerSpec.Image}}"), SHOP);
    assert_eq!(cluster[1].docker_line("ps --format {{.Image}}").ok(), SHOP);

    // Neither the same stack again nor an update that replaces no task rolls anything out.
    let before = running_tasks(manager, "s_web");
    deploy().ok();
    let second = build(manager, SHOP, "2");
    manager.docker_line("service update --detach --label-add a=b s_web").ok();
    assert_eq!(running_tasks(manager, "s_web"), before);

    deploy().ok();
    everywhere(&second);
    for worker in &cluster.daemons()[1..] {
        let bytes = fetched_bytes(worker);
        assert!(bytes[0] > 500_000 && bytes[1] < 10_000, "only the top layer may move: {bytes:?}");
        assert!(!is_relayed(worker), "{}", worker.log());
    }

    for node in cluster.daemons() {
        node.docker_line("container prune --force").ok();
        node.docker_line("image prune --all --force").ok();
    }
    let refused = manager.docker(&["rmi", &first]).refused();
    assert!(refused.contains("is being used by a service"), "{refused}");
    manager.docker_line("service rollback --detach s_web").ok();
    everywhere(&first);
    manager.docker_line("service update --detach --container-label-add later s_web").ok();
    let later =
        await_output(manager, &["ps", "--quiet", "--filter", "label=later"], |ids| !ids.is_empty());
    assert_eq!(
        manager.inspect(&later, "{{.Image}}"),
        first,
        "another change must not undo the rollback"
    );
}

#[test]
fn nodes_share_a_registrys_image_but_only_with_services_that_may_have_it() {
    if !(can_run() && require_command("docker-registry")) {
        return;
    }
    let cluster = Cluster::swarm_with(1, 3, &[ON_REGISTRY]);
    let manager = &cluster[0];
    let outside = Daemon::start(cluster.lab().host("registry"), &[ON_REGISTRY]);
    start_registry(outside.host(), 5000, Some(HTPASSWD));
    let registry = format!("{}:5000", outside.host().address());
    log_in(outside.host(), &registry);
    log_in(manager.host(), &registry);
    let (name, id) = publish(&outside, 5000, "1");

    let flags = "--with-registry-auth --mode global --constraint node.role==worker --constraint node.hostname!=node4";
    create(manager, "web", flags, &name);
    await_spread(manager, "web", &[("node2", 1), ("node3", 1)]);
    let tasks = running_tasks(manager, "web");
    let sources =
        manager.docker_line(&format!("inspect --format {{{{.Status.Image.Source}}}} {tasks}")).ok();
    assert_eq!(sources.matches(&format!("registry {registry}")).count(), 1, "{sources}");
    assert_eq!(sources.matches("node node").count(), 1, "{sources}");

    outside.host().drop_packets("tcp dport 5000 reject with tcp reset");
    let pinned = manager.inspect("web", "{{.Spec.TaskTemplate.ContainerSpec.Image}}");
    create(
        manager,
        "stranger",
        "--restart-condition none --constraint node.hostname==node4",
        &pinned,
    );
    await_task_error(manager, "stranger", "No such image");
    assert!(!has(&cluster[3], &id) && !has(manager, &id));

    manager.docker_line("service update --detach --constraint-rm node.hostname!=node4 web").ok();
    await_image(&cluster[3], "web", &id);
    assert!(!is_relayed(&cluster[3]));
}

#[test]
#[ignore = "long: waits for connections that never come"]
fn nodes_that_cannot_reach_each_other_fetch_through_a_manager() {
    if !(can_run() && require_command("docker-registry")) {
        return;
    }
    let cluster = Cluster::swarm_with(2, 2, &[ON_REGISTRY]);
    let manager = &cluster[0];
    let outside = Daemon::start(cluster.lab().host("registry"), &[ON_REGISTRY]);
    start_registry(outside.host(), 5000, None);
    let name = format!("{}:5000/app:1", outside.host().address());
    let id = build_with(&outside, &name, "RUN head -c 20000000 /dev/urandom > /data");
    outside.docker(&["push", &name]).ok();
    cluster[2].host().deafen(&[cluster[3].host().address()]);

    create(manager, "one", "--constraint node.hostname==node3", &name);
    await_image(&cluster[2], "one", &id);
    outside.host().drop_packets("tcp dport 5000 reject with tcp reset");
    manager.docker_line("service update --detach --constraint-rm node.hostname==node3 --constraint-add node.hostname==node4 one").ok();
    await_image(&cluster[3], "one", &id);
    assert!(is_relayed(&cluster[3]));
    assert!(!has(manager, &id) && !has(&cluster[1], &id));
    let listening = cluster[2].host().shell("ss -Hltn sport = :2377").ok();
    assert_eq!(listening, "", "a worker must close its port again");
}

#[test]
#[ignore = "long: loses two nodes"]
fn a_built_image_survives_its_manager_and_a_damaged_copy() {
    if !can_run() {
        return;
    }
    let mut cluster = Cluster::swarm_of(3, 2);
    let id = build(&cluster[0], SHOP, "1");
    create(&cluster[0], "web", "--constraint node.hostname==node1", SHOP);
    let holders = |cluster: &Cluster, from: usize| -> Vec<usize> {
        (from..5).filter(|node| has(&cluster[*node], &id)).collect()
    };
    let spare = wait_until(PATIENCE, "a spare copy", || holders(&cluster, 1).pop());
    assert!(spare < 3, "managers come first");

    cluster[0].kill_machine();
    wait_until(PATIENCE, "another spare copy", || (holders(&cluster, 1) == [1, 2]).then_some(()));

    // Whichever holder the leader names first, one of the two workers meets the damaged one.
    let top = cluster[1].inspect(&id, "{{.GraphDriver.Data.UpperDir}}");
    fs::write(format!("{top}/version"), "X\n").expect("damage the layer");
    let update = "service update --detach --constraint-rm node.hostname==node1 --constraint-add node.role==worker --replicas 2 web";
    await_output(&cluster[1], &["service", "ls"], |listed| listed.contains("web"));
    cluster[1].docker_line(update).ok();
    for worker in &cluster.daemons()[3..] {
        await_image(worker, "web", &id);
        let container = worker.docker_line("ps --quiet").ok();
        assert_eq!(worker.docker(&["exec", &container, "cat", "/version"]).ok(), "1");
    }
    let logs = cluster[3].log() + &cluster[4].log();
    assert!(logs.contains("invalid layer digest"), "{logs}");
}

#[test]
#[ignore = "long: a variant of the short tests"]
fn service_ps_names_the_source_if_a_node_has_another_image_under_the_name() {
    if !(can_run() && require_command("docker-registry")) {
        return;
    }
    let cluster = Cluster::swarm_with(1, 1, &[ON_REGISTRY]);
    let manager = &cluster[0];
    let outside = Daemon::start(cluster.lab().host("registry"), &[ON_REGISTRY]);
    start_registry(outside.host(), 5000, None);
    let (name, published) = publish(&outside, 5000, "1");
    let managers = build(manager, &name, "manager");
    let workers = build(&cluster[1], &name, "worker");

    create(manager, "resolved", "--mode global", &name);
    create(manager, "unresolved", "--mode global --no-resolve-image", &name);
    for node in cluster.daemons() {
        await_image(node, "resolved", &published);
        await_image(node, "unresolved", &managers);
    }
    await_task_error(
        manager,
        "resolved",
        "uses the image of registry 10.77.0.3:5000, not this node's own",
    );
    await_task_error(
        manager,
        "unresolved",
        &format!("uses the manager's image {}", &managers[7..19]),
    );
    assert_eq!(cluster[1].inspect(&name, "{{.Id}}"), workers, "the worker's tag must stay");

    // Without an image on the manager, a node runs its own.
    let own = build(&cluster[1], SHOP, "own");
    create(manager, "own", "--constraint node.role==worker", SHOP);
    await_image(&cluster[1], "own", &own);
}

#[test]
#[ignore = "long: waits for a slow transfer"]
fn service_ps_shows_the_progress_and_a_silent_holder_is_passed_over() {
    if !(can_run() && require_command("tc")) {
        return;
    }
    let cluster = Cluster::swarm(3);
    let manager = &cluster[0];
    let id = build_with(manager, SHOP, "RUN head -c 30000000 /dev/urandom > /data");
    create(manager, "web", "--mode global --constraint node.hostname!=node3", SHOP);
    await_image(&cluster[1], "web", &id);

    // The leader prefers the holder that has sent least.
    cluster[1]
        .host()
        .shell("tc qdisc add dev eth0 root tbf rate 20mbit burst 64k latency 50ms")
        .ok();
    manager.docker_line("service update --detach --constraint-rm node.hostname!=node3 web").ok();
    await_task_error(manager, "web", " MB from node2");
    cluster[2].host().deafen(&[cluster[1].host().address()]);
    await_image(&cluster[2], "web", &id);
    assert!(cluster[2].log().contains("has not answered for 10 s"));
    await_output(manager, &["service", "ps", "--format", "{{.Error}}", "web"], |errors| {
        errors.trim().is_empty()
    });
    await_nodes_as(manager, &["node1", "node2", "node3"], |line| {
        line.split(": Ready").next().unwrap_or_default().to_owned()
    });
}

#[test]
#[ignore = "long: waits for old tasks to be removed"]
fn a_full_node_removes_only_fetched_images_that_nothing_names() {
    if !can_run() {
        return;
    }
    let cluster = Cluster::swarm_with(1, 1, &["--image-gc-threshold=0"]);
    let manager = &cluster[0];
    let worker = &cluster[1];
    manager.docker_line("swarm update --task-history-limit 1").ok();
    let own = build(worker, "127.0.0.1:9/own", "own");
    let mut ids = vec![build(manager, SHOP, "0")];
    create(manager, "web", "--constraint node.role==worker", SHOP);
    await_image(worker, "web", &ids[0]);
    worker.docker(&["tag", &ids[0], "127.0.0.1:9/adopted"]).ok();
    for version in 1..=3 {
        ids.push(build(manager, SHOP, &version.to_string()));
        manager.docker_line(&roll_out("web", SHOP)).ok();
        await_image(worker, "web", &ids[version]);
    }
    wait_until(PATIENCE, "the unnamed image to go", || (!has(worker, &ids[1])).then_some(()));
    assert!([&own, &ids[0], &ids[2], &ids[3]].iter().all(|id| has(worker, id)));
    assert!(ids.iter().all(|id| has(manager, id)), "the manager has built them");
}

#[test]
fn docker_29_is_told_to_force_a_new_build() {
    const UNFORCED: &str = r#""ForceUpdate":0"#;
    if !can_run() {
        return;
    }
    let cluster = Cluster::swarm_of(1, 0);
    let manager = &cluster[0];
    let first = build(manager, SHOP, "1");
    create(manager, "web", "", SHOP);
    await_image(manager, "web", &first);
    // It sends what that version sends, whichever `docker` this machine has.
    let update = |query: &str, edit: &str| {
        let inspect = |format| manager.inspect_object("service", "web", format);
        let spec = inspect("{{json .Spec}}").replace(UNFORCED, edit);
        let version = inspect("{{.Version.Index}}");
        let mut curl = Command::new("curl");
        curl.args(["--disable", "--silent", "--fail-with-body", "--unix-socket"]);
        curl.arg(manager.socket());
        curl.args(["--user-agent", "Docker-Client/29.5.2 (linux)"]);
        curl.args(["--header", "Content-Type: application/json", "--data", &spec]);
        curl.arg(format!("http://localhost/v1.51/services/web/update?version={version}{query}"));
        Output::of(&mut curl).ok()
    };
    // This stores the defaults that `service inspect` inserts.
    update("", UNFORCED);

    let second = build(manager, SHOP, "2");
    assert!(update("&rollback=none", UNFORCED).contains("add --force"));
    assert!(!update("", UNFORCED).contains("add --force"), "as service scale");
    assert!(!update("&rollback=none", r#""ForceUpdate":1"#).contains("add --force"));
    await_image(manager, "web", &second);
}

#[test]
#[ignore = "long: a variant of the short tests"]
fn a_build_is_deployed_through_any_manager() {
    if !can_run() {
        return;
    }
    let cluster = Cluster::swarm_of(2, 1);
    let other = &cluster[1];
    let everywhere =
        |id: &str| cluster.daemons().iter().for_each(|node| await_image(node, "web", id));
    let first = build(&cluster[0], SHOP, "1");
    create(
        other,
        "web",
        "--mode global --constraint node.hostname!=node3 --update-parallelism 0",
        SHOP,
    );
    await_image(other, "web", &first);
    let second = build(&cluster[0], SHOP, "2");
    other.docker_line("service update --detach --constraint-rm node.hostname!=node3 web").ok();
    everywhere(&first);
    other.docker_line(&roll_out("web", SHOP)).ok();
    everywhere(&second);
}

#[test]
#[ignore = "long: a variant of the short tests"]
fn a_service_that_loses_its_digest_while_the_registry_is_down_keeps_its_image() {
    if !(can_run() && require_command("docker-registry")) {
        return;
    }
    let cluster = Cluster::swarm_with(1, 2, &[ON_REGISTRY]);
    let manager = &cluster[0];
    let outside = Daemon::start(cluster.lab().host("registry"), &[ON_REGISTRY]);
    start_registry(outside.host(), 5000, None);
    let (name, id) = publish(&outside, 5000, "1");
    create(manager, "web", "--mode global --constraint node.hostname==node2", &name);
    await_image(&cluster[1], "web", &id);

    outside.host().drop_packets("tcp dport 5000 reject with tcp reset");
    manager
        .docker_line(&format!("service update --detach --no-resolve-image --image {name} web"))
        .ok();
    let state = ["service", "inspect", "--format", "{{.UpdateStatus.State}}", "web"];
    await_output(manager, &state, |state| state == "completed");
    manager.docker_line("service update --detach --constraint-rm node.hostname==node2 web").ok();
    cluster.daemons().iter().for_each(|node| await_image(node, "web", &id));
}
