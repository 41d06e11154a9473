//! The clients of `docker build`. The checks are shell scripts in `tests/data/build_clients`.
//!
//! The buildx plugin is the one that `BUILDX` names, or an installed one. Debian has no package of it.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use swarm_e2e::{can_run, load_image};
use swarm_testkit::{
    BUILDKIT_CLIENT, Daemon, Engine, Lab, Output, optional, require, require_buildkit_client,
    require_command, start_registry,
};

use crate::registry::HTPASSWD;

const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/build_clients");
const PLUGIN_FOLDERS: [&str; 3] = [
    "/usr/local/lib/docker/cli-plugins",
    "/usr/libexec/docker/cli-plugins",
    "/usr/lib/docker/cli-plugins",
];
const REGISTRY_PORT: u16 = 5000;

#[test]
fn the_buildkit_client_of_the_command_line_builds() {
    let Some((_lab, daemon)) = daemon() else { return };
    run(&daemon, "buildkit.sh");
    Output::of(script(&daemon, "stop.sh").env("DAEMON", daemon.pid().to_string())).ok();
}

#[test]
fn classic_clients_build() {
    let has_compose = Path::new("/usr/bin/docker-compose").exists();
    if require(has_compose, "needs docker-compose")
        && let Some((_lab, daemon)) = daemon()
    {
        run(&daemon, "classic.sh");
    }
}

#[test]
fn the_buildx_plugin_builds() {
    if !optional(
        buildx().is_some(),
        "needs the buildx plugin: install it, or set BUILDX to its path",
    ) {
        return;
    }
    let Some((_lab, daemon)) = daemon() else { return };
    run(&daemon, "buildx.sh");
}

#[test]
fn clients_build_through_standalone_swarm() {
    if !has_tools() {
        return;
    }
    let lab = Lab::new();
    let (_daemons, manager) = crate::standalone_own::pool(&lab);
    load_image(&manager);
    run(&manager, "standalone.sh");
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

fn buildx() -> Option<PathBuf> {
    let installed = PLUGIN_FOLDERS.iter().map(|folder| Path::new(folder).join("docker-buildx"));
    std::env::var_os("BUILDX")
        .map(PathBuf::from)
        .into_iter()
        .chain(installed)
        .find(|it| it.exists())
}

fn run(engine: &impl Engine, name: &str) {
    Output::of(&mut script(engine, name)).ok();
}

/// Runs on the engine's host, in a home of its own, with the command line 20.10 and the plugins.
fn script(engine: &impl Engine, name: &str) -> Command {
    let home = engine.host().folder().join(name);
    let plugins = home.join(".docker/cli-plugins");
    std::fs::create_dir_all(&plugins).expect("make a folder");
    if let Some(buildx) = buildx() {
        symlink(buildx.with_file_name("docker-compose"), plugins.join("docker-compose"))
            .expect("link");
        symlink(buildx, plugins.join("docker-buildx")).expect("link");
    }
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
