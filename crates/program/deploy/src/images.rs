//! Builds the project's images, and brings them to the swarm.

use std::process::Stdio;

use anyhow::{Context as _, ensure};
use serde::Deserialize;
use swarm_client::{Endpoint, EndpointFlags};
use swarm_docker_values::reference::Reference;

use crate::compose::Compose;
use crate::daemon::Daemon;
use crate::docker::Docker;
use crate::flags::Flags;
use crate::site::Site;
use crate::stack::{Lookup, Stack};
use crate::{say, warn};

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Image {
    id: String,
    repo_digests: Option<Vec<String>>,
}

/// Where an image's name is looked up.
#[derive(Clone, Copy, PartialEq)]
enum Scope {
    /// On the manager that answers.
    Manager,
    /// Among the builds of all managers, of which the newest counts.
    Swarm,
}

fn find(daemon: &mut Daemon, name: &str, scope: Scope) -> anyhow::Result<Option<Image>> {
    Ok(daemon.find(&format!("/images/{name}/json?swarmBuild={}", scope == Scope::Swarm))?)
}

pub(crate) fn build(
    daemon: &mut Daemon,
    flags: &Flags,
    compose: &Compose,
    stack: &Stack,
    site: &Site,
    manager: &Endpoint,
) -> anyhow::Result<()> {
    if stack.builds.is_empty() {
        return Ok(());
    }
    let manager = Docker::new(manager);
    if !site.is_deployer() {
        if !flags.pull && was_built_elsewhere(daemon, stack)? {
            // This manager's base images may be older than those of the running build.
            say(
                "Another manager has made the last build, so this build looks for newer base images",
            );
            if compose.build(&manager, &stack.builds, true).is_ok() {
                return Ok(());
            }
            warn("building again with the base images that this manager has, which may be older");
        }
        return compose.build(&manager, &stack.builds, flags.pull);
    }
    let endpoint = if flags.daemon.is_given() {
        EndpointFlags::default().endpoint()
    } else {
        Endpoint::local()
    };
    let builder = Docker::new(&endpoint?);
    builder.run(&["version"]).context(
        "a deployer builds with a daemon outside the swarm; name that daemon in DOCKER_HOST, and the swarm with --context",
    )?;
    compose.build(&builder, &stack.builds, flags.pull)?;
    let mut changed = Vec::new();
    for name in stack.builds.values() {
        let built = builder.run(&["image", "inspect", "--format={{.Id}}", name])?.stdout;
        let mut stands_for_build = |scope| {
            let found = find(daemon, name, scope)?;
            anyhow::Ok(found.is_some_and(|image| image.id.as_bytes() == built.trim_ascii()))
        };
        // After a revert, this manager may have the build, while another has given the name to a later one.
        if !stands_for_build(Scope::Manager)? || !stands_for_build(Scope::Swarm)? {
            changed.push(name.as_str());
        }
    }
    if changed.is_empty() { Ok(()) } else { send(&builder, &manager, &changed) }
}

/// Whether the newest build of one of the stack's images is not this manager's.
fn was_built_elsewhere(daemon: &mut Daemon, stack: &Stack) -> anyhow::Result<bool> {
    for name in stack.builds.values() {
        if let Some(newest) = find(daemon, name, Scope::Swarm)?
            && find(daemon, name, Scope::Manager)?.is_none_or(|own| own.id != newest.id)
        {
            return Ok(true);
        }
    }
    Ok(false)
}

fn send(builder: &Docker, manager: &Docker, names: &[&str]) -> anyhow::Result<()> {
    say(&format!("Sending {} to the swarm", names.join(", ")));
    let mut save = builder.command(&["save"]).args(names).stdout(Stdio::piped()).spawn()?;
    let archive = save.stdout.take().context("docker save has no output")?;
    let loaded = manager.command(&["load", "--quiet"]).stdin(archive).status();
    ensure!(save.wait()?.success() && loaded?.success(), "the images could not be sent");
    Ok(())
}

/// Names each image that was built on a manager, or loaded there, by its ID. As with Compose, the service then runs
/// the newest build, and no registry is asked for an image of the same name.
pub(crate) fn pin_builds(
    daemon: &mut Daemon,
    stack: &mut Stack,
    pulls: bool,
) -> anyhow::Result<()> {
    for service in &mut stack.services {
        if pulls && service.lookup == Lookup::Changed {
            service.lookup = Lookup::Always;
        }
        let image = &mut service.definition["image"];
        let reference = Reference::parse(image.as_str().unwrap_or_default())?;
        if service.lookup == Lookup::Always || reference.digest().is_some() {
            continue;
        }
        let name = reference.or_latest().familiar();
        let is_built = stack.builds.values().any(|it| *it == name);
        // Unless this command has just built the image, another manager may have a newer build.
        let scope = if is_built { Scope::Manager } else { Scope::Swarm };
        match find(daemon, &name, scope).context("no service was changed")? {
            Some(found) if is_built || found.repo_digests.iter().all(Vec::is_empty) => {
                *image = format!("{name}@{}", found.id).into();
                service.lookup = Lookup::Never;
            }
            _ => ensure!(
                !is_built,
                "no service was changed: the manager has not got the image {name} from the builder"
            ),
        }
    }
    Ok(())
}
