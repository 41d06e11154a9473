//! `swarm releases` and `swarm rollback`.

use anyhow::Context as _;
use serde_json::json;
use swarm_base::{calendar, terminal};
use swarm_client::Client;
use swarm_proto::releases::Release;

use crate::compose::Compose;
use crate::daemon::Daemon;
pub use crate::flags::ProjectFlags;
use crate::flags::{HistoryFlags, RollbackFlags};
pub use crate::releases::path;
use crate::releases::{Releases, options};
use crate::{outcome, plan, say};

/// Lists the releases of a stack, the newest first, or shows one of them.
pub fn list(flags: &HistoryFlags) -> anyhow::Result<()> {
    let stack = stack_name(&flags.project)?;
    let mut daemon = Daemon::new(&flags.daemon.endpoint()?)?;
    let releases = Releases { daemon: &mut daemon, stack: &stack }.list()?;
    if let Some(number) = flags.number {
        let release = releases.iter().find(|release| release.number == number);
        show(release.with_context(|| format!("the stack {stack} has no release {number}"))?);
    } else if releases.is_empty() {
        say(&format!("This swarm has no releases of a stack {stack}."));
    } else {
        print_table(releases.iter().rev());
    }
    Ok(())
}

/// Returns a stack to an earlier release. It succeeds only if the stack serves.
pub fn roll_back(flags: &RollbackFlags) -> anyhow::Result<()> {
    let stack = stack_name(&flags.project)?;
    let shared = flags.daemon.endpoint()?.share()?;
    let mut daemon = Daemon::new(shared.endpoint())?;
    let mut releases = Releases { daemon: &mut daemon, stack: &stack };
    let request = json!({"Number": flags.number.unwrap_or(0)});
    loop {
        let last = releases.await_turn(&flags.release)?;
        if let Some(release) = releases.begin("/rollback", request.clone(), &flags.release, last)? {
            let ended = crate::carry_out(&mut releases, release, &flags.release)?;
            return ended.map_or(Ok(()), |release| outcome::report(&mut daemon, &release));
        }
    }
}

/// Begins a rollback without watching it, or says what it would change. The leader refuses it if there has been a release
/// after `last_number`.
pub async fn begin_rollback(
    client: &mut Client,
    stack: &str,
    number: u64,
    last_number: u64,
    is_dry_run: bool,
) -> Result<Release, swarm_client::Error> {
    let request = json!({"Number": number, "Options": options(is_dry_run, last_number)});
    client.post(&format!("{}/rollback", path(stack)), Some(&request)).await
}

/// The name of a project's stack. If the flags have it, no Compose file is needed.
pub fn stack_name(flags: &ProjectFlags) -> anyhow::Result<String> {
    match &flags.project_name {
        Some(name) => Ok(name.clone()),
        None => {
            let name = Compose::load(flags).ok().and_then(|compose| compose.name());
            name.context("can't read a Compose project here; name the stack with -p")
        }
    }
}

fn print_table<'a>(releases: impl Iterator<Item = &'a Release>) {
    let rows: Vec<_> = releases.map(table_row).collect();
    let titles = ["RELEASE", "TIME", "USER", "COMMIT", "OUTCOME", "CHANGES"];
    terminal::columns(titles, rows.iter().map(<[_; 6]>::each_ref))
        .iter()
        .for_each(|line| say(line));
}

fn table_row(release: &Release) -> [String; 6] {
    let time = calendar::from_unix(release.started_ms / 1000, 0).and_then(calendar::utc);
    [
        release.number.to_string(),
        time.map_or_default(|time| format!("{time:.0}Z")),
        release.user.clone(),
        release.git_commit.clone(),
        plan::state(release).to_owned(),
        plan::summary(release),
    ]
}

fn show(release: &Release) {
    print_table([release].into_iter());
    let rows: Vec<_> = release
        .steps
        .iter()
        .map(|step| [step.service.clone(), step.changes.join(", "), plan::outcome(step)])
        .collect();
    say("");
    let lines =
        terminal::columns(["SERVICE", "CHANGES", "OUTCOME"], rows.iter().map(<[_; 3]>::each_ref));
    lines.iter().for_each(|line| say(line));
    if !release.error.is_empty() {
        say(&release.error);
    }
    plan::breakage(release).iter().for_each(|line| say(line));
}
