//! A project's services are reached as under Compose: by their names, on loopback addresses, and at fixed addresses.

use std::net::{TcpListener, UdpSocket};
use std::time::Duration;

use swarm_e2e::{
    IMAGE, PATIENCE, assert_networks_agree, await_running, await_spread, load_image, services,
};
use swarm_testkit::{Cluster, Engine, Host, wait_until};

use super::{Project, can_deploy};

/// `get NAME` prints the page of a service. A static busybox resolves names only in `nslookup`.
const GET: &str = r#"#!/bin/sh
timeout 2 wget -qO- "http://$(nslookup -type=a $1. | awk '/^Address: / { print $2 }')""#;

/// The page at an address, or nothing.
fn page(host: &Host, address: &str) -> String {
    let script = format!("busybox timeout 2 busybox wget -Y off -qO- 'http://{address}'");
    host.shell(&script).stdout.trim().to_owned()
}

fn await_page(host: &Host, address: &str) {
    wait_until(PATIENCE, address, || (page(host, address) == "fine").then_some(()));
}

#[test]
fn a_check_calls_its_own_task_by_name_and_does_not_wait_for_its_interval() {
    if !can_deploy() {
        return;
    }
    let cluster = Cluster::swarm_of(1, 0);
    let project = Project::on(&cluster[0]);
    project.write("get", GET);
    project.describe(
        r#"
services:
  api:
    <<: *idle
    command: sh -c 'sleep 1; echo fine >/tmp/index.html; httpd -p ${PORT:-80} -h /tmp; sleep 1000'
    volumes: [./get:/get:ro]
    networks: {default: {aliases: [backend]}}
    deploy: {replicas: 2}
    healthcheck: {test: [CMD, sh, /get, backend], interval: 1h, retries: 1}"#,
    );
    project.run("swarm deploy --timeout 60s").ok();
    // The old tasks still answer under that name, but the new one listens on the wrong port.
    project.assert_fails("PORT=81 swarm deploy --timeout 5s", &["--timeout 5s has passed"]);
    assert_networks_agree(&cluster[0]);
}

#[test]
fn early_checks_skip_a_database_that_initializes_and_plain_containers() {
    if !can_deploy() {
        return;
    }
    let cluster = Cluster::swarm_of(1, 0);
    let project = Project::on(&cluster[0]);
    let check = "--health-cmd true --health-interval 1h --stop-signal KILL";
    project
        .run(&format!(
            "docker run --detach --name plain {check} {IMAGE} sleep 1000
             docker commit --change 'EXPOSE 80' --change 'VOLUME /data' plain database
             docker service create --detach --name db --no-resolve-image {check} database \\
               sh -c 'httpd -p 127.0.0.1:80; sleep 2; touch /public; exec httpd -f -p 81'"
        ))
        .ok();
    await_running(&cluster[0], "db", 1);
    project.run("docker exec db.1 test -e /public").ok();
    let health = project.run("docker inspect --format '{{.State.Health.Status}}' plain").ok();
    assert_eq!(health, "starting");
}

#[test]
fn a_dependant_starts_and_connects_before_its_dependency_is_healthy() {
    if !can_deploy() {
        return;
    }
    let cluster = Cluster::swarm_of(1, 1);
    let project = Project::on(&cluster[0]);
    load_image(&cluster[1]);
    project.write("get", GET);
    project.describe(
        r#"
services:
  hub:
    <<: *idle
    command: sh -c 'touch /tmp/index.html; httpd -f -vv -h /tmp 2>/log'
    deploy: {placement: {constraints: [node.role==worker]}}
    healthcheck: {test: grep url /log, interval: 1h}
  spoke:
    <<: *idle
    command: sh -c 'while :; do sh /get hub; sleep 1; done'
    volumes: [./get:/get:ro]
    deploy: {placement: {constraints: [node.role==manager]}}
    depends_on: [hub]"#,
    );
    project.run("swarm deploy --timeout 60s").ok();
}

#[test]
fn a_port_that_a_program_of_another_node_has_is_refused() {
    if !can_deploy() {
        return;
    }
    let cluster = Cluster::swarm_of(1, 1);
    let project = Project::on(&cluster[0]);
    load_image(&cluster[1]);
    let worker = cluster[1].host();
    let server = worker.in_network(|| TcpListener::bind("0.0.0.0:22")).expect("listen");
    let _resolver = worker.in_network(|| UdpSocket::bind("127.0.0.53:53")).expect("bind");
    project.describe(r#"services: {git: {<<: *idle, command: httpd -f -p 22, ports: ["$PORT"]}}"#);
    for (port, named) in
        [("22:22", "22/tcp"), ("127.0.0.1:22:22", "127.0.0.1:22/tcp"), ("53:53/udp", "53/udp")]
    {
        let refusal = format!("on {} uses the port {named}", worker.name());
        project.assert_fails(&format!("PORT={port} swarm deploy"), &[&refusal]);
    }
    assert!(services(&cluster[0]).is_empty());
    drop(server);
    project.run("PORT=22:22 swarm deploy; PORT=22:22 swarm deploy").ok();
}

#[test]
fn a_loopback_port_answers_on_every_node_and_nowhere_else() {
    if !can_deploy() {
        return;
    }
    let cluster = Cluster::swarm_of(1, 1);
    let project = Project::on(&cluster[0]);
    let [manager, worker] = [0, 1].map(|index| cluster[index].host());
    project.describe(
        r#"
services:
  web:
    <<: *idle
    command: sh -c 'echo fine >/tmp/index.html; httpd -h /tmp; exec sleep 1000'
    deploy: {placement: {constraints: [node.role==manager]}}
    ports: ["127.0.0.1:8000:80", "[::1]:8000:80", "127.0.0.1:5353:53/udp"]"#,
    );
    let printed = project.run("swarm deploy --print").ok();
    assert!(
        printed.contains("127.0.0.1:8000:80/tcp") && !printed.contains("published"),
        "{printed}"
    );
    project.run("swarm deploy; docker service update --quiet --env-add A=1 shop_web").ok();
    for host in [manager, worker] {
        await_page(host, "127.0.0.1:8000");
        await_page(host, "[::1]:8000");
    }
    assert_networks_agree(&cluster[0]);

    let pid = project.run("docker inspect --format '{{.State.Pid}}' shop_web.1").ok();
    let inside = format!("/proc/{pid}/ns/net");
    let server = swarm_network::netns::run_in(inside, || UdpSocket::bind("0.0.0.0:53"));
    let server = server.expect("enter the task").expect("bind");
    let client = worker.in_network(|| UdpSocket::bind("127.0.0.1:0")).expect("bind");
    for socket in [&server, &client] {
        socket.set_read_timeout(Some(Duration::from_secs(10))).expect("set a timeout");
    }
    client.send_to(b"?", "127.0.0.1:5353").expect("send");
    let (_, sender) = server.recv_from(&mut [0]).expect("a question");
    server.send_to(b"!", sender).expect("send");
    client.recv(&mut [0]).expect("an answer");

    let public = format!("{}:8000", manager.address());
    assert_eq!(
        [page(worker, &public), page(manager, &public), page(manager, "127.0.0.2:8000")],
        ["", "", ""]
    );
    let router = "169.254.254.2:8000";
    for address in [&*public, router] {
        assert_eq!(
            project.exec("web", &format!("timeout 2 wget -qO- http://{address} || true")),
            ""
        );
    }
    // A machine that is no node sends packets for the node's private addresses straight to it.
    let neighbour = cluster.lab().host("neighbour");
    neighbour
        .strict_shell(&format!(
            "echo 1 >/proc/sys/net/ipv4/conf/all/route_localnet; ip address flush dev lo
             ip route add 127.0.0.1 via {0}; ip route add 169.254.254.2 via {0}",
            manager.address()
        ))
        .ok();
    assert_eq!([page(&neighbour, "127.0.0.1:8000"), page(&neighbour, router)], ["", ""]);
}

#[test]
fn a_fixed_address_follows_its_service_and_another_project_joins_the_network() {
    if !can_deploy() {
        return;
    }
    let cluster = Cluster::swarm_of(1, 1);
    let project = Project::on(&cluster[0]);
    load_image(&cluster[1]);
    project.describe(
        r#"
networks: {net: {name: common, ipam: {config: [{subnet: 172.30.0.0/24}]}}}
services:
  client: {<<: *idle, networks: [net], deploy: {placement: {constraints: [node.role==manager]}}}
  dns:
    <<: *idle
    command: sh -c 'echo $V >/tmp/index.html; exec httpd -f -p 172.30.0.2:80 -h /tmp'
    healthcheck: {test: "true"}
    networks: {net: {ipv4_address: 172.30.0.2}}
    deploy: {placement: {constraints: [node.role==$V]}}
    depends_on: [client]"#,
    );
    for role in ["manager", "worker"] {
        project.run(&format!("V={role} swarm deploy")).ok();
        assert_eq!(project.exec("client", "timeout 5 wget -qO- http://172.30.0.2"), role);
    }
    project.run("docker service update --quiet --force shop_dns").ok();
    await_spread(&cluster[0], "shop_dns", &[(cluster[1].host().name(), 1)]);
    assert_eq!(project.exec("client", "timeout 5 wget -qO- http://172.30.0.2"), "worker");
    project.assert_fails("docker service scale shop_dns=2", &["only one task at a time"]);
    project.assert_fails("V=worker swarm deploy -p blog", &["172.30.0.2 is already in use"]);
    project.run("V=worker swarm deploy -p blog client").ok();
    let fetch = "timeout 5 wget -qO- http://172.30.0.2";
    assert_eq!(project.run(&format!("docker exec blog_client.1 {fetch}")).ok(), "worker");
}
