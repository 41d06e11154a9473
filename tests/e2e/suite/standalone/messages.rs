//! Error messages for features that standalone Swarm lacks, and how the stock CLI passes expressions on, as described
//! in the guide.

use swarm_testkit::{Daemon, Engine, Lab, StockEngine, busybox_image_tar, require_command};

use crate::standalone::basics::{Manager, pool};
use swarm_e2e::{IMAGE, can_run};

#[test]
fn what_a_pool_lacks_is_named() {
    if !can_run() {
        return;
    }
    let lab = Lab::new();
    let host = lab.host("manager");
    let manager = Manager::start(host, &[], "10.77.0.9:1");
    let mode = "it belongs to swarm mode, which a `swarm daemon` has";
    let unsupported = "is not supported by standalone Swarm";
    for (line, expect) in [
        ("system df", unsupported),
        ("system prune --force", "docker container prune is not supported"),
        ("image prune --force", unsupported),
        ("network prune --force", unsupported),
        ("volume prune --force", unsupported),
        ("plugin ls", unsupported),
        ("swarm init", mode),
        ("swarm join --token x 10.77.0.9:2377", mode),
        ("node ls", mode),
        ("service ls", mode),
        ("stack ls", mode),
        ("secret ls", mode),
        ("config ls", mode),
        ("ps --filter foo=bar", "invalid filter 'foo'"),
        ("images --filter foo=bar", "invalid filter 'foo'"),
        ("network ls --filter foo=bar", "invalid filter 'foo'"),
        ("volume ls --filter foo=bar", "invalid filter 'foo'"),
        ("events --filter foo=bar", "invalid filter 'foo'"),
    ] {
        let said = manager.docker_line(line).refused();
        assert!(said.contains(expect), "{line}: {said}");
    }
    let version = manager.docker(&["version", "--format", "{{json .Server}}"]).ok();
    assert!(!version.contains("\"GoVersion\":\"\""), "{version}");
    let shown = manager.docker(&["version"]).ok();
    let server = shown.split_once("Server:").map_or("", |(_, server)| server);
    for line in ["Go version:", "Git commit:", "Built:"] {
        let value = server.lines().find_map(|own| own.trim().strip_prefix(line));
        assert!(value.is_some_and(|value| !value.trim().is_empty()), "{line} {shown}");
    }
}

#[test]
#[ignore = "long: it starts several Docker Engines for a rare case"]
fn several_constraints_on_one_key_reach_the_manager() {
    let Some((_lab, engines, manager)) = pool(3) else { return };
    let nodes = |flags: &[&str]| {
        let mut nodes: Vec<String> = (0..3)
            .map(|number| {
                let name = format!("c{number}");
                manager.run_sleeper(&[&["--name", &name], flags].concat()).ok();
                manager.node_of(&name)
            })
            .collect();
        manager.docker(&["rm", "--force", "c0", "c1", "c2"]).ok();
        nodes.sort();
        nodes.dedup();
        nodes
    };
    let twice = ["--env", "constraint:node!=node1", "--env", "constraint:node!=node2"];
    // The CLI sends only the last one.
    assert_eq!(nodes(&twice), ["node1", "node3"]);
    for flags in [
        &["--env", "constraint:node!=/^node[12]$/"][..],
        &["--label", r#"com.docker.swarm.constraints=["node!=node1","node!=node2"]"#],
        &["--env", "constraint:node==/^node[23]$/", "--env", "constraint:node!=node2"],
    ] {
        assert_eq!(nodes(flags), ["node3"], "{flags:?}");
    }

    // The `dangling` filter tells used and unused volumes and networks apart.
    manager.docker(&["volume", "create", "node1/own"]).ok();
    manager.docker(&["volume", "create", "node1/idle"]).ok();
    manager.docker(&["network", "create", "--driver", "bridge", "node1/net"]).ok();
    let flags = ["--env", "constraint:node==node1", "--volume", "own:/own"];
    manager.run_sleeper(&[&["--name", "user"], &flags[..]].concat()).ok();
    for (line, expect) in [
        ("volume ls --quiet --filter dangling=true", "node1/idle"),
        ("volume ls --quiet --filter dangling=false", "node1/own"),
        ("network ls --format {{.Name}} --filter dangling=true", "node1/net"),
        ("network ls --format {{.Name}} --filter dangling=false --filter type=custom", ""),
    ] {
        assert_eq!(manager.docker_line(line).ok(), expect, "{line}");
    }

    // Options without effect, as documented in the guide.
    assert_eq!(manager.docker(&["ps", "--size", "--format", "{{.Size}}"]).ok(), "0B");
    let label = r#"com.docker.swarm.constraints=["node==node2"]"#;
    manager.docker(&["volume", "create", "--label", label, "labelled"]).ok();
    let everywhere = manager.docker(&["volume", "ls", "--quiet", "--filter", "name=labelled"]);
    assert_eq!(everywhere.ok().lines().count(), 3);
    drop(engines);
}

#[test]
fn builds_and_networks_are_steered_in_a_mixed_pool() {
    if !(can_run() && require_command("dockerd")) {
        return;
    }
    let lab = Lab::new();
    let host = lab.host("own1");
    let own = lab.host("stock1");
    let listen = format!("--host=tcp://{}:2375", host.address());
    let list = format!("{}:2375,{}:2375", host.address(), own.address());
    let daemon = Daemon::start(host, &[&listen, "--label=engine=swarm"]);
    let listen = format!("tcp://{}:2375", own.address());
    let flags = ["--tls=false", "--host", &listen, "--label", "engine=docker"];
    let stock = StockEngine::start(own, &flags);
    let manager = Manager::start(lab.host("manager"), &[], &list);
    manager.await_status(&["Healthy"; 2]);
    let tar = lab.directory().join("image.tar");
    std::fs::write(&tar, busybox_image_tar(IMAGE)).expect("write the image");
    manager.docker(&["load", "--input", &tar.display().to_string()]).ok();

    let directory = lab.directory().join("context");
    std::fs::create_dir(&directory).expect("a directory");
    std::fs::write(directory.join("Dockerfile"), "FROM alpine:latest\nRUN echo 1 > /1\n")
        .expect("a Dockerfile");
    let build = |constraint: &str| {
        let argument = format!("constraint:{constraint}");
        let directory = directory.display().to_string();
        manager.docker(&["build", "--quiet", "--build-arg", &argument, &directory])
    };
    for constraint in ["engine==docker", "engine==swarm", "node==stock1"] {
        assert!(build(constraint).ok().contains("sha256:"), "{constraint}");
    }

    let create = |name: &str| manager.docker(&["network", "create", "--driver", "bridge", name]);
    create("stock1/net").ok();
    create("own1/net").ok();
    drop((daemon, stock));
}
