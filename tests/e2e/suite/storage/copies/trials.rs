//! `swarm volume try`.

use swarm_e2e::{PATIENCE, can_run, swarm};
use swarm_testkit::{Daemon, Engine, Output, require_command, swarm_binary, wait_until, words};

use super::{create, read};
use crate::operations::endpoints::Desk;
use crate::support::cli_plugins::compose_for_stacks;
use crate::support::terminal::Terminal;

/// Starts a trial in the background, and waits until its command runs.
const BEGIN: &str =
    "set -m; swarm volume try db current sh -c 'echo begun; sleep 1000' >output 2>&1 &
    until grep -qs begun output; do kill -0 $!; sleep 0.1; done";

/// The services, containers and volumes.
fn inventory(node: &Daemon) -> [String; 3] {
    ["service ls --quiet", "ps --all --quiet", "volume ls --quiet"]
        .map(|it| node.docker_line(it).ok())
}

/// A node removes a trial's container a moment after the command has ended.
#[track_caller]
fn await_inventory(node: &Daemon, expected: &[String; 3]) {
    wait_until(PATIENCE, "the end of the trial", || (inventory(node) == *expected).then_some(()));
}

#[test]
fn a_trial_passes_streams_on_and_cannot_reach_production() {
    if !can_run() {
        return;
    }
    let cluster = swarm(1);
    let node = &cluster[0];
    let terminal = Terminal::on(node);
    terminal.run("mkdir bound driven").ok();
    let here = terminal.directory.display();
    let flags = format!(
        "--publish 8080:80 --mount type=bind,source={here}/bound,target=/bound \
         --mount source=driven,target=/driven,volume-opt=type=none,volume-opt=o=bind,volume-opt=device={here}/driven"
    );
    create(&terminal, node, &flags);
    terminal.run("docker service update -q --no-resolve-image --health-cmd '! ls /data/sick 2>/dev/null' db").ok();
    let before = inventory(node);

    let script = "cat /data/file; ls /sys/class/net | grep eth; echo trial | tee /data/file /driven/file /bound/file; exit 7";
    let tried = terminal.run(&format!("swarm volume try db current sh -c '{script}'"));
    assert_eq!((tried.status, &*tried.stdout), (7, "one\ntrial"), "{tried}");
    assert!(
        tried.stderr.contains("/driven is empty") && tried.stderr.contains("Read-only"),
        "{tried}"
    );
    assert_eq!(terminal.run("find bound driven -type f").ok(), "");
    assert_eq!(read(&terminal), "/data/file:one /files/file:one");

    terminal.run("head -c 3000000 /dev/urandom >noise").ok();
    for flag in ["", "--no-start"] {
        terminal.run(&format!("swarm volume try {flag} db current cat <noise | cmp - noise")).ok();
    }
    let started = terminal.run("swarm volume try db current").ok();
    assert_eq!(started, "db has started on this copy, and is healthy.");

    terminal.run("docker exec db.1 touch /data/sick").ok();
    let error = terminal.run("swarm volume try --timeout 4s db current").refused();
    assert!(error.contains("--timeout; its health check says \"/data/sick\""), "{error}");
    terminal.run("docker exec db.1 mv /data/sick /data/broken").ok();
    let error = terminal.run("swarm volume try db current true").refused();
    assert!(error.contains("the data is damaged") && error.contains("--no-start"), "{error}");
    await_inventory(node, &before);
}

#[test]
fn an_interrupted_trial_leaves_nothing_behind() {
    if !can_run() {
        return;
    }
    let cluster = swarm(1);
    let terminal = Terminal::on(&cluster[0]);
    create(&terminal, &cluster[0], "");
    let before = inventory(&cluster[0]);
    assert_eq!(terminal.run(&format!("{BEGIN}; kill -INT $!; wait $!")).status, 130);
    await_inventory(&cluster[0], &before);
}

#[test]
#[ignore = "long: the swarm waits for the client to come back"]
fn the_swarm_removes_the_trial_of_a_killed_client() {
    if !can_run() {
        return;
    }
    let cluster = swarm(1);
    let terminal = Terminal::on(&cluster[0]);
    create(&terminal, &cluster[0], "");
    let before = inventory(&cluster[0]);
    terminal.run(&format!("{BEGIN}; kill -KILL $!")).ok();
    assert_ne!(inventory(&cluster[0]), before);
    wait_until(6 * PATIENCE, "the end of the trial", || {
        (inventory(&cluster[0]) == before).then_some(())
    });
}

#[test]
fn a_trial_works_over_ssh_with_one_login() {
    if !(can_run() && Desk::is_possible()) {
        return;
    }
    let cluster = swarm(2);
    let manager = &cluster[0];
    create(&Terminal::on(manager), manager, "--constraint node.role==worker --health-cmd true");
    let desk = Desk::new(cluster.lab().host("desk"), manager, "");
    let line = words("volume try -H ssh://server db current cat /data/file");
    assert_eq!(Output::of(desk.command(swarm_binary()).args(line)).ok(), "one");
    assert_eq!(desk.logins(), 1);
}

#[test]
#[ignore = "long: a variant with a deployed project"]
fn a_trial_has_the_folders_and_secrets_of_a_project_and_a_terminal() {
    const PROJECT: &str = "
services:
  web:
    image: alpine
    command: sleep 1000
    stop_signal: KILL
    volumes: ['./conf:/conf:ro', './uploads:/uploads', '/cache']
    secrets: [token]
secrets: {token: {file: token}}";
    let Some(compose) = compose_for_stacks().filter(|_| can_run() && require_command("script"))
    else {
        return;
    };
    let cluster = swarm(1);
    let terminal = Terminal::on(&cluster[0]);
    terminal.install("docker-compose", &compose);
    std::fs::write(terminal.directory.join("compose.yaml"), PROJECT).expect("write a file");
    let prepare =
        "mkdir conf uploads; echo setting >conf/file; echo seed >uploads/seed; echo secret >token
        swarm deploy; swarm exec web sh -c 'echo upload >/uploads/file; echo cached >/cache/file'";
    terminal.run(prepare).ok();
    let files = "/conf/file /uploads/seed /uploads/file /cache/file /run/secrets/token";
    let tried = terminal.run(&format!("swarm volume try web current cat {files}")).ok();
    assert_eq!(tried, "setting\nseed\nupload\ncached\nsecret");

    let typing = "until grep -qs '/ #' typescript; do sleep 0.1; done; echo 'tty; exit 5'";
    let session = terminal.answer("swarm volume try --no-start web current sh", typing);
    assert!(session.status == 5 && session.stdout.contains("/dev/pts/"), "{session}");

    // The name in the Compose file means nothing outside its directory.
    let error = terminal.run("cd /; swarm volume ls web").refused();
    assert!(error.ends_with("name one of these: shop_web"), "{error}");
    terminal.run("swarm volume use web empty --volume /uploads --yes").ok();
    assert_eq!(
        terminal.run("swarm exec web ls /cache /uploads | xargs").ok(),
        "/cache: file /uploads: seed"
    );
}
