//! `swarm deploy`, `swarm releases` and `swarm rollback`: from a Compose file to a release, which the leader carries out.
//!
//! ```text
//!  compose ─► project ─► translate ─► stack ─► specification ─► request ─► releases: POST, then watch ─► outcome
//!                            ▲          └─► images (builds) ─────┘
//!              files, target_swarm, survey
//! ```
//!
//! `project` has the types that lead from Compose's output to the API. `translate` rewrites a project into a `stack` of
//! the same types, which `specification` writes as the API's objects.
//!
//! `deployment` takes these steps. `translate`, `selection`, `specification`, `plan` and `connectivity` are pure.
//! Nothing here decides where data is, or when a service starts, serves or is rolled back:
//! `swarm_orchestrator::release` does.

mod author;
mod compose;
mod connectivity;
mod credentials;
mod daemon;
mod deployment;
mod docker;
mod encryption;
mod files;
mod flags;
pub mod history;
mod images;
mod interrupt;
mod names;
mod outcome;
pub mod plan;
mod private_file;
mod project;
mod published;
mod releases;
mod request;
mod selection;
mod specification;
mod stack;
mod survey;
mod target_swarm;
mod translate;
mod yaml;

use swarm_base::log::shown;
use swarm_base::terminal;
use swarm_proto::releases::Release;

pub use deployment::run;
use flags::ReleaseFlags;
pub use flags::{Flags, HistoryFlags, RollbackFlags};
use releases::Releases;

/// Longer lines are cut, since files and containers choose parts of them.
const LINE_CHARS_MAX: usize = 1000;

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

/// Containers choose parts of the text, which must not control the terminal.
fn say(line: &str) {
    terminal::line(&shown(line, LINE_CHARS_MAX));
}

fn warn(line: &str) {
    terminal::warning(shown(line, LINE_CHARS_MAX));
}
