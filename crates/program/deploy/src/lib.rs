//! `swarm deploy`, `swarm releases` and `swarm rollback`: from a Compose file to a release, which the leader carries out.
//!
//! ```text
//!  compose ─► project ─► translate ─► stack ─► specification ─► request ─► releases: POST, then watch ─► outcome
//!                        ▲ files, site     └─► images (builds) ─────▲
//! ```
//!
//! `translate`, `selection`, `specification`, `plan` and `connectivity` are pure. Nothing here decides where data is, or
//! when a service starts, serves or is rolled back: `swarm_orchestrator::release` does.

mod author;
mod compose;
mod connectivity;
mod credentials;
mod daemon;
mod docker;
mod files;
mod flags;
pub mod history;
mod images;
mod interrupt;
mod names;
mod outcome;
mod plan;
mod private_file;
mod project;
mod published;
mod releases;
mod request;
mod selection;
mod site;
mod specification;
mod stack;
mod survey;
mod translate;
mod yaml;

use std::collections::BTreeSet;

use anyhow::Context as _;
use serde_json::Value;
use swarm_base::log::shown;
use swarm_base::terminal;
use swarm_client::Endpoint;
use swarm_proto::releases::{DataPlacement, Release, release};

use compose::Compose;
use daemon::Daemon;
use files::Files;
use flags::ReleaseFlags;
pub use flags::{Flags, HistoryFlags, RollbackFlags};
use images::Builds;
use project::Project;
use releases::Releases;
use site::Site;
use stack::Stack;
use translate::translate;

const LINE_CHARS_MAX: usize = 1000;

/// A project that is about to be deployed.
struct Deployment<'a> {
    flags: &'a Flags,
    compose: Compose<'a>,
    project: Project,
    files: Files,
}

/// Deploys the project. It succeeds only if the stack serves.
pub fn run(flags: &Flags) -> anyhow::Result<()> {
    let endpoint = flags.daemon.endpoint()?;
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
        return deployment.print(&endpoint);
    }
    let shared = endpoint.share()?;
    let mut daemon = Daemon::new(shared.endpoint())?;
    deployment.prefer_published_images(&mut daemon).context("nothing was changed")?;
    // The translation depends on what the swarm has, so it is repeated if another release has come first.
    while !deployment.attempt(&mut daemon, shared.endpoint())? {}
    Ok(())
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
        let mut site = Site::read(&mut daemon, &self.project)
            .inspect_err(|error| {
                warn(&format!("the stack is not checked against a swarm: {error:#}"))
            })
            .ok();
        if let Some(site) = &mut site {
            self.prefer_published_images(&mut daemon)?;
            self.leave_out_pruned(site)?;
            survey::run(&mut daemon, &self.project, site, None, self.flags.pull)?;
        }
        let stack = self.stack(site.as_ref(), &[])?;
        let mut releases = Releases { daemon: &mut daemon, stack: &stack.name };
        let may_ask = site.as_ref().is_some_and(|it| !it.is_viewer() && releases.list().is_ok());
        if site.is_some() && !may_ask && !stack.data_groups.is_empty() {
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

    /// Returns false if another release has come first, and this attempt has changed nothing.
    fn attempt(&self, daemon: &mut Daemon, endpoint: &Endpoint) -> anyhow::Result<bool> {
        let Self { flags, compose, project, .. } = self;
        let turn = Releases { daemon, stack: &project.name }.await_turn(&flags.release);
        // If this is no manager, or not the user's stack, these two steps say so in better words.
        let mut site = Site::read(daemon, project)?;
        let removals = self.leave_out_pruned(&mut site)?;
        survey::run(daemon, project, &mut site, None, flags.pull).context("nothing was changed")?;
        let stack = self.stack(Some(&site), &[])?;
        let last_number = turn.context("nothing was changed")?;

        request::without_images(&stack).context("nothing was changed")?;
        // The leader decides again when it gets the release, but a refusal should not wait for a long build.
        let placed = Releases { daemon, stack: &project.name }.place(&stack.data_groups);
        let placements = placed.context("nothing was changed")?.placements;
        explain_pins(&stack, &placements);
        if endpoint.is_local() && !flags.release.dry_run {
            create_directories(&stack, &placements, &site)?;
        }
        let builds = images::build(daemon, flags, compose, &stack, &site, endpoint)
            .context("no service was changed")?;
        let mut request = match self.request(daemon, &mut site, stack, &builds) {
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
        let is_deployed = matches!(&ended, Ok(Some(it)) if it.state() == release::State::Deployed);
        builds.finish(daemon, is_deployed);
        ended?.iter().try_for_each(|release| outcome::report(daemon, release))?;
        Ok(!is_overtaken)
    }

    /// Only a finished build tells which volumes it declares, so the project is translated again.
    fn request(
        &self,
        daemon: &mut Daemon,
        site: &mut Site,
        mut stack: Stack,
        builds: &Builds,
    ) -> anyhow::Result<Value> {
        if !stack.builds.is_empty() {
            survey::run(daemon, &self.project, site, Some(builds), self.flags.pull)?;
            stack = self.stack(Some(site), &stack.warnings)?;
        }
        let mut request = request::without_images(&stack)?;
        request::add_images(&mut request, &stack, site, builds, self.flags.pull);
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

    /// Prints the warnings that are not among `known`.
    fn stack(&self, site: Option<&Site>, known: &[String]) -> anyhow::Result<Stack> {
        let mut stack = translate(&self.project, &self.files, site)?;
        stack.warnings.iter().filter(|it| !known.contains(it)).for_each(|warning| warn(warning));
        selection::narrow(&mut stack, &self.flags.services, !self.flags.no_deps)?;
        Ok(stack)
    }

    /// Returns the names of the services that `--prune` removes, and lets the translation ignore them.
    fn leave_out_pruned(&self, site: &mut Site) -> anyhow::Result<Vec<String>> {
        let project = &self.project;
        let own = site.swarm().0.services.iter().filter(|it| it.stack() == Some(&project.name));
        let mut names: Vec<String> = own.map(|service| service.spec.name.clone()).collect();
        names.retain(|name| {
            self.flags.prune
                && !project.services.keys().any(|key| project.service_name(key) == *name)
        });
        if !names.is_empty() {
            // As with Compose, a service whose profile is not enabled is no orphan.
            let defined = self.compose.all_services()?;
            names.retain(|name| !defined.keys().any(|key| project.service_name(key) == *name));
            site.forget_services(&names);
        }
        Ok(names)
    }
}

/// Says what a release changes, and watches it until its end. `None` after a dry run.
fn carry_out(
    releases: &mut Releases<'_>,
    release: Release,
    flags: &ReleaseFlags,
) -> anyhow::Result<Option<Release>> {
    release.warnings.iter().for_each(|warning| warn(warning));
    let Release { stack, number, rollback_to, .. } = &release;
    let subject = match rollback_to {
        0 => format!("Release {number} of {stack}"),
        _ => format!("Release {number} of {stack}, which returns to release {rollback_to},"),
    };
    let lines = plan::lines(&release);
    let verb = if flags.dry_run { "would change" } else { "changes" };
    say(&format!("{subject} {verb}{}", if lines.is_empty() { " no service." } else { ":" }));
    lines.iter().for_each(|line| say(&format!("    {line}")));
    if flags.dry_run { Ok(None) } else { releases.follow(release).map(Some) }
}

fn explain_pins(stack: &Stack, placements: &[DataPlacement]) {
    for (service, DataPlacement { node_name, .. }) in stack.pinned(placements) {
        let key = &service.key;
        for tie in BTreeSet::from_iter(&service.ties) {
            warn(&format!(
                "services.{key}.volumes: the service runs only on {node_name}, which {tie}"
            ));
        }
    }
}

/// Creates the sources of binds for the services that are pinned to this node, as Compose would.
fn create_directories(
    stack: &Stack,
    placements: &[DataPlacement],
    site: &Site,
) -> anyhow::Result<()> {
    let here = stack.pinned(placements).filter(|(_, it)| it.node_id == site.node().0);
    let paths = here.flat_map(|(service, _)| &service.directories);
    for path in paths.filter(|path| matches!(path.try_exists(), Ok(false))) {
        std::fs::create_dir_all(path).with_context(|| {
            format!("no service was changed: a bind mount needs the directory {}", path.display())
        })?;
        warn(&format!("{} did not exist, and is now an empty directory", path.display()));
    }
    Ok(())
}

/// Containers choose parts of the text, which must not control the terminal.
fn say(line: &str) {
    terminal::line(&shown(line, LINE_CHARS_MAX));
}

fn warn(line: &str) {
    terminal::warning(shown(line, LINE_CHARS_MAX));
}
