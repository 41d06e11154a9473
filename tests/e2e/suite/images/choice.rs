//! Which image a service runs after an update, if a registry or a manager fails, or a manager has a leftover build.

use std::time::Duration;

use crate::support::cli_version::{looks_up_images, roll_out};
use swarm_e2e::{PATIENCE, await_output, await_task_error, can_run, file};
use swarm_testkit::{
    Cluster, Daemon, Engine, Output, require_command, start_registry, swarm_binary, wait_until,
};

use crate::images::registry::HTPASSWD;
use crate::images::sharing::{
    ON_REGISTRY, SHOP, await_image, build, create, has, log_in, publish, running_tasks,
};

fn status(manager: &Daemon) -> String {
    let host = format!("unix://{}", manager.socket().display());
    Output::of(manager.host().command(swarm_binary()).args(["status", "-H", &host])).to_string()
}

/// The part of a service's specification that its tasks are made from, with the ID of its build.
fn template(manager: &Daemon, service: &str) -> String {
    let ps = "service ps --no-trunc --filter desired-state=running --format {{.ID}}:{{.Image}}";
    let tasks = manager.docker_line(&format!("{ps} {service}")).ok();
    manager.inspect(service, "{{json .Spec.TaskTemplate}}") + &tasks
}

#[test]
fn a_service_keeps_its_image_while_the_registry_refuses_or_is_down() {
    if !(can_run() && require_command("docker-registry")) {
        return;
    }
    let cluster = Cluster::swarm_with(1, 0, &[ON_REGISTRY]);
    let manager = &cluster[0];
    let outside = Daemon::start(cluster.lab().host("registry"), &[ON_REGISTRY]);
    start_registry(outside.host(), 5000, Some(HTPASSWD));
    let registry = format!("{}:5000", outside.host().address());
    log_in(outside.host(), &registry);
    log_in(manager.host(), &registry);
    let (name, first) = publish(&outside, 5000, "1");
    build(manager, &name, "leftover");
    let stack = format!("version: '3.8'\nservices:\n  web:\n    image: {name}\n");
    let stack = file(&cluster, "stack.yml", stack.as_bytes());
    let deploy = |flags: &str| {
        manager.docker_line(&format!("stack deploy {flags} -c {} s", stack.display())).to_string()
    };
    deploy("--with-registry-auth");
    await_image(manager, "s_web", &first);

    // The registry refuses the client's lookup, but answers with the credentials that the service has.
    let second = build(&outside, &name, "2");
    outside.docker(&["push", &name]).ok();
    deploy("");
    await_image(manager, "s_web", &second);

    // A new service has no image to keep.
    let unpushed = format!("{registry}/app:unpushed");
    build(manager, &unpushed, "unpushed");
    let said = manager
        .docker_line(&format!("service create --detach --replicas 0 {unpushed}"))
        .to_string();
    assert!(said.contains("may be another image"), "{said}");

    let before = template(manager, "s_web");
    outside.host().drop_packets("tcp dport 5000 reject with tcp reset");
    let said = deploy("--with-registry-auth");
    assert!(said.contains("the service keeps its image"), "{said}");
    manager.docker(&["rmi", &name]).ok();
    let said = deploy("--with-registry-auth");
    assert!(said.contains("the service keeps its image"), "{said}");
    assert_eq!(template(manager, "s_web"), before);
}

#[test]
fn a_new_stack_does_not_take_a_build_unasked_while_its_registry_is_out_of_order() {
    if !can_run() {
        return;
    }
    let cluster = Cluster::swarm(1);
    let manager = &cluster[0];
    // An answer that comes before the request is a broken connection for the client, and no 503.
    let answer = "head -c 1 >/dev/null; printf 'HTTP/1.1 503 Service Unavailable\\r\\nConnection: close\\r\\nContent-Length: 0\\r\\n\\r\\n'; sleep 1";
    let name = "127.0.0.1:5000/shop:live";
    let leftover = build(manager, name, "leftover");
    let server = ["nc", "-ll", "-p", "5000", "-e", "sh", "-c", answer];
    let run = ["run", "--detach", "--network", "host", "--entrypoint", "busybox", name];
    manager.docker(&[&run[..], &server[..]].concat()).ok();
    wait_until(Duration::from_secs(60), "the registry answers", || {
        manager.docker(&["pull", name]).to_string().contains("503").then_some(())
    });

    let said = manager.docker_line(&format!("service create --detach --replicas 0 {name}"));
    assert!(said.to_string().contains("may be another image"), "{said}");
    let stack = format!("version: '3.8'\nservices:\n  web:\n    image: {name}\n");
    let stack = file(&cluster, "stack.yml", stack.as_bytes());
    let deploy = |flags: &str| {
        manager.docker_line(&format!("stack deploy {flags} -c {} s", stack.display()))
    };
    let said = deploy("").refused();
    assert!(said.contains("is out of order"), "{said}");
    deploy("--resolve-image never").ok();
    await_image(manager, "s_web", &leftover);
}

#[test]
fn the_order_that_docker_gives_to_lists_is_no_change() {
    if !can_run() {
        return;
    }
    let cluster = Cluster::swarm(1);
    let manager = &cluster[0];
    let released = build(manager, SHOP, "released");
    let lists = "--mount source=zz,target=/a --mount source=yy,target=/b --env B=1 --env A=1 --env C=1 \
                 --group 9 --group 8 --dns 127.0.0.9 --dns 127.0.0.8 --ulimit nproc=999 --ulimit nofile=999 \
                 --cap-add NET_RAW --cap-add NET_ADMIN";
    create(manager, "web", lists, SHOP);
    await_image(manager, "web", &released);
    let before = template(manager, "web");
    assert!(before.ends_with(&format!("{SHOP}@{released}")), "{before}");
    let task = running_tasks(manager, "web");

    build(manager, SHOP, "unfinished");
    for flags in
        ["--label-add a=b", "--env-add A=1 --group-rm 7 --dns-rm 127.0.0.7 --cap-add NET_RAW"]
    {
        manager.docker_line(&format!("service update --detach {flags} web")).ok();
        assert_eq!(template(manager, "web"), before, "{flags}");
    }
    assert_eq!(running_tasks(manager, "web"), task);
}

#[test]
fn a_leftover_build_does_not_win_on_its_manager_or_after_the_loss_of_the_builder() {
    if !can_run() {
        return;
    }
    let mut cluster = Cluster::swarm_of(3, 0);
    let leftover = build(&cluster[1], SHOP, "leftover");
    let release = build(&cluster[0], SHOP, "release");
    // Another name does not make the leftover newer.
    cluster[1].docker(&["tag", SHOP, "127.0.0.1:9/backup"]).ok();
    let on_node2 = "--constraint node.hostname==node2";
    create(&cluster[1], "web", on_node2, SHOP);
    await_image(&cluster[1], "web", &release);

    cluster[0].kill_machine();
    let other = &cluster[1];
    await_output(other, &["node", "ls"], |nodes| nodes.contains("Down"));
    let update = |image: &str| other.docker_line(&roll_out("web", image));
    if looks_up_images() {
        let before = template(other, "web");
        let said = update(SHOP).to_string();
        assert!(said.contains("can't be asked"), "{said}");
        assert_eq!(template(other, "web"), before);
    }
    create(&cluster[2], "new", on_node2, SHOP);
    await_image(other, "new", &release);

    update(&format!("{SHOP}@{leftover}")).ok();
    await_image(other, "web", &leftover);
    other.docker(&["tag", &leftover, SHOP]).ok();
    other.docker_line(&roll_out("new", SHOP)).ok();
    await_image(other, "new", &leftover);
}

#[test]
#[ignore = "long: waits for a holder that never comes"]
fn a_task_waits_for_a_lost_build_and_runs_no_other_of_that_name() {
    if !can_run() {
        return;
    }
    let cluster = Cluster::swarm(2);
    let manager = &cluster[0];
    let worker = &cluster[1];
    let release = build(manager, SHOP, "release");
    build(worker, SHOP, "newer");
    let archive = cluster.lab().directory().join("release.tar");
    manager.docker_line(&format!("save --output {} {SHOP}", archive.display())).ok();
    // The worker must not get a spare copy.
    worker.host().cut_off();
    create(manager, "web", "--replicas 0 --constraint node.role==worker", SHOP);
    manager.docker(&["rmi", "--force", &release]).ok();
    worker.host().reconnect();
    manager.docker_line("service scale --detach web=1").ok();
    await_task_error(manager, "web", "no node has the service's build");
    let report = status(manager);
    assert!(report.contains("to build it again"), "{report}");
    assert_eq!(worker.docker_line("ps --all --quiet").ok(), "");

    let waiting = running_tasks(manager, "web");
    manager.docker_line(&format!("load --input {}", archive.display())).ok();
    await_image(worker, "web", &release);
    assert_eq!(running_tasks(manager, "web"), waiting);
}

#[test]
fn a_node_does_not_run_its_spare_copy_of_another_architectures_build() {
    if !can_run() {
        return;
    }
    let cluster = Cluster::swarm(2);
    let manager = &cluster[0];
    let worker = &cluster[1];
    let own = build(worker, SHOP, "own");
    let arguments = ["build", "--quiet", "--platform", "linux/s390x", "--tag", SHOP, "-"];
    manager.docker_given(&arguments, "FROM scratch\nCMD [\"/foreign\"]\n").ok();
    let foreign = manager.inspect(SHOP, "{{.Id}}");
    create(manager, "web", "--replicas 0 --constraint node.role==worker", SHOP);
    wait_until(PATIENCE, "the spare copy", || has(worker, &foreign).then_some(()));

    manager.docker_line("service scale --detach web=1").ok();
    await_image(worker, "web", &own);
    wait_until(PATIENCE, "the finding", || {
        status(manager).contains("is for another architecture").then_some(())
    });
}
