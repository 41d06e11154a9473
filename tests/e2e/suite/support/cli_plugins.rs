//! Finds the plugins buildx and Compose, of which Debian 12 has no packages. Tests that need one are skipped without it.

use std::env;
use std::path::PathBuf;
use std::process::Command;

use swarm_testkit::optional_tool;

/// Where packages install plugins.
const PLUGIN_DIRECTORIES: [&str; 4] = [
    "/usr/local/lib/docker/cli-plugins",
    "/usr/local/libexec/docker/cli-plugins",
    "/usr/lib/docker/cli-plugins",
    "/usr/libexec/docker/cli-plugins",
];

/// The buildx plugin. If it is missing, the test is listed as skipped.
pub(crate) fn buildx() -> Option<PathBuf> {
    let found = find("docker-buildx", "BUILDX");
    let reason = "needs the buildx plugin: install it, or set BUILDX to its path";
    let is_found = optional_tool(found.is_some(), reason);
    found.filter(|_| is_found)
}

/// Compose v2 or later. If it is missing, the test is listed as skipped.
pub(crate) fn compose() -> Option<PathBuf> {
    let found = find("docker-compose", "COMPOSE");
    let reason = "needs Compose v2: install it, or set COMPOSE to its path";
    let is_found = optional_tool(found.is_some(), reason);
    found.filter(|_| is_found)
}

/// Compose, if the `docker` command is also recent enough for `swarm deploy`.
pub(crate) fn compose_for_stacks() -> Option<PathBuf> {
    let is_recent = super::cli_version::major() >= 23;
    compose()
        .filter(|_| optional_tool(is_recent, "needs version 23 or later of the docker command"))
}

/// The plugin that `variable` names, or else an installed one.
fn find(name: &str, variable: &str) -> Option<PathBuf> {
    let mut directories: Vec<PathBuf> = Vec::new();
    directories.extend(env::home_dir().map(|home| home.join(".docker/cli-plugins")));
    directories.extend(PLUGIN_DIRECTORIES.map(PathBuf::from));
    directories.extend(env::split_paths(&env::var_os("PATH").unwrap_or_default()));
    let installed = directories.into_iter().map(|directory| directory.join(name));
    let named = env::var_os(variable).map(PathBuf::from);
    // docker-compose 1.29 has the same name, but is no plugin.
    named.into_iter().chain(installed).find(|path| {
        let answer = Command::new(path).arg("docker-cli-plugin-metadata").output();
        answer.is_ok_and(|answer| answer.status.success())
    })
}
