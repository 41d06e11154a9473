//! `swarm ps`, `logs`, `exec`, `run`, `restart` and `down`, and the guard against a second writer.

use std::fs;

use swarm_e2e::{IMAGE, PATIENCE, load_image, services};
use swarm_testkit::{Cluster, Engine as _, wait_until};

use super::{Project, can_deploy};

/// A service on the second node, with all that a one-off inherits.
const DATABASE: &str = r#"
secrets: {token: {file: token}}
volumes: {data: }
services:
  db:
    <<: *idle
    command: sh -c 'echo db is up; exec sleep 1000'
    environment: {COLOUR: red}
    secrets: [token]
    volumes: [data:/data]
    healthcheck: {test: "test ! -e /data/broken", interval: 200ms}
    deploy: {placement: {constraints: [node.role==worker]}}
  web: {<<: *idle, command: "sh -c 'echo web is up >&2; exec sleep 1000'", depends_on: [db]}"#;

fn deployed(cluster: &Cluster) -> Project<'_> {
    let project = Project::on(&cluster[0]);
    load_image(&cluster[1]);
    project.write("token", "secret");
    project.describe(DATABASE);
    project.run("swarm deploy").ok();
    project
}

#[test]
fn a_project_is_listed_read_entered_restarted_and_taken_down() {
    if !can_deploy() {
        return;
    }
    let cluster = Cluster::swarm(2);
    let project = deployed(&cluster);
    let row = project.run("swarm ps db | awk 'NR > 1 { print $1, $3, $4, $5 }'").ok();
    assert_eq!(row, format!("shop_db.1 db {} Up", cluster[1].host().name()));
    assert_eq!(project.run("cd /; swarm -p shop ps --services").ok(), "db\nweb");
    assert_eq!(project.run("swarm logs | sort").ok(), "db-1   | db is up\nweb-1  | web is up");
    project.assert_fails("swarm logs dbb", &["no service dbb", "db, web"]);

    let script =
        "echo kept | swarm exec -e A=b -w /data db sh -c 'cat >file; echo $A; exit 7' || echo $?";
    assert_eq!(project.run(script).ok(), "b\n7");

    // The new task never becomes healthy, so its log is all that explains it.
    project.run("swarm exec db sh -c 'touch /data/broken'").ok();
    project.assert_fails("swarm restart --wait-timeout 3s db", &["db does not serve"]);
    wait_until(PATIENCE, "the log of the starting task", || {
        (project.run("docker service logs --raw shop_db").ok() == "db is up\ndb is up")
            .then_some(())
    });
    project.run("swarm ps db | grep Starting; swarm exec db rm /data/broken").ok();
    let before = project.run("swarm ps --quiet web").ok();
    assert!(project.run("swarm restart web").ok().ends_with("web is running again."));
    assert_ne!(project.run("swarm ps --quiet web").ok(), before);

    project.assert_fails("swarm down --volumes", &["nothing was changed"]);
    project.run("swarm down").ok();
    assert!(services(&cluster[0]).is_empty());
    let rest = "docker secret ls --quiet; docker network ls --quiet --filter name=shop_";
    assert_eq!(project.run(rest).ok(), "");
    assert_eq!(project.run("swarm deploy >&2; swarm exec db cat /data/file").ok(), "kept");
}

#[test]
fn a_one_off_has_what_its_service_has_and_leaves_nothing_behind() {
    if !can_deploy() {
        return;
    }
    let cluster = Cluster::swarm(2);
    let project = deployed(&cluster);
    project.exec("db", "echo rows >/data/table");
    for (script, expected) in [
        (
            "swarm run --rm db sh -c 'cat /data/table /run/secrets/token; echo \" $COLOUR\"'",
            "rows\nsecret red",
        ),
        ("swarm run web nslookup -type=a db. | grep -c ^Name", "1"),
        ("swarm run -e COLOUR=blue db sh -c 'echo $COLOUR; exit 3' || echo $?", "blue\n3"),
        ("head -c 300000 /dev/urandom >sent; swarm run db cat <sent | cmp - sent", ""),
    ] {
        assert_eq!(project.run(script).ok(), expected, "{script}");
    }
    project.assert_fails("swarm run db absent", &["absent"]);
    project.assert_fails("swarm run db", &["a second db", "swarm exec db"]);
    assert_eq!(services(&cluster[0]).len(), 2);
}

#[test]
fn output_that_a_restart_has_cut_is_no_success() {
    const DUMP_BYTES: usize = 50_000_000;
    const CLIENTS: [&str; 4] =
        ["swarm run db", "swarm exec db", "docker exec shop_db.1", "docker exec local"];
    if !can_deploy() {
        return;
    }
    let mut cluster = Cluster::swarm(2);
    let project = deployed(&cluster);
    project.run(&format!("docker run --detach --name local {IMAGE} sleep 1000")).ok();
    let directory = project.directory.clone();
    let await_number = |name: String| {
        wait_until(PATIENCE, &name, || {
            fs::read_to_string(directory.join(&name)).ok()?.trim().parse::<usize>().ok()
        })
    };
    // The readers pause, so each client learns of the end only when the daemon is back.
    for (index, client) in CLIENTS.iter().enumerate() {
        let writer = format!("{client} head -c {DUMP_BYTES} /dev/zero; echo $? >status{index}");
        let reader = format!(
            "head -c 1 | wc -c >began{index}; timeout 300 sh -c 'until [ -e go ]; do sleep 0.1; done'; wc -c >rest{index}"
        );
        project
            .run(&format!("(set +e; ({writer}) | ({reader})) </dev/null >/dev/null 2>&1 &"))
            .ok();
        assert_eq!(await_number(format!("began{index}")), 1, "{client}");
    }

    cluster[0].kill();
    cluster[0].restart();
    wait_until(PATIENCE, "a tunnel through the new daemon", || {
        cluster[0].docker(&["exec", "shop_db.1", "true"]).success().then_some(())
    });
    fs::write(directory.join("go"), "").expect("write a file");
    for (index, client) in CLIENTS.iter().enumerate() {
        assert!(await_number(format!("rest{index}")) < DUMP_BYTES / 2, "{client}");
        // A client that had not filled its pipe yet finds the daemon gone, for which Docker's exits with 255.
        let status = await_number(format!("status{index}"));
        assert!([1, 255].contains(&status), "{client}: {status}");
    }
}

#[test]
#[ignore = "long: waits until the node and the leader give up on the client"]
fn the_one_off_of_a_killed_client_is_removed() {
    if !can_deploy() {
        return;
    }
    let cluster = Cluster::swarm(2);
    let project = deployed(&cluster);
    let started = "for _ in $(seq 300); do [ -s said ] || sleep 0.1; done";
    project
        .run(&format!("swarm run db sh -c 'echo on; sleep 1000' >said & {started}; kill -9 $!"))
        .ok();
    assert_eq!(services(&cluster[0]).len(), 3);
    wait_until(2 * PATIENCE, "the removal", || (services(&cluster[0]).len() == 2).then_some(()));
}

#[test]
fn compose_starts_no_second_writer_and_users_keep_their_roles() {
    if !can_deploy() {
        return;
    }
    let cluster = Cluster::swarm(1);
    let project = Project::on(&cluster[0]);
    project.describe(
        "
volumes: {data: }
services:
  db: {<<: *idle, volumes: [data:/data], network_mode: none}
  admin: {<<: *idle, cap_add: [SYS_ADMIN]}",
    );
    project.run("swarm deploy").ok();
    for command in ["run --rm db true", "up --detach db"] {
        project
            .assert_fails(&format!("docker compose {command}"), &["shop_db writes to shop_data"]);
    }
    project.run(&format!("docker run --rm --volume shop_data:/data {IMAGE} touch /data/mine")).ok();

    for (name, role) in
        [("ci", "deployer --stack shop"), ("eu", "deployer --stack eu"), ("eve", "viewer")]
    {
        project.run(&format!("swarm user add {name} --role {role}; docker context import {name} {name}.dockercontext")).ok();
    }
    for command in ["exec", "run"] {
        assert_eq!(project.run(&format!("swarm {command} -c ci db ls /data")).ok(), "mine");
        project.assert_fails(&format!("swarm {command} -c ci admin true"), &["access denied"]);
        project.assert_fails(&format!("swarm {command} -c eve db true"), &["is a viewer"]);
        project.assert_fails(&format!("swarm {command} -c eu db true"), &["no stack shop"]);
    }
    project.assert_fails("timeout 10 docker -c ci attach --no-stdin shop_db.1", &["403"]);
    let borrow =
        format!("--mode replicated-job --label swarm.one-off=shop_db --name eu_job {IMAGE}");
    project.assert_fails(
        &format!("docker -c eu service create --detach {borrow}"),
        &["not in the user's stacks"],
    );
    project.run("swarm ps -c eve | grep shop_db.1; swarm logs -c eve; swarm restart -c ci db").ok();
    project.assert_fails("swarm down -c eve", &["is a viewer"]);
    project.run("swarm down -c ci").ok();
    assert!(services(&cluster[0]).is_empty());
}
