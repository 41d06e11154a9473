//! Compares the specifications of `swarm deploy` with those that `docker stack deploy` makes of the printed file.

use serde_json::Value;
use swarm_testkit::Cluster;

use super::{Project, can_deploy};

/// The services have no replicas, so that they may ask for what the test's node lacks.
const PROJECT: &str = r#"
services:
  plain: {image: IMAGE, scale: 0, restart: always}
  full:
    image: IMAGE
    entrypoint: [sh, -c]
    command: ["sleep 1000"]
    environment: {A: "1", A1: "$$x {{y}}", EMPTY: ""}
    labels: {own: "yes"}
    hostname: host-name
    working_dir: /tmp
    user: "1:2"
    init: true
    tty: true
    stdin_open: true
    read_only: true
    stop_signal: KILL
    stop_grace_period: 1m1.5s
    healthcheck: {test: "true", interval: 1s, timeout: 2s, start_period: 3s, retries: 4}
    extra_hosts: ["one=10.0.0.1", "gate:host-gateway"]
    dns: [10.0.0.3, 10.0.0.2]
    dns_search: [b.test, a.test]
    sysctls: {net.core.somaxconn: 1024}
    cap_add: [net_admin, CAP_CHOWN]
    cap_drop: [chown, mknod]
    ulimits: {nproc: 100, nofile: {soft: 1000, hard: 2000}}
    logging: {driver: json-file, options: {max-size: 1m}}
    shm_size: 100m
    tmpfs: [/run]
    volumes:
      - data:/data
      - {type: volume, source: memory, target: /memory, volume: {nocopy: true}}
      - /anonymous
      - /etc/localtime:/etc/localtime:ro
      - /tmp:/host:rslave
    secrets: [{source: token, target: other, uid: "1", gid: "2", mode: 0400}]
    configs: [settings]
    networks: {front: {aliases: [www]}, back: }
    ports: ["8081:81/udp", "8080:80", "90", {target: 91, published: "7000", mode: host}]
    deploy:
      replicas: 0
      resources:
        limits: {cpus: "0.1", memory: 64m, pids: 50}
        reservations: {cpus: "0.05", memory: 32m, generic_resources: [{discrete_resource_spec: {kind: ssd, value: 2}}]}
      restart_policy: {condition: always, delay: 1s, max_attempts: 3, window: 1m}
      placement: {constraints: [node.role==manager], preferences: [{spread: node.labels.zone}], max_replicas_per_node: 2}
      update_config: {parallelism: 0, delay: 2s, failure_action: pause, monitor: 3s, max_failure_ratio: 0.3}
      rollback_config: {delay: 1s}
  job:
    image: IMAGE
    network_mode: host
    init: false
    healthcheck: {disable: true}
    deploy: {mode: replicated-job, replicas: 0, endpoint_mode: dnsrr}
networks:
  front: {attachable: true, labels: {a: b}, driver_opts: {com.docker.network.driver.mtu: 1400}}
  back: {internal: true, ipam: {config: [{subnet: 10.77.0.0/24}]}}
volumes:
  data: {labels: {a: b}}
  memory: {driver_opts: {type: tmpfs, device: tmpfs}}
secrets: {token: {file: text, labels: {a: b}}}
configs: {settings: {file: text, template_driver: golang}}"#;

#[test]
fn a_release_changes_nothing_that_docker_stack_deploy_has_made() {
    if !can_deploy() {
        return;
    }
    let cluster = Cluster::swarm(1);
    let project = Project::on(&cluster[0]);
    project.write("text", "text");
    project.describe(PROJECT);
    let specifications = || {
        let listed = project.run("docker service inspect shop_plain shop_full shop_job").ok();
        let mut services: Vec<Value> = serde_json::from_str(&listed).expect("JSON");
        for service in &mut services {
            // It has the image's ID or not, depending on who has looked that up.
            service["Spec"]["Labels"]["com.docker.stack.image"].take();
            // Only a release records which volumes the image declares.
            service["Spec"]["Labels"]["swarm.deploy.image"].take();
            *service = service["Spec"].take();
        }
        services
    };
    project
        .run("swarm deploy --print >stack.yaml; docker stack deploy --compose-file stack.yaml shop")
        .ok();
    let before = specifications();
    project.run("EMPTY=filled swarm deploy").ok();
    assert_eq!(specifications(), before);
}
