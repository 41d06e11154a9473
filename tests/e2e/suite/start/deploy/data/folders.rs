//! The folders of a project work from another machine.

use swarm_e2e::{IMAGE, await_spread, load_image};
use swarm_testkit::{Cluster, Engine as _};

use super::super::{Project, can_deploy};

const COMMIT: &str =
    "git add --all; git -c user.name=a -c user.email=a@example.com commit --quiet -m a";

/// Lets `--context laptop` reach the manager as a client from elsewhere does.
fn add_context(project: &Project, role: &str) {
    project
        .run(&format!(
            "swarm user add laptop --role {role}; docker context import laptop laptop.dockercontext; rm laptop.dockercontext"
        ))
        .ok();
}

#[test]
fn supplied_files_follow_the_project_and_written_ones_follow_the_service() {
    if !can_deploy() {
        return;
    }
    let cluster = Cluster::swarm(2);
    load_image(&cluster[1]);
    let project = Project::on(&cluster[0]);
    add_context(
        &project,
        &format!("deployer --stack shop --image {}", IMAGE.split(':').next().unwrap_or(IMAGE)),
    );
    project.describe(
        "
name: shop
services:
  db: {<<: *idle, user: '70:70', volumes: [./data:/data, ./conf:/conf, ./single.ini:/single.ini]}
  reader: {<<: *idle, volumes: [./data/shared:/shared:ro]}
  web: {<<: *idle, volumes: [./html:/html:ro, /html/cache], labels: [swarm.deploy.scratch=/html/cache], scale: 2}",
    );
    project
        .run(&format!(
            "mkdir conf data html; echo 1 | tee conf/a conf/b conf/c single.ini html/index; echo mine >data/rows
             head -c 1200000 /dev/urandom >html/photo; printf 'data\n.docker\n' >.gitignore; git init --quiet; {COMMIT}"
        ))
        .ok();
    let first = project.run("swarm deploy --context laptop");
    assert!(first.stderr.contains("starts without ./data, which git ignores"), "{first}");
    first.ok();
    assert_eq!(
        project.exec("db", "ls -A /data /conf | xargs; stat -c %u /data /conf/a"),
        "/conf: a b c /data: shared\n70\n70"
    );
    assert_eq!(
        project.exec("web", "cd /html; touch cache/x; sha256sum index photo; ls -A /run/secrets 2>/dev/null; ! touch x"),
        project.run("cd html; sha256sum *").ok()
    );
    project.exec("db", "echo orders | tee /data/shared/rows >/conf/b");
    assert_eq!(project.exec("reader", "cat /shared/rows"), "orders");

    let before = project.tasks();
    project
        .run(
            "(umask 077; git clone --quiet . ../clone); cd ../clone; swarm deploy --context laptop",
        )
        .ok();
    assert_eq!(project.tasks(), before);

    project.run(&format!("rm conf/c; echo 2 | tee conf/a conf/b single.ini html/index; {COMMIT}; swarm deploy --context laptop")).ok();
    let seen = || {
        project.exec("db", "cat /conf/* /single.ini /data/shared/rows | xargs")
            + " "
            + &project.exec("web", "cat /html/index")
    };
    assert_eq!(seen(), "2 orders 2 orders 2");
    let tasks = project.run("docker service ps --no-trunc shop_db").ok();
    assert!(tasks.contains("instead of the project's conf/b"), "{tasks}");

    let home = project.run("docker service ps --format {{.Node}} shop_db | head -1").ok();
    let other = [0, 1]
        .map(|index| cluster[index].host().name())
        .into_iter()
        .find(|it| *it != home)
        .expect("a node");
    project.run(&format!("docker node update --availability drain {home}")).ok();
    for (service, count) in [("shop_db", 1), ("shop_reader", 1), ("shop_web", 2)] {
        await_spread(&cluster[0], service, &[(other, count)]);
    }
    project.run("swarm rollback --context laptop").ok();
    assert_eq!(seen(), "1 orders 1 1 orders 1");

    project.describe("services: {job: {<<: *idle, labels: [swarm.one-off=other_db]}}");
    project.assert_fails("swarm deploy --context laptop", &["access denied", "swarm.one-off"]);
}

#[test]
fn a_local_database_is_sent_only_on_request_and_only_once() {
    if !can_deploy() {
        return;
    }
    let cluster = Cluster::swarm(1);
    let project = Project::on(&cluster[0]);
    add_context(&project, "admin");
    project.describe("services: {db: {<<: *idle, volumes: [./data:/data], labels: {swarm.deploy.upload: '${UPLOAD:-}'}}}");
    project.run(r"mkdir data; printf 'old\0' >data/rows").ok();
    project.assert_fails(
        "swarm deploy --context laptop",
        &["nothing was changed", "data/rows may be data"],
    );

    project.run("UPLOAD=./data swarm deploy --context laptop").ok();
    project.run(r"printf 'new\0' | tee data/rows >data/more; UPLOAD=./data swarm deploy --context laptop").ok();
    // On the node itself, a new stack would bind this folder.
    project
        .run("docker stack rm shop; rm data/*; echo data >.gitignore; touch data/x; swarm deploy")
        .ok();
    assert_eq!(project.exec("db", "ls /data; head -c 3 /data/rows"), "rows\nold");
}

#[test]
fn data_on_the_node_stays_bound_for_every_later_checkout() {
    if !can_deploy() {
        return;
    }
    let cluster = Cluster::swarm(1);
    let project = Project::on(&cluster[0]);
    add_context(&project, "admin");
    project.describe("name: shop\nservices: {db: {<<: *idle, volumes: [./data:/data]}}");
    project.run(r"mkdir data ../other; cp compose.yaml ../other; printf 'old\0' >data/rows; swarm deploy").ok();
    project.exec("db", "touch /data/written");
    project.run("test -e data/written").ok();

    let before = project.tasks();
    project.run("cd ../other; swarm deploy --context laptop; swarm deploy").ok();
    assert_eq!(project.tasks(), before);
    project.run("docker stack rm shop; cd ../other; swarm deploy --context laptop").ok();
    assert_eq!(project.exec("db", "ls /data | xargs"), "rows written");
    project.run("cd ../other; sed -i 's/db:/renamed:/; s|:/data|:/new|' compose.yaml; swarm deploy --prune --context laptop").ok();
    assert_eq!(project.exec("renamed", "ls /new | xargs"), "rows written");
}

#[test]
fn a_change_that_would_leave_files_behind_is_refused() {
    if !can_deploy() {
        return;
    }
    let cluster = Cluster::swarm(1);
    let project = Project::on(&cluster[0]);
    let describe = |data: &str, label: &str| {
        project.describe(&format!(
            "
name: shop
services:
  db: {{<<: *idle, volumes: ['{data}:/data', ./conf:/conf:ro], labels: [swarm.deploy.upload=conf, '{label}']}}"
        ));
    };
    describe("./data", "a=b");
    project.run(&format!("mkdir conf; touch conf/a conf/key; printf 'key\n.docker\n' >.gitignore; git init --quiet; {COMMIT}; swarm deploy")).ok();
    project.assert_fails(
        "git clone --quiet . ../clone; cd ../clone; swarm deploy",
        &["nothing was changed", "lacks conf/key"],
    );
    describe("./moved/data", "a=b");
    project.assert_fails(
        "swarm deploy",
        &["nothing was changed", "would not have the data of the folder data"],
    );
    describe("./data", "swarm.deploy.bind=data");
    project.run("swarm deploy").ok();
    project.assert_fails("swarm rollback", &["has its present data in"]);
}

#[test]
fn what_an_install_guide_has_prepared_works_from_another_machine() {
    if !can_deploy() {
        return;
    }
    let cluster = Cluster::swarm(1);
    let project = Project::on(&cluster[0]);
    add_context(&project, "admin");
    project.describe(
        "services: {app: {<<: *idle, volumes: [./own:/own, ./open:/open, ./keys:/keys:ro, ../missing:/missing]}}",
    );
    project.run("mkdir own open keys; chmod 777 open; touch keys/a; chmod 600 keys/a; chown 9:9 own keys/a").ok();
    project.run("swarm deploy --context laptop").ok();
    assert_eq!(
        project.exec("app", "stat -c %u:%a /own /open /keys/a /missing | xargs"),
        "9:755 0:777 9:600 0:755"
    );
    let before = project.tasks();
    project.run("rmdir own open; swarm deploy").ok();
    assert_eq!(project.tasks(), before);

    project.describe("services: {app: {<<: *idle, privileged: true}}");
    project.assert_fails("swarm deploy", &["no service was changed", "no node allows"]);
}
