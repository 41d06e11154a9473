//! The keys for which `docker stack deploy` has no form.

use swarm_e2e::{PATIENCE, load_image};
use swarm_testkit::{Cluster, Engine as _, start_registry, wait_until};

use super::super::{Project, can_deploy};
use crate::images::sharing::ON_REGISTRY;

#[test]
fn options_of_containers_and_unusual_names_work() {
    if !can_deploy() {
        return;
    }
    let cluster = Cluster::swarm(1);
    let project = Project::on(&cluster[0]);
    let rule = r#"{"names": ["mkdir", "mkdirat"], "action": "SCMP_ACT_ERRNO"}"#;
    project.write(
        "strict.json",
        &format!(r#"{{"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [{rule}]}}"#),
    );
    let long = "long".repeat(15);
    project.describe(&format!(
        "
services:
  init: {{image: IMAGE, command: sh -c 'mkdir -p /v/part; touch /v/part/inner', volumes: [parts:/v]}}
  app.one:
    <<: *idle
    security_opt: ['no-new-privileges:true', seccomp=./strict.json]
    group_add: [4711]
    tmpfs: ['/t:exec,uid=70,mode=0700']
    volumes: [{{type: volume, source: parts, target: /v, volume: {{subpath: part}}}}]
    networks: [my.net]
    depends_on: {{init: {{condition: service_completed_successfully}}}}
  {long}: {{<<: *idle, networks: [my.net], depends_on: [app.one], pid: host}}
networks: {{my.net: }}
volumes: {{parts: }}"
    ));
    project.run("swarm deploy").ok();
    let exec = |prefix: &str, script: &str| {
        project
            .run(&format!(
                "docker exec $(docker ps --quiet --filter name=^shop_{prefix}) sh -c '{script}'"
            ))
            .ok()
    };
    for (script, expected) in [
        ("grep NoNewPrivs /proc/1/status | cut -f 2", "1"),
        ("mkdir /new 2>/dev/null || echo denied", "denied"),
        ("id -G | grep -cw 4711", "1"),
        ("cp /bin/busybox /t/true && /t/true && stat -c %u:%a /t", "70:700"),
        ("ls /v", "inner"),
        (&format!("nslookup -type=a {long}. | grep -c ^Name"), "1"),
    ] {
        assert_eq!(exec("app", script), expected, "{script}");
    }
    assert_eq!(
        exec(
            "long",
            "nslookup -type=a app.one. | grep -c ^Name; ps | grep -c \"[s]leep 1000\" | grep -cv ^1$"
        ),
        "1\n1"
    );
    let before = project.tasks();
    project.run("swarm deploy --prune").ok();
    assert_eq!(project.tasks(), before);
}

#[test]
fn a_sidecar_stays_in_the_namespaces_of_its_partner() {
    if !can_deploy() {
        return;
    }
    let cluster = Cluster::swarm(2);
    let project = Project::on(&cluster[0]);
    load_image(&cluster[1]);
    project.describe(
        "
services:
  vpn: {<<: *idle, ipc: shareable, environment: {A: '${A:-1}'}, ports: ['8080:80']}
  app: {<<: *idle, command: httpd -f -h /etc, network_mode: 'service:vpn', ipc: 'service:vpn'}
  debug: {<<: *idle, pid: 'service:vpn'}",
    );
    let await_shared = || {
        wait_until(PATIENCE, "shared namespaces", || {
            let pairs = "app:net app:ipc debug:pid";
            let script = format!(
                "for it in {pairs}; do
                   own=$(docker exec shop_${{it%:*}}.1 readlink /proc/self/ns/${{it#*:}})
                   test $own = $(docker exec shop_vpn.1 readlink /proc/self/ns/${{it#*:}})
                 done
                 curl --fail --silent --max-time 2 http://{}:8080/hostname",
                cluster[1].host().address()
            );
            project.run(&script).success().then_some(())
        });
    };
    project.run("swarm deploy").ok();
    await_shared();
    project.run("A=2 swarm deploy").ok();
    await_shared();
    project.run("docker kill shop_vpn.1").ok();
    await_shared();
}

#[test]
fn a_service_with_the_socket_gets_the_project_on_its_node() {
    if !can_deploy() {
        return;
    }
    let cluster = Cluster::swarm(2);
    let project = Project::on(&cluster[0]);
    load_image(&cluster[1]);
    let printed = |label: &str| {
        project.describe(&format!(
            "
services:
  proxy: {{<<: *idle, volumes: [/var/run/docker.sock:/var/run/docker.sock], labels: {{{label}}}}}
  site: {{<<: *idle}}
  blog: {{<<: *idle}}"
        ));
        project.run("swarm deploy --print").ok()
    };
    let own_id = project.run("docker info --format {{.Swarm.NodeID}}").ok();
    assert_eq!(printed("").matches(&format!("node.id=={own_id}")).count(), 3);
    assert!(!printed("swarm.deploy.socket: node").contains("node.id"));
}

#[test]
fn a_published_version_is_pulled_unless_the_user_asks_for_a_build() {
    if !can_deploy() {
        return;
    }
    let cluster = Cluster::swarm_with(1, 0, &[ON_REGISTRY]);
    let project = Project::on(&cluster[0]);
    start_registry(cluster[0].host(), 5000, None);
    let image = format!("{}:5000/app", cluster[0].host().address());
    project.write("Dockerfile", "FROM IMAGE\nENV ORIGIN=registry");
    project.run(&format!("for tag in 1 latest; do docker build --quiet --tag {image}:$tag .; docker push {image}:$tag; done")).ok();
    project.write("Dockerfile", "FROM IMAGE\nENV ORIGIN=build");
    project.describe(&format!(
        "
services:
  released: {{<<: *idle, image: '{image}:1', build: .}}
  unreleased: {{<<: *idle, image: '{image}:2', build: .}}
  latest: {{<<: *idle, image: '{image}', build: .}}"
    ));
    for (flags, expected) in
        [("", "registry"), ("", "registry"), ("--build", "build"), ("", "build")]
    {
        project.run(&format!("swarm deploy {flags}")).ok();
        let origins =
            ["released", "unreleased", "latest"].map(|key| project.exec(key, "echo $ORIGIN"));
        assert_eq!(origins, [expected, "build", "build"], "{flags}");
    }
}
