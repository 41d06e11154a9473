//! The upgrade of a swarm in which the last release runs a project: a site, its database, a backup job and a deployer.

#![expect(clippy::print_stdout, reason = "figures for runs with --nocapture")]

use std::io;
use std::path::Path;
use std::sync::Arc;

use swarm_e2e::{PATIENCE, await_output, await_running};
use swarm_testkit::{Cluster, Daemon, Engine as _, Host, Lab, wait_until};

use super::{Project, can_deploy};
use crate::operations::managers::leader;
use crate::operations::upgrade::{await_healthy_nodes, release, successor};
use crate::support::traffic::Traffic;

const MANAGERS: usize = 3;
const NODES: usize = 4;

const SHOP: &str = r#"
services:
  db:
    <<: *idle
    restart: always
    volumes: [data:/data]
    deploy: {placement: {constraints: [node.role==worker]}}
  migrate: {build: ., command: "true", depends_on: [db]}
  web:
    build: .
    command: httpd -f -h /
    restart: always
    stop_signal: KILL
    scale: 3
    labels: {swarm.http: shop.test, swarm.http.tls: "secret:shop_tls", swarm.http.max-body: 1m}
    depends_on: {migrate: {condition: service_completed_successfully}}
  backup:
    image: IMAGE
    command: cat /backup/shop_data/rows
    deploy:
      mode: replicated-job
      labels: {swarm.volumes.backup: db, swarm.cron: "*/10 * * * * *"}
volumes: {data: }"#;

/// Starts a visitor who asks this node for the site.
fn start_visitor(client: &Arc<Host>, node: &Daemon, certificate: &Path) -> Traffic {
    let client = client.clone();
    let command = format!(
        "curl -sS --fail --noproxy '*' --max-time 20 --cacert {} --connect-to ::{}: https://shop.test/",
        certificate.display(),
        node.host().address()
    );
    let visit = move || {
        let output = client.strict_shell(&command);
        if output.success() { Ok(()) } else { Err(io::Error::other(output.to_string())) }
    };
    wait_until(PATIENCE, "the site", || visit().ok());
    Traffic::start(visit)
}

fn running_tasks(manager: &Daemon, services: &str) -> Vec<String> {
    let listed = manager.docker_line(&format!("service ps -qf desired-state=running {services}"));
    let mut ids = Vec::from_iter(listed.ok().lines().map(str::to_owned));
    ids.sort();
    ids
}

/// Writes a row, and waits until a backup has read it.
fn await_backup(project: &Project, row: &str) {
    project.exec("db", &format!("echo {row} >>/data/rows"));
    await_output(project.daemon, &["service", "logs", "--raw", "shop_backup"], |it| {
        it.contains(row)
    });
}

#[test]
#[ignore = "long: needs a release in RELEASED_BIN"]
fn a_project_that_an_earlier_version_deployed_serves_through_the_upgrade() {
    let Some(released) = release() else { return };
    if !can_deploy() {
        return;
    }
    let old = released.display();
    let mut cluster = Cluster::swarm_in(Lab::new(), &released, MANAGERS, NODES - MANAGERS, &[]);
    cluster.daemons().iter().for_each(swarm_e2e::load_image);
    let project = Project::on(&cluster[0]);
    project.write(".dockerignore", "*");
    project.write("Dockerfile", "FROM IMAGE\nRUN echo first >/index.html");
    project.describe(SHOP);
    let prepare = format!(
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout own.key -out own.pem \
             -subj /CN=own -addext subjectAltName=DNS:shop.test -addext basicConstraints=CA:FALSE
         cat own.key own.pem | docker secret create shop_tls -; {old} proxy enable
         {old} user add ci --role deployer --stack shop --domain shop.test; docker context import ci ci.dockercontext
         {old} deploy"
    );
    project.run(&prepare).ok();
    await_backup(&project, "before");
    await_running(&cluster[0], "swarm-proxy", NODES);
    let directory = project.directory;
    let client = Arc::new(cluster.lab().host("client"));
    let certificate = directory.join("own.pem");
    let visitors = cluster.daemons().iter().map(|node| start_visitor(&client, node, &certificate));
    let visitors = Vec::from_iter(visitors);
    let tasks = running_tasks(&cluster[0], "shop_db shop_web");
    let old_proxies = running_tasks(&cluster[0], "swarm-proxy");

    let successor = successor(cluster.lab(), &released);
    let leader = leader(&cluster, 0);
    let mut order = Vec::from_iter(0..NODES);
    order.sort_by_key(|node| (*node >= MANAGERS, *node == leader));
    for node in order {
        assert_eq!(cluster[node].stop(), 0);
        cluster[node].restart_from(successor.clone());
        await_healthy_nodes(&cluster[node.min(MANAGERS - 1)]);
        visitors[node].await_more(20);
    }
    let manager = &cluster[0];
    let project = Project { daemon: manager, directory };
    // A proxy runs its node's executable, so it is the one task that an upgrade replaces.
    wait_until(PATIENCE * 3, "the new proxies", || {
        let proxies = running_tasks(manager, "swarm-proxy");
        proxies.iter().all(|id| !old_proxies.contains(id)).then_some(())
    });
    await_backup(&project, "after");
    assert_eq!(running_tasks(manager, "shop_db shop_web"), tasks);
    project.run(&format!("{old} deploy; swarm deploy; {old} deploy")).ok();
    assert_eq!(running_tasks(manager, "shop_db shop_web"), tasks, "no client replaces a task");
    assert_eq!(project.run("docker --context ci stack ls --format {{.Name}}").ok(), "shop");

    project.write("Dockerfile", "FROM IMAGE\nRUN echo second >/index.html");
    project.run(&format!("{old} deploy")).ok();
    assert_eq!(project.exec("web", "cat /index.html"), "second");
    assert_eq!(project.exec("db", "xargs </data/rows"), "before after");
    let requests: usize = visitors.into_iter().map(Traffic::end).sum();
    println!("none of {requests} requests failed");

    project
        .run("docker service update --quiet --label-add swarm.http.allow=192.0.2.0/24 shop_web")
        .ok();
    for node in cluster.daemons() {
        let address = node.host().address();
        let command = format!(
            "curl -sk -w '%{{http_code}}' --noproxy '*' --connect-to ::{address}: https://shop.test/"
        );
        wait_until(PATIENCE, "the guard", || {
            client.strict_shell(&command).stdout.ends_with("403").then_some(())
        });
    }
}
