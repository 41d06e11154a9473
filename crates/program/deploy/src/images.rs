//! Builds the project's images, and brings them to the swarm.
//!
//! A build has one of the deployment's own `tags` until its release has ended. If the services run a build of the same
//! `origin`, they keep that one, so an unchanged project replaces nothing, whichever manager builds it.

mod origin;
mod tags;

use std::process::Stdio;

use anyhow::{Context as _, ensure};
use serde::Deserialize;
use serde::de::IgnoredAny;
use swarm_client::objects::Service;
use swarm_client::{Endpoint, EndpointFlags};
use swarm_docker_values::reference::split_tag;
use swarm_task_rules::labels::features::group::BUILD;

use crate::compose::Compose;
use crate::daemon::Daemon;
use crate::docker::Docker;
use crate::flags::Flags;
use crate::project::Named;
use crate::stack::Stack;
use crate::target_swarm::TargetSwarm;
use crate::{say, warn};
use origin::{Inputs, Origin};
use tags::{Fate, TemporaryTag};

/// The builds of one deployment.
pub(crate) struct Builds {
    tag: TemporaryTag,
    /// The names that the builds are to get, such as `shop_web:latest`, by the keys of their services.
    names: Named<String>,
    /// The build that is to run under each of those names.
    chosen: Named<Build>,
    /// The daemon that builds for a deployer.
    builder: Option<Daemon>,
}

struct Build {
    id: String,
    inputs: Option<Inputs>,
    /// Whether this is the build that the services have already, in place of the new one.
    is_kept: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Image {
    id: String,
}

/// The build in a service's specification.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ServiceBuild {
    id: String,
    is_available: bool,
}

/// Builds `stack.builds`. No name that a service uses moves before [`Builds::finish`].
pub(crate) fn build(
    daemon: &mut Daemon,
    flags: &Flags,
    compose: &Compose,
    stack: &Stack,
    target_swarm: &TargetSwarm,
    manager: &Endpoint,
) -> anyhow::Result<Builds> {
    let mut builds = Builds {
        tag: TemporaryTag::new(),
        names: stack.builds.clone(),
        chosen: Named::new(),
        builder: None,
    };
    if stack.builds.is_empty() {
        return Ok(builds);
    }
    let manager = Docker::new(manager);
    let outcome = if target_swarm.is_deployer() {
        builds.make_outside(daemon, flags, compose, &manager)
    } else {
        builds.make_on_manager(daemon, flags, compose, &manager, stack, target_swarm)
    };
    match outcome {
        Ok(()) => Ok(builds),
        Err(error) => {
            builds.finish(daemon, false);
            Err(error)
        }
    }
}

impl Builds {
    /// What a service runs for a value of `stack.builds`, as `NAME:TAG@ID`. Either the tag stands for the ID on the manager
    /// that answers, or the service has that build already.
    pub(crate) fn of(&self, name: &str) -> Option<String> {
        let build = self.chosen.get(name)?;
        let tagged = if build.is_kept { name.to_owned() } else { self.tag.on(name) };
        Some(format!("{tagged}@{}", build.id))
    }

    /// The label for the services that run this build.
    pub(crate) fn label(&self, name: &str) -> Option<(&'static str, String)> {
        let build = self.chosen.get(name)?;
        let origin = Origin { id: build.id.clone(), inputs: build.inputs.clone()? };
        Some((BUILD, serde_json::to_string(&origin).ok()?))
    }

    /// Gives the builds their names if the release has succeeded, and removes the temporary tags. The images stay.
    pub(crate) fn finish(mut self, daemon: &mut Daemon, has_succeeded: bool) {
        for daemon in std::iter::once(daemon).chain(&mut self.builder) {
            let retired = self.names.values().try_for_each(|name| {
                let fate = match self.chosen.get(name) {
                    Some(build) if build.is_kept => Fate::Unused,
                    Some(_) if has_succeeded => Fate::Deployed,
                    _ => Fate::Attempted,
                };
                self.tag.retire(daemon, name, fate)
            });
            if let Err(error) = retired {
                warn(&format!("the builds keep their temporary tags for now: {error:#}"));
            }
        }
    }

    fn make_on_manager(
        &mut self,
        daemon: &mut Daemon,
        flags: &Flags,
        compose: &Compose,
        manager: &Docker,
        stack: &Stack,
        target_swarm: &TargetSwarm,
    ) -> anyhow::Result<()> {
        let tagged = self.tagged_names();
        compose.build(manager, &tagged, flags.pull)?;
        self.choose(daemon, stack, target_swarm)?;
        if flags.pull || !self.may_have_older_bases(daemon, stack, target_swarm)? {
            return Ok(());
        }
        say(
            "Another manager may have built with other base images, so this build looks for the newest",
        );
        if compose.build(manager, &tagged, true).is_err() {
            warn("building again with the base images that this manager has, which may be older");
            compose.build(manager, &tagged, false)?;
        }
        self.choose(daemon, stack, target_swarm)
    }

    /// Decides for each name between the new build and the one that runs.
    fn choose(
        &mut self,
        daemon: &mut Daemon,
        stack: &Stack,
        target_swarm: &TargetSwarm,
    ) -> anyhow::Result<()> {
        for name in self.names.values() {
            let id = built_id(daemon, &self.tag.on(name), "the manager")?;
            let inputs = daemon.find(&format!("/swarm/builds/{id}/inputs"))?;
            let new = Build { id, inputs, is_kept: false };
            let kept = equivalent(daemon, &new, &users(stack, target_swarm, name))?;
            self.chosen.insert(name.clone(), kept.unwrap_or(new));
        }
        Ok(())
    }

    /// Whether another manager has made a running build from base images that this one may lack.
    fn may_have_older_bases(
        &self,
        daemon: &mut Daemon,
        stack: &Stack,
        target_swarm: &TargetSwarm,
    ) -> anyhow::Result<bool> {
        let fresh = Vec::from_iter(self.chosen.values().flat_map(|build| &build.inputs));
        for (name, new) in self.chosen.iter().filter(|(_, build)| !build.is_kept) {
            let Some(service) = users(stack, target_swarm, name).into_iter().flatten().next()
            else {
                continue;
            };
            let running_id = match origin_of(service).zip(new.inputs.as_ref()) {
                Some((old, new)) => new.disagree_on_a_base(&old.inputs, &fresh).then_some(old.id),
                // Older versions have not recorded the bases.
                None => service_build(daemon, service)?.map(|build| build.id),
            };

            if let Some(running_id) = running_id.filter(|id| *id != new.id)
                && find_id(daemon, name)? != Some(running_id)
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Builds with a daemon outside the swarm, and sends the images that the manager lacks. A deployer can't build on
    /// the swarm.
    fn make_outside(
        &mut self,
        daemon: &mut Daemon,
        flags: &Flags,
        compose: &Compose,
        manager: &Docker,
    ) -> anyhow::Result<()> {
        let endpoint = if flags.daemon.is_given() {
            EndpointFlags::default().endpoint()?
        } else {
            Endpoint::local()?
        };
        let mut builder = Daemon::new(&endpoint)?;
        builder.find::<IgnoredAny>("/version").context(
            "a deployer builds with a daemon outside the swarm; name that daemon in DOCKER_HOST, and the swarm with --context",
        )?;
        let tagged = self.tagged_names();
        let builder = self.builder.insert(builder);
        let docker = Docker::new(&endpoint);
        compose.build(&docker, &tagged, flags.pull)?;
        let mut missing = Vec::new();
        for name in tagged.values() {
            let id = built_id(builder, name, "the daemon that builds")?;
            if find_id(daemon, &id)?.is_none() || tags::add(daemon, &id, name).is_err() {
                missing.push(name.as_str());
            }
        }
        if !missing.is_empty() {
            send(&docker, manager, &missing)?;
        }
        for name in self.names.values() {
            // Docker's containerd store has another kind of ID, so the manager's counts.
            let id = built_id(daemon, &self.tag.on(name), "the manager")?;
            self.chosen.insert(name.clone(), Build { id, inputs: None, is_kept: false });
        }
        Ok(())
    }

    /// The names with this deployment's tag, by the keys of their services.
    fn tagged_names(&self) -> Named<String> {
        self.names.iter().map(|(key, name)| (key.clone(), self.tag.on(name))).collect()
    }
}

/// The swarm's service for each of the file's services that run this build; `None` for one that is new.
fn users<'a>(stack: &Stack, target_swarm: &'a TargetSwarm, name: &str) -> Vec<Option<&'a Service>> {
    let users = stack.services.iter().filter(|service| service.definition.image() == name);
    users.map(|service| target_swarm.swarm().service(&service.name)).collect()
}

/// The build that all these services have, if it is another one than `new`, and as good.
fn equivalent(
    daemon: &mut Daemon,
    new: &Build,
    services: &[Option<&Service>],
) -> anyhow::Result<Option<Build>> {
    let origin = services.iter().flatten().find_map(|service| origin_of(service));
    let Some((Origin { id, inputs }, new_inputs)) = origin.zip(new.inputs.as_ref()) else {
        return Ok(None);
    };
    if id == new.id || !new_inputs.add_nothing_to(&inputs) {
        return Ok(None);
    }
    let mut is_available = false;
    for service in services {
        let Some(service) = service else { return Ok(None) };
        // Somebody may have given the service another image since it got the label.
        match service_build(daemon, service)? {
            Some(build) if build.id == id => is_available |= build.is_available,
            _ => return Ok(None),
        }
    }
    Ok(is_available.then_some(Build { id, inputs: Some(inputs), is_kept: true }))
}

fn origin_of(service: &Service) -> Option<Origin> {
    serde_json::from_str(service.spec.labels.get(BUILD)?).ok()
}

fn service_build(daemon: &mut Daemon, service: &Service) -> anyhow::Result<Option<ServiceBuild>> {
    Ok(daemon.find(&format!("/services/{}/build", service.id.0))?)
}

fn find_id(daemon: &mut Daemon, name: &str) -> anyhow::Result<Option<String>> {
    Ok(daemon.find::<Image>(&format!("/images/{name}/json"))?.map(|image| image.id))
}

/// The ID of an image that a build must have left. `place` names the daemon in the error.
fn built_id(daemon: &mut Daemon, name: &str, place: &str) -> anyhow::Result<String> {
    find_id(daemon, name)?.with_context(|| {
        format!(
            "the build has ended, but {place} has not got the image {name}; \"docker buildx ls\" shows whether another builder is selected"
        )
    })
}

fn send(builder: &Docker, manager: &Docker, names: &[&str]) -> anyhow::Result<()> {
    let repositories = names.iter().map(|name| split_tag(name).0);
    say(&format!("Sending {} to the swarm", Vec::from_iter(repositories).join(", ")));
    let mut save = builder.command(&["save"]).args(names).stdout(Stdio::piped()).spawn()?;
    let archive = save.stdout.take().context("docker save has no output")?;
    let loaded =
        manager.command(&["load", "--quiet"]).stdin(archive).stdout(Stdio::null()).status();
    ensure!(save.wait()?.success() && loaded?.success(), "the images could not be sent");
    Ok(())
}
