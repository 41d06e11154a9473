//! Which build a deployment runs, and which names the builds have.

use swarm_e2e::PATIENCE;
use swarm_testkit::{Cluster, Daemon, Engine, wait_until};

use super::{Project, can_deploy};

/// The keys of a service that is built, and runs on the first node.
const BUILT: &str = "stop_signal: KILL, command: sleep 1000, deploy: {placement: {constraints: [node.hostname==node1]}}";

impl Project<'_> {
    /// The tags in the repository of the service `app`, with `TEMPORARY` for those of deployments.
    fn app_tags(&self) -> String {
        self.run("docker images --format {{.Tag}} shop_app | sed 's/^deploy-.*/TEMPORARY/' | sort")
            .ok()
    }

    fn app_id(&self) -> String {
        self.run("docker image inspect --format {{.Id}} shop_app").ok()
    }
}

/// A project whose files differ from cache to cache, with a stage and with a base image of its own.
fn with_random_files(daemon: &Daemon) -> Project<'_> {
    const RANDOM: &str = "RUN cat /proc/sys/kernel/random/uuid >/random";
    let project = Project::on(daemon);
    project.describe(&format!(
        "
services:
  base: {{build: {{dockerfile: Base}}, image: localhost:1/common, scale: 0}}
  app: {{build: ., depends_on: [base], {BUILT}}}"
    ));
    project.write("version", "one");
    project.write("Base", &format!("FROM IMAGE\nCOPY version /\n{RANDOM}"));
    let last_stage = "FROM localhost:1/common\nCOPY --from=tools /random /tool";
    project.write("Dockerfile", &format!("FROM IMAGE AS tools\n{RANDOM}\n{last_stage}"));
    project
}

/// Returns the tasks. Without Bake, Compose builds in the order of `depends_on`.
fn deploy_in_order(project: &Project) -> String {
    let said = project.run("COMPOSE_BAKE=false swarm deploy").ok();
    assert!(!said.contains("other base images"), "{said}");
    project.tasks()
}

#[test]
fn the_same_sources_replace_nothing_through_another_manager() {
    if !can_deploy() {
        return;
    }
    let cluster = Cluster::swarm_of(2, 0);
    let [first, second] = [0, 1].map(|index| with_random_files(&cluster[index]));
    let tasks = deploy_in_order(&first);
    assert_eq!(deploy_in_order(&second), tasks);
    assert_eq!([first.app_tags(), second.app_tags()], ["latest", ""]);
}

#[test]
#[ignore = "long: three rollouts"]
fn a_changed_base_and_a_build_without_the_cache_are_rolled_out() {
    if !can_deploy() {
        return;
    }
    let cluster = Cluster::swarm_of(2, 0);
    let [first, second] = [0, 1].map(|index| with_random_files(&cluster[index]));
    deploy_in_order(&first);
    second.write("version", "two");
    deploy_in_order(&second);
    assert_eq!(first.exec("app", "cat /version"), "two");

    // Whoever builds without the cache wants what the commands yield now.
    let tool = first.exec("app", "cat /tool");
    second.run("docker compose build --no-cache app").ok();
    let tasks = deploy_in_order(&second);
    assert_ne!(first.exec("app", "cat /tool"), tool);
    first.write("version", "two");
    assert_eq!(deploy_in_order(&first), tasks, "an older cache does not undo that");
}

#[test]
fn a_build_gets_its_name_only_from_a_release_that_has_succeeded() {
    if !can_deploy() {
        return;
    }
    let cluster = Cluster::swarm(1);
    let project = Project::on(&cluster[0]);
    project.describe(
        "
services:
  app: {build: ., image: shop_app, stop_signal: KILL, command: sleep 1000, depends_on: {check: {condition: service_completed_successfully}}}
  check: {image: shop_app, command: sh /check}",
    );
    project.write("Dockerfile", "FROM IMAGE\nCOPY check /");
    project.write("check", "true");
    project.run("swarm deploy").ok();
    let first = project.app_id();

    project.write("check", "exit 3");
    project.assert_fails("swarm deploy", &["exit (3)"]);
    assert_eq!((project.app_id(), project.app_tags()), (first.clone(), "latest".to_owned()));
    assert_eq!(project.run("docker images --quiet --filter dangling=true | wc -l").ok(), "1");

    project.write("check", "until [ -e /go ]; do sleep 0.1; done; exit 4");
    let client = project.run("swarm deploy >/dev/null 2>&1 & echo $!").ok();
    let job = wait_until(PATIENCE, "the job to run", || {
        Some(project.run("docker ps --quiet --filter name=shop_check").ok())
            .filter(|id| !id.is_empty())
    });
    project.run(&format!("kill -KILL {client}")).ok();
    // The job ends at once, and may take this command with it.
    cluster[0].docker(&["exec", &job, "touch", "/go"]);
    assert_eq!(
        (project.app_id(), project.app_tags()),
        (first.clone(), "TEMPORARY\nlatest".to_owned())
    );

    project.write("check", "true again");
    project.run("swarm deploy").ok();
    assert_ne!(project.app_id(), first);
    assert_eq!(project.app_tags(), "latest");
    assert_eq!(project.run("docker images --quiet --filter dangling=true | wc -l").ok(), "3");
}

#[test]
fn a_build_goes_to_the_chosen_daemon_and_needs_no_credential_store() {
    if !can_deploy() {
        return;
    }
    let cluster = Cluster::swarm(1);
    let project = Project::on(&cluster[0]);
    project.describe(&format!("services: {{app: {{build: ., {BUILT}}}}}"));
    project.write("Dockerfile", "FROM IMAGE\nENV VERSION=one");
    project.write(".docker/config.json", r#"{"credsStore": "missing"}"#);
    project.run("DOCKER_HOST=unix://$PWD/none.sock swarm deploy --host $DOCKER_HOST").ok();
    assert_eq!(project.exec("app", "echo $VERSION"), "one");

    // Such a builder keeps its images to itself.
    project.write(
        "docker",
        "#!/bin/sh\ncase \"$*\" in *' build '*) exit ;; esac\nPATH=${PATH#*:} exec docker \"$@\"",
    );
    project.assert_fails(
        "chmod +x docker; PATH=$PWD:$PATH swarm deploy",
        &["the manager has not got the image"],
    );
}

#[test]
fn a_deployer_sends_only_what_the_manager_lacks() {
    if !can_deploy() {
        return;
    }
    let cluster = Cluster::start(2);
    let [admin, pipeline] = [0, 1].map(|index| Project::on(&cluster[index]));
    let address = cluster[0].host().address();
    admin.run(&format!("docker swarm init --advertise-addr {address}; swarm user add ci --role deployer --stack shop")).ok();
    let context = admin.directory.join("ci.dockercontext");
    pipeline.run(&format!("docker context import ci {}", context.display())).ok();
    pipeline.describe(&format!("services: {{app: {{build: ., {BUILT}}}}}"));
    pipeline.write("Dockerfile", "FROM IMAGE\nENV VERSION=one");

    for is_sent in [true, false] {
        let said = pipeline.run("swarm deploy --context ci").ok();
        assert_eq!(said.contains("Sending shop_app"), is_sent, "{said}");
        assert_eq!([admin.app_tags(), pipeline.app_tags()], ["latest", "latest"]);
    }
}

#[test]
fn managers_that_disagree_on_an_unpublished_base_image_get_a_warning() {
    if !can_deploy() {
        return;
    }
    let cluster = Cluster::swarm_of(2, 0);
    let [first, second] = [0, 1].map(|index| Project::on(&cluster[index]));
    // A manager's own change of the base is no reason for doubt.
    for (project, version, warns) in [(&first, 1, false), (&first, 2, false), (&second, 1, true)] {
        project.describe("services: {app: {build: ., scale: 0}}");
        project.write("Base", &format!("FROM IMAGE\nENV VERSION={version}"));
        project.write("Dockerfile", "FROM localhost:1/unpublished\nLABEL app=shop");
        let output =
            project.run("docker build --quiet --tag localhost:1/unpublished - <Base; swarm deploy");
        assert!(output.success() && output.stderr.contains("may be older") == warns, "{output}");
    }
}
