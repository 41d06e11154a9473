//! Images through a standalone manager: loads and pulls go to all engines, builds and commits to one.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use swarm_testkit::{
    BUILDKIT_CLIENT, Engine, Lab, Output, busybox_image_tar, require_buildkit_client,
    require_command,
};

use crate::images::registry::Registry;
use crate::standalone::basics::{Manager, empty_engines, pool};
use swarm_e2e::{IMAGE, await_output, can_run};

const DOCKERFILE: &str = "FROM alpine:latest\nARG WORD\nRUN echo $WORD > /word\nCMD cat /word\n";

/// The names of the nodes that have an image.
fn nodes_with(engines: &[impl Engine], image: &str) -> Vec<String> {
    let has = |engine: &&_| {
        let listed = Engine::docker(*engine, &["images", "--quiet", image]);
        !listed.ok().is_empty()
    };
    engines.iter().filter(has).map(|engine| engine.host().name().to_owned()).collect()
}

/// `docker build` with the classic builder, which needs no plugin.
fn build(manager: &Manager, directory: &Path, flags: &[&str]) -> Output {
    build_with(Command::new("docker").env("DOCKER_BUILDKIT", "0"), manager, directory, flags)
}

fn build_with(docker: &mut Command, manager: &Manager, context: &Path, flags: &[&str]) -> Output {
    docker.env("DOCKER_CONFIG", manager.host().directory().join("docker-config"));
    docker.arg("--host").arg(format!("unix://{}", manager.socket().display()));
    Output::of(docker.arg("build").args(flags).arg(context))
}

#[test]
fn buildkit_builds_through_the_manager() {
    if !require_buildkit_client() {
        return;
    }
    let Some((lab, engines, manager)) = pool(2) else { return };
    let directory = write_context(&lab);
    let build = |flags: &[&str]| {
        build_with(
            Command::new(BUILDKIT_CLIENT).env("DOCKER_BUILDKIT", "1"),
            &manager,
            &directory,
            flags,
        )
    };
    let flags = ["--build-arg", "constraint:node==node2", "--build-arg", "WORD=good day"];
    build(&[&flags[..], &["--tag", "team/built:v1"]].concat()).ok();
    assert_eq!(nodes_with(&engines, "team/built"), ["node2"]);
    await_output(&manager, &["run", "--rm", "team/built:v1"], |said| said == "good day");

    // An archive goes to the engine that builds it. Only the build request says which one that is.
    let archive = lab.directory().join("context.tar");
    let mut tar = Command::new("tar");
    Output::of(tar.arg("-cf").arg(&archive).arg("-C").arg(&directory).arg("Dockerfile")).ok();
    for node in ["node1", "node2"] {
        let mut docker = Command::new(BUILDKIT_CLIENT);
        docker.env("DOCKER_BUILDKIT", "1").stdin(File::open(&archive).expect("open the archive"));
        let tag = format!("{node}:1");
        let wanted = format!("constraint:node=={node}");
        let flags = ["--tag", &tag, "--build-arg", &wanted];
        build_with(&mut docker, &manager, Path::new("-"), &flags).ok();
        assert_eq!(nodes_with(&engines, &tag), [node]);
    }

    // The error must be that of the build, not that of the failed BuildKit session.
    let refused = build(&["--build-arg", "constraint:node==node9"]).refused();
    assert!(refused.contains("Unable to find a node that satisfies"), "{refused}");
    assert!(refused.contains("[node==node9]"), "{refused}");
}

/// Writes the build context to the lab's directory `context`.
fn write_context(lab: &Lab) -> PathBuf {
    let directory = lab.directory().join("context");
    std::fs::create_dir_all(&directory).expect("make a directory");
    std::fs::write(directory.join("Dockerfile"), DOCKERFILE).expect("write");
    directory
}

#[test]
fn images_go_to_all_engines_and_are_made_on_one() {
    if !(can_run() && require_command("dockerd") && require_command("docker-registry")) {
        return;
    }
    let lab = Lab::new();
    let (engines, list) = empty_engines(&lab, 2, &["--insecure-registry", "10.77.0.0/16"]);
    let manager = Manager::start(lab.host("manager"), &[], &list);
    manager.await_status(&["Healthy"; 2]);

    // A loaded image is on all engines, and containers can use it at once.
    let said = manager.docker(&["load", "--input", "/nowhere"]);
    assert!(!said.success());
    let path = lab.directory().join("image.tar");
    std::fs::write(&path, busybox_image_tar(IMAGE)).expect("write the image");
    let said = manager.docker(&["load", "--input", &path.display().to_string()]).ok();
    for node in ["node1", "node2"] {
        assert!(said.contains(&format!("{node}: Loaded image: {IMAGE}")), "{said}");
    }
    assert_eq!(nodes_with(&engines, IMAGE), ["node1", "node2"]);
    manager.run_sleeper(&["--name", "loaded"]).ok();
    let rubbish = manager.docker_given(&["load"], "no archive").refused();
    assert!(rubbish.contains("unexpected EOF"), "{rubbish}");

    builds(&lab, &manager, &engines);
    archives(&lab, &manager, &engines);
    pushes_and_pulls(&manager, &engines);
}

fn builds(lab: &Lab, manager: &Manager, engines: &[impl Engine]) {
    let directory = write_context(lab);
    let on = |node: &str| format!("constraint:node=={node}");
    let flags =
        ["--build-arg", &on("node2"), "--build-arg", "WORD=good day", "--tag", "team/built:v1"];
    let said = build(manager, &directory, &flags).ok();
    for line in ["node2: Step 1/4 : FROM alpine:latest", "node2: Successfully tagged team/built:v1"]
    {
        assert!(said.lines().any(|own| own == line), "{said}");
    }
    assert_eq!(nodes_with(engines, "team/built"), ["node2"]);
    assert_eq!(manager.docker(&["run", "--rm", "team/built:v1"]).ok(), "good day");
    let quiet = build(manager, &directory, &["--quiet", "--build-arg", &on("node1")]).ok();
    assert!(quiet.starts_with("sha256:") && quiet.lines().count() == 1, "{quiet}");

    let refused = build(manager, &directory, &["--build-arg", &on("node9")]).refused();
    assert!(refused.contains("Unable to find a node that satisfies"), "{refused}");
    assert!(refused.contains("[node==node9]"), "{refused}");
    std::fs::write(directory.join("Dockerfile"), "FROM alpine:latest\nRUN exit 7\n")
        .expect("write");
    let failed = build(manager, &directory, &["--tag", "failed"]);
    assert_eq!(failed.status, 7, "{failed}");
    assert!(failed.stderr.contains("returned a non-zero code: 7"), "{failed}");

    // Cancelling a build cancels it on the engine, too, even during a step without output.
    std::fs::write(directory.join("Dockerfile"), "FROM alpine:latest\nRUN sleep 99\n")
        .expect("write");
    let await_step = |runs: bool| {
        let commands = ["ps", "--no-trunc", "--format", "{{.Command}}"];
        await_output(&engines[0], &commands, |said| said.contains("sleep 99") == runs);
    };
    let mut docker = manager.docker_command(&["build", "--build-arg", &on("node1")]);
    docker.env("DOCKER_BUILDKIT", "0").arg(&directory).stdout(Stdio::null()).stderr(Stdio::null());
    let mut docker = docker.spawn().expect("start docker");
    await_step(true);
    docker.kill().expect("kill docker");
    docker.wait().expect("wait for docker");
    await_step(false);
}

fn archives(lab: &Lab, manager: &Manager, engines: &[impl Engine]) {
    let saved = lab.directory().join("saved.tar").display().to_string();
    manager.docker(&["save", "--output", &saved, IMAGE, "team/built:v1"]).ok();
    manager.docker(&["rmi", "team/built:v1"]).ok();
    assert!(nodes_with(engines, "team/built").is_empty());
    manager.docker(&["load", "--quiet", "--input", &saved]).ok();
    assert_eq!(nodes_with(engines, "team/built"), ["node1", "node2"]);

    manager.docker(&["create", "--name", "from", "--env", "constraint:node==node1", IMAGE]).ok();
    let id = manager.docker(&["commit", "--message", "more", "from", "snap:1"]).ok();
    assert!(id.starts_with("sha256:"), "{id}");
    assert_eq!(nodes_with(engines, "snap:1"), ["node1"]);
    assert_eq!(manager.docker(&["run", "--rm", "snap:1", "hostname"]).ok().len(), 12);
    let absent = manager.docker(&["commit", "nobody"]).refused();
    assert!(absent.contains("No such container: nobody"), "{absent}");

    let exported = lab.directory().join("exported.tar").display().to_string();
    manager.docker(&["export", "--output", &exported, "from"]).ok();
    manager.docker(&["import", "--change", "CMD echo imported", &exported, "flat:1"]).ok();
    assert_eq!(nodes_with(engines, "flat:1"), ["node1", "node2"]);
    assert_eq!(manager.docker(&["run", "--rm", "flat:1"]).ok(), "imported");

    // No engine has both images.
    engines[0].docker(&["tag", IMAGE, "only:1"]).ok();
    engines[1].docker(&["tag", IMAGE, "other:1"]).ok();
    let spread = manager.docker(&["save", "--output", &saved, "only:1", "other:1"]).refused();
    let expect = "Unable to find a healthy engine containing all images: [only:1 other:1]";
    assert!(spread.contains(expect), "{spread}");
}

fn pushes_and_pulls(manager: &Manager, engines: &[impl Engine]) {
    let host = manager.host();
    let _registry = Registry::start(host, 5000, None);
    let name = format!("{}:5000/team/built:v1", host.address());
    manager.docker(&["tag", "team/built:v1", &name]).ok();
    let said = manager.docker(&["push", &name]).ok();
    assert!(said.contains("v1: digest: sha256:"), "{said}");
    manager.docker(&["rmi", &name]).ok();
    assert!(nodes_with(engines, &name).is_empty());
    let said = manager.docker(&["pull", &name]).ok();
    assert!(said.contains(&format!("node2: Pulling {name}... : ")), "{said}");
    assert_eq!(nodes_with(engines, &name), ["node1", "node2"]);

    let absent = format!("{}:5000/team/nothing:v1", host.address());
    let refused = manager.docker(&["pull", &absent]).refused();
    assert!(refused.contains("manifest unknown") || refused.contains("not found"), "{refused}");
    let refused = manager.docker(&["push", &absent]).refused();
    assert!(refused.contains(&format!("No such image: {absent}")), "{refused}");
    let refused = manager.docker(&["run", &absent]).refused();
    assert!(refused.contains("manifest unknown") || refused.contains("not found"), "{refused}");
}
