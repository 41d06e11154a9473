//! The steps of `swarm deploy`, in their order.
//!
//! The rules:
//! - The translation and the leader may refuse the project, and both are asked before the builds begin.
//! - If another release comes first, the attempt starts again, since the translation depends on what the swarm has.
//! - If the new containers show volumes that the manager could not see in their images, one more release names them.

use std::collections::BTreeSet;

use anyhow::Context as _;
use serde_json::Value;
use swarm_base::terminal;
use swarm_client::Endpoint;
use swarm_proto::releases::{DataPlacement, release};

use crate::compose::Compose;
use crate::daemon::Daemon;
use crate::files::Files;
use crate::images::Builds;
use crate::project::Project;
use crate::releases::Releases;
use crate::stack::Stack;
use crate::target_swarm::TargetSwarm;
use crate::translate::translate;
use crate::{
    Flags, author, carry_out, images, outcome, published, request, say, selection, survey, warn,
};

/// How an attempt has ended, unless it has failed.
enum Attempt {
    /// Another release has come first, and nothing was changed.
    Overtaken,
    Ended,
    /// The stack serves, and its containers have shown volumes that the release lacks.
    FoundVolumes,
}

/// A project that is about to be deployed.
struct Deployment<'a> {
    flags: &'a Flags,
    compose: Compose<'a>,
    project: Project,
    files: Files,
}

/// Deploys the project. It succeeds only if the stack serves.
pub fn run(flags: &Flags) -> anyhow::Result<()> {
    let endpoint = flags.daemon.named_endpoint()?;
    let mut compose = Compose::load(&flags.project)?;
    let mut widened = flags.project.clone();
    widened.profiles.extend(compose.missing_profiles(&flags.services)?);
    if widened.profiles != flags.project.profiles {
        compose = Compose::load(&widened)?;
    }
    let project = compose.project()?;
    let files = Files { is_for_print: flags.print, ..Files::read(&compose, &project)? };
    let mut deployment = Deployment { flags, compose, project, files };
    if flags.print {
        return deployment.print(&endpoint.working_manager().unwrap_or(endpoint));
    }
    let shared = endpoint.working_manager()?.share()?;
    let mut daemon = Daemon::new(shared.endpoint())?;
    deployment.prefer_published_images(&mut daemon).context("nothing was changed")?;
    let mut has_found_volumes = false;

    loop {
        match deployment.attempt(&mut daemon, shared.endpoint())? {
            Attempt::Overtaken => {}
            Attempt::FoundVolumes if !has_found_volumes => {
                has_found_volumes = true;
                say("The images declare volumes, so a second release gives those names");
            }
            Attempt::Ended | Attempt::FoundVolumes => return Ok(()),
        }
    }
}

impl Deployment<'_> {
    fn prefer_published_images(&mut self, daemon: &mut Daemon) -> anyhow::Result<()> {
        if !self.flags.build {
            published::prefer(daemon, &mut self.project)?.iter().for_each(|remark| warn(remark));
        }
        Ok(())
    }

    fn print(&mut self, endpoint: &Endpoint) -> anyhow::Result<()> {
        let mut daemon = Daemon::new(endpoint)?;
        let mut target_swarm = TargetSwarm::read(&mut daemon, &self.project)
            .inspect_err(|error| {
                warn(&format!("the stack is not checked against a swarm: {error:#}"))
            })
            .ok();
        if let Some(target_swarm) = &mut target_swarm {
            self.prefer_published_images(&mut daemon)?;
            self.leave_out_pruned(target_swarm)?;
            survey::run(&mut daemon, &self.project, target_swarm, None, self.flags.pull)?;
        }
        let stack = self.stack(target_swarm.as_ref(), &[])?;
        let mut releases = Releases { daemon: &mut daemon, stack: &stack.name };
        let may_ask = target_swarm
            .as_ref()
            .is_some_and(|target_swarm| !target_swarm.is_viewer() && releases.list().is_ok());
        if target_swarm.is_some() && !may_ask && !stack.data_groups.is_empty() {
            warn(
                "the file doesn't say where the data is, since this user or manager can't ask the leader",
            );
        }
        let placements = if may_ask {
            let answer = releases.place(&stack.data_groups).context("nothing was printed")?;
            answer.warnings.iter().for_each(|warning| warn(warning));
            answer.placements
        } else {
            stack.placeholder_pins()
        };
        explain_pins(&stack, &placements);
        terminal::text(&stack.printed(&placements));
        Ok(())
    }

    fn attempt(&self, daemon: &mut Daemon, endpoint: &Endpoint) -> anyhow::Result<Attempt> {
        let Self { flags, compose, project, .. } = self;
        let turn = Releases { daemon, stack: &project.name }.await_turn(&flags.release);
        // The error of `turn` waits. If this is no manager, or not the user's stack, the next steps say so in better words.
        let mut target_swarm = TargetSwarm::read(daemon, project)?;
        let removals = self.leave_out_pruned(&mut target_swarm)?;
        survey::run(daemon, project, &mut target_swarm, None, flags.pull)
            .context("nothing was changed")?;
        let stack = self.stack(Some(&target_swarm), &[])?;
        let last_number = turn.context("nothing was changed")?;

        // The leader decides again when it gets the release, but a refusal should not wait for a long build.
        let placed = Releases { daemon, stack: &project.name }.place(&stack.data_groups);
        let placements = placed.context("nothing was changed")?.placements;
        explain_pins(&stack, &placements);
        if endpoint.is_local() && !flags.release.dry_run {
            create_directories(&stack, &placements, &target_swarm)?;
        }
        let builds = images::build(daemon, flags, compose, &stack, &target_swarm, endpoint)
            .context("no service was changed")?;
        let services = Vec::from_iter(stack.services.iter().map(|service| service.name.clone()));
        let mut request = match self.request(daemon, &mut target_swarm, stack, &builds) {
            Ok(request) => request,
            Err(error) => {
                builds.finish(daemon, false);
                return Err(error);
            }
        };
        request["Remove"] = removals.into();
        request["GitCommit"] = author::git_commit(&compose.directory).into();

        let mut releases = Releases { daemon, stack: &project.name };
        let begun = releases.begin("", request, &flags.release, last_number);
        let is_overtaken = matches!(begun, Ok(None));
        let ended = match begun {
            Ok(Some(release)) => carry_out(&mut releases, release, &flags.release),
            other => other,
        };
        let is_deployed =
            matches!(&ended, Ok(Some(release)) if release.state() == release::State::Deployed);
        builds.finish(daemon, is_deployed);
        ended?.iter().try_for_each(|release| outcome::report(daemon, release))?;
        Ok(if is_overtaken {
            Attempt::Overtaken
        } else if is_deployed && self.finds_more_volumes(daemon, &target_swarm, &services)? {
            Attempt::FoundVolumes
        } else {
            Attempt::Ended
        })
    }

    /// If the manager could not see an image, only the containers tell which volumes it declares.
    fn finds_more_volumes(
        &self,
        daemon: &mut Daemon,
        before: &TargetSwarm,
        services: &[String],
    ) -> anyhow::Result<bool> {
        let unseen = services.iter().filter(|name| {
            before.findings.get(*name).is_some_and(|findings| findings.image.is_none())
        });
        let unseen = Vec::from_iter(unseen);
        if unseen.is_empty() {
            return Ok(false);
        }
        let mut target_swarm = TargetSwarm::read(daemon, &self.project)?;
        survey::run(daemon, &self.project, &mut target_swarm, None, false)?;
        // A refusal is for the next deployment to show.
        let Ok(stack) = translate(&self.project, &self.files, Some(&target_swarm)) else {
            return Ok(false);
        };
        Ok(stack.services.iter().filter(|service| unseen.contains(&&service.name)).any(|service| {
            let wanted = service.definition.volumes.len();
            target_swarm
                .findings
                .get(&service.name)
                .is_some_and(|findings| findings.mounts.len() < wanted)
        }))
    }

    /// The request for the release. Also creates the missing cluster volumes.
    ///
    /// Only a finished build tells which volumes it declares, so a project with builds is translated again.
    fn request(
        &self,
        daemon: &mut Daemon,
        target_swarm: &mut TargetSwarm,
        mut stack: Stack,
        builds: &Builds,
    ) -> anyhow::Result<Value> {
        if !stack.builds.is_empty() {
            survey::run(daemon, &self.project, target_swarm, Some(builds), self.flags.pull)?;
            stack = self.stack(Some(target_swarm), &stack.warnings)?;
        }
        let mut request = request::without_images(&stack);
        request::add_images(&mut request, &stack, target_swarm, builds, self.flags.pull);
        for (name, volume) in
            stack.new_cluster_volumes.iter().filter(|_| !self.flags.release.dry_run)
        {
            let created = daemon.post::<Value>("/volumes/create", volume);
            created.with_context(|| {
                format!("no service was changed: can't create the cluster volume {name}")
            })?;
        }
        Ok(request)
    }

    /// Translates the project, and narrows it to the chosen services. Prints the warnings that are not among `known`.
    fn stack(&self, target_swarm: Option<&TargetSwarm>, known: &[String]) -> anyhow::Result<Stack> {
        let mut stack = translate(&self.project, &self.files, target_swarm)?;
        stack
            .warnings
            .iter()
            .filter(|warning| !known.contains(warning))
            .for_each(|warning| warn(warning));
        selection::narrow(&mut stack, &self.flags.services, !self.flags.no_deps)?;
        Ok(stack)
    }

    /// Returns the names of the services that `--prune` removes, and lets the translation ignore them.
    fn leave_out_pruned(&self, target_swarm: &mut TargetSwarm) -> anyhow::Result<Vec<String>> {
        if !self.flags.prune {
            return Ok(Vec::new());
        }
        let project = &self.project;
        let own = target_swarm
            .swarm()
            .0
            .services
            .iter()
            .filter(|service| service.stack() == Some(&project.name));
        let mut names: Vec<String> = own.map(|service| service.spec.name.clone()).collect();
        names.retain(|name| !project.has_service_named(name));
        if !names.is_empty() {
            // As with Compose, a service whose profile is not enabled is no orphan.
            let defined = self.compose.all_services()?;
            names.retain(|name| !defined.keys().any(|key| project.service_name(key) == *name));
            target_swarm.forget_services(&names);
        }
        Ok(names)
    }
}

/// Tells the user which services run on one node only, and why.
fn explain_pins(stack: &Stack, placements: &[DataPlacement]) {
    for (service, DataPlacement { node_name, .. }) in stack.pinned(placements) {
        let key = &service.key;
        for tie in BTreeSet::from_iter(&service.ties) {
            warn(&format!("services.{key}: the service runs only on {node_name}, which {tie}"));
        }
    }
}

/// Creates the sources of binds for the services that are pinned to this node, as Compose would.
fn create_directories(
    stack: &Stack,
    placements: &[DataPlacement],
    target_swarm: &TargetSwarm,
) -> anyhow::Result<()> {
    let here = stack
        .pinned(placements)
        .filter(|(_, placement)| placement.node_id == target_swarm.node().0);
    let paths = here.flat_map(|(service, _)| &service.directories);
    for path in paths.filter(|path| matches!(path.try_exists(), Ok(false))) {
        std::fs::create_dir_all(path).with_context(|| {
            format!("no service was changed: a bind mount needs the directory {}", path.display())
        })?;
        warn(&format!("{} did not exist, and is now an empty directory", path.display()));
    }
    Ok(())
}
