//! The clients of `docker build`. The checks are shell scripts in `data/build_clients`.

use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use swarm_e2e::{can_run, load_image};
use swarm_testkit::{
    BUILDKIT_CLIENT, Daemon, Engine, Lab, Output, require, require_buildkit_client,
    require_command, start_registry,
};

use crate::images::registry::HTPASSWD;
use crate::support::cli_plugins;

const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/data/build_clients");
const REGISTRY_PORT: u16 = 5000;

#[test]
fn the_buildkit_client_of_the_command_line_builds() {
    let Some((_lab, daemon)) = daemon() else { return };
    run_client_script(&daemon, "buildkit.sh");
    Output::of(script(&daemon, "stop.sh").env("DAEMON", daemon.pid().to_string())).ok();
}

#[test]
fn classic_clients_build() {
    let has_compose = Path::new("/usr/bin/docker-compose").exists();
    if require(has_compose, "needs docker-compose")
        && let Some((_lab, daemon)) = daemon()
    {
        run_client_script(&daemon, "classic.sh");
    }
}

#[test]
fn the_buildx_plugin_builds() {
    let Some(buildx) = cli_plugins::buildx() else { return };
    let Some((_lab, daemon)) = daemon() else { return };
    install(&daemon, "buildx.sh", "docker-buildx", &buildx);
    run_client_script(&daemon, "buildx.sh");
}

#[test]
fn an_image_serves_as_a_cache() {
    let Some((_lab, daemon)) = daemon() else { return };
    run_client_script(&daemon, "inline_cache.sh");
}

#[test]
#[ignore = "long: inline caches cover most of it"]
fn the_buildx_plugin_keeps_a_cache_in_a_registry() {
    let Some(buildx) = cli_plugins::buildx() else { return };
    let Some((_lab, daemon)) = daemon() else { return };
    install(&daemon, "registry_cache.sh", "docker-buildx", &buildx);
    run_client_script(&daemon, "registry_cache.sh");
}

#[test]
#[ignore = "long: docker-compose 1.29 covers Compose"]
fn compose_v2_builds() {
    let Some(compose) = cli_plugins::compose() else { return };
    let Some(buildx) = cli_plugins::buildx() else { return };
    let Some((_lab, daemon)) = daemon() else { return };
    install(&daemon, "compose.sh", "docker-buildx", &buildx);
    install(&daemon, "compose.sh", "docker-compose", &compose);
    run_client_script(&daemon, "compose.sh");
}

#[test]
fn clients_build_through_standalone_swarm() {
    if !has_tools() {
        return;
    }
    let lab = Lab::new();
    let (_daemons, manager) = crate::standalone::own_engines::pool(&lab);
    load_image(&manager);
    run_client_script(&manager, "standalone.sh");
}

fn has_tools() -> bool {
    require_buildkit_client()
        && can_run()
        && ["docker-registry", "ssh-add", "pgrep"].into_iter().all(require_command)
}

fn daemon() -> Option<(Lab, Daemon)> {
    let lab = has_tools().then(Lab::new)?;
    let daemon = Daemon::start(lab.host("node"), &[]);
    start_registry(daemon.host(), REGISTRY_PORT, Some(HTPASSWD));
    load_image(&daemon);
    Some((lab, daemon))
}

/// Installs a plugin in the home of a script.
fn install(engine: &impl Engine, script: &str, name: &str, plugin: &Path) {
    let plugins = engine.host().directory().join(script).join(".docker/cli-plugins");
    std::fs::create_dir_all(&plugins).expect("make a directory");
    symlink(plugin, plugins.join(name)).expect("link");
}

fn run_client_script(engine: &impl Engine, name: &str) {
    Output::of(&mut script(engine, name)).ok();
}

/// Runs on the engine's host, in a home of its own, with the command line 20.10.
fn script(engine: &impl Engine, name: &str) -> Command {
    let home = engine.host().directory().join(name);
    std::fs::create_dir_all(&home).expect("make a directory");
    let clients = Path::new(BUILDKIT_CLIENT).parent().expect("a directory").display();
    let mut command = engine.host().command("timeout");
    command.args(["300", "bash", "-c", &format!("cd; . {SCRIPTS}/lib.sh; . {SCRIPTS}/{name}")]);
    command
        .env_clear()
        .env("PATH", format!("{clients}:{}", std::env::var("PATH").unwrap_or_default()))
        .env("HOME", home)
        .env("DOCKER_HOST", format!("unix://{}", engine.socket().display()))
        .env("REGISTRY", format!("127.0.0.1:{REGISTRY_PORT}"));
    command
}
