//! A site's life on three fresh servers with public addresses, from `swarm setup` to `swarm upgrade`.
//!
//! The steps are those of `tests/machines/files/operator`. `./dev rough --all whole_site` adds delay and loss.

#![expect(clippy::print_stdout, reason = "the operator's terminal, for runs with --nocapture")]

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use swarm_testkit::{
    Engine as _, Lab, Output, Restic, Software, require_command, stretched, swarm_binary,
};

use crate::support::cli_plugins::compose_for_stacks;
use crate::support::servers::{Laptop, Server, can_make_servers, other_build, package};

/// How long the operator waits for anything, such as a failover or an alert.
const PATIENCE: Duration = Duration::from_secs(180);
const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

#[test]
#[ignore = "long: about ten minutes"]
fn a_site_outlives_bad_releases_a_dropped_table_a_lost_machine_and_an_upgrade() {
    let has_tools = can_make_servers()
        && Software::require_tools()
        && Restic::require_tools()
        && ["pebble", "busybox", "jq"].into_iter().all(require_command);
    let Some(compose) = has_tools.then(compose_for_stacks).flatten() else { return };
    let lab = Lab::public();
    let laptop = Laptop::new(&lab);
    let servers = ["one", "two", "three"].map(|name| laptop.server(name));
    equip(&lab, &laptop, &servers, &compose);

    operate(&laptop, "start_providers set_up");
    for server in &servers {
        Software::Postgres.load_into(server);
        Restic::load_into(server);
    }
    operate(&laptop, "deploy protect release_badly roll_back drop_table await_standby");
    servers[0].power_off();
    operate(&laptop, "fail_over");
    servers[0].power_on();
    operate(&laptop, "take_back upgrade");
}

/// Fills the laptop's home directory with what the operator expects there.
fn equip(lab: &Lab, laptop: &Laptop, servers: &[Server], compose: &Path) {
    let list =
        |describe: fn(&Server) -> String| Vec::from_iter(servers.iter().map(describe)).join(" ");
    let settings = format!(
        "logins=({}) addresses=({}) own_address={} interval=2 patience={}",
        list(|server| format!("root@{}", server.host().name())),
        list(|server| server.host().address().to_string()),
        laptop.host().address(),
        stretched(PATIENCE).as_secs()
    );
    let script = r#"echo "$1" >settings
        cp "$0/tests/machines/files/operator" "$0/tests/machines/lib/checks.sh" .
        cp -r "$0/examples/visits" .
        install -D "$(command -v rclone)" bin/rclone
        install -D "$2" .docker/cli-plugins/docker-compose
        install -D -t first "$3"
        install -D -t next "$4"
        chown -R --reference=. ."#;
    let mut shell = Command::new("sh");
    shell.current_dir(laptop.home()).args(["-ec", script, REPOSITORY, &settings]).arg(compose);
    shell.args([package(lab, &swarm_binary()), package(lab, &other_build(lab))]);
    Output::of(&mut shell).ok();
}

#[track_caller]
fn operate(laptop: &Laptop, steps: &str) {
    let run = |step: &str| laptop.shell(&format!("./operator {step} 2>&1"));
    for step in steps.split(' ') {
        let began = Instant::now();
        let output = run(step);
        println!("==> {step} ({:.0?})\n{}", began.elapsed(), output.stdout);
        assert!(output.success(), "{step} has failed. The swarm says:\n{}", run("describe").stdout);
    }
}
