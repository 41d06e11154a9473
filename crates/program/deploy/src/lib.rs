//! `swarm deploy`: from a Compose file to a stack that serves.
//!
//! `compose` lets Compose resolve the file into a `project`. `translate` turns the project, its `files` and the `site`
//! into a `stack`. `images` builds, and `rollout` hands the stack to `docker stack deploy` in stages, until `progress`
//! finds that it serves. `course` decides when to intervene. `translate`, `progress`, `course` and `connectivity` are pure.

mod compose;
mod connectivity;
mod course;
mod credentials;
mod daemon;
mod docker;
mod files;
mod flags;
mod images;
mod outcome;
mod private_file;
mod progress;
mod project;
mod rollout;
mod site;
mod specification;
mod stack;
mod translate;
mod yaml;

use anyhow::Context as _;
use swarm_base::log::shown;
use swarm_base::terminal;

use compose::Compose;
use daemon::Daemon;
use docker::Docker;
use files::Files;
pub use flags::Flags;
use rollout::Rollout;
use site::Site;
use stack::Stack;
use translate::translate;

const LINE_CHARS_MAX: usize = 1000;

/// Deploys the project. It succeeds only if the stack serves.
pub fn run(flags: &Flags) -> anyhow::Result<()> {
    let endpoint = flags.daemon.endpoint()?;
    let compose = Compose::load(flags)?;
    let project = compose.project()?;
    let files = Files::read(&compose, &project)?;
    let mut daemon = Daemon::new(&endpoint)?;
    let site = match Site::read(&mut daemon, &project) {
        Err(error) if flags.print => {
            warn(&format!("the stack is not checked against a swarm: {error:#}"));
            None
        }
        site => Some(site?),
    };
    let mut stack = translate(&project, &files, site.as_ref())?;
    stack.warnings.iter().for_each(|warning| warn(warning));
    let Some(site) = site.filter(|_| !flags.print) else {
        terminal::text(&stack.printed());
        return Ok(());
    };

    let mut docker = Docker::new(&endpoint);
    docker.check(&stack).context("nothing was changed")?;
    let builds = images::build(&mut daemon, flags, &compose, &stack, &site, &endpoint)
        .context("no service was changed")?;
    images::pin_builds(&mut daemon, &mut stack, &builds, flags.pull)?;
    if endpoint.is_local() {
        create_directories(&stack)?;
    }
    let outcome = Rollout::new(daemon, docker, &stack, site.snapshot, flags.timeout).run();
    builds.finish(&mut Daemon::new(&endpoint)?, outcome.is_ok());
    outcome
}

fn create_directories(stack: &Stack) -> anyhow::Result<()> {
    for path in stack.directories.iter().filter(|path| matches!(path.try_exists(), Ok(false))) {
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
