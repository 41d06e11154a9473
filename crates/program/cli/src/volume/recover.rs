//! `swarm volume recover`: `use` for many slots, each with its newest good backup.

mod plan;

use std::process::ExitCode;
use std::time::Duration;

use anyhow::bail;
use clap::Args;
use swarm_base::terminal;
use swarm_client::EndpointFlags;
use swarm_proto::copies::{Copy, Listing, SlotCopies};
use swarm_proto::repository::Overview;
use tokio::time::{Instant, sleep};

use self::plan::{Plan, Source};
use super::restart::Restart;
use super::session::{self, Session, confirm, duration, say};
use super::switch::switch;
use super::words;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Longer than a restored manager waits for the old nodes.
const SETTLING_MAX: Duration = Duration::from_secs(180);

#[derive(Debug, Args)]
#[command(after_help = "Exit status: 0 if all of those services run again.")]
pub(crate) struct Flags {
    /// Instead give every service the newest good backup of another swarm; its ID is needed only if there are several
    #[arg(long, value_name = "ID", num_args = 0..=1, default_missing_value = "")]
    from_other_swarm: Option<String>,
    /// Don't ask
    #[arg(short, long)]
    yes: bool,
    /// How long to wait for each service to start
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = duration)]
    timeout: Duration,
    #[command(flatten)]
    daemon: EndpointFlags,
}

pub(super) fn run(flags: &Flags) -> anyhow::Result<ExitCode> {
    session::run(&flags.daemon, None, async |session| {
        let listing = settled_listing(session).await?;
        let source = flags.from_other_swarm.as_deref().map_or(Source::Own, Source::Other);
        let plan = Plan::new(&listing, source)?;
        plan.lines(words::now_ms()).iter().for_each(|line| say(line));
        if !plan.steps.is_empty() {
            confirm(flags.yes)?;
        }
        let mut failed = Vec::<&str>::new();
        let mut restarts = Vec::new();
        let mut done = Vec::new();
        // All get their data before any is waited for, since one may need another to start.
        for (slot, backup) in &plan.steps {
            match recover(session, slot, backup, &done).await {
                Ok(restart) => {
                    restarts.extend(restart.map(|it| (slot, it)));
                    done.push(*slot);
                }
                Err(error) => {
                    terminal::error(&error);
                    failed.push(&slot.slot);
                }
            }
        }
        for (slot, restart) in restarts {
            if let Err(error) = restart.wait(session, flags.timeout).await {
                terminal::error(&error);
                failed.push(&slot.slot);
            }
        }
        for slot in &plan.unhelped {
            if has_followed(slot, &session.slot(&slot.slot).await?, &done) {
                say_followed(slot);
            } else {
                failed.push(&slot.slot);
            }
        }
        if !failed.is_empty() {
            bail!("not recovered: {}; the lines above say why", failed.join(", "));
        }
        Ok(ExitCode::SUCCESS)
    })
}

/// Right after a crash or a restore, the swarm does not know yet which data is lost, or which backups there are.
async fn settled_listing(session: &mut Session<'_>) -> anyhow::Result<Listing> {
    let begun = Instant::now();
    let mut said = String::new();
    loop {
        let overview = session.manager.get::<Overview>("/swarm/repository").await;
        let listing = session.listing("").await?;
        let reason = match plan::undecided(&listing) {
            Some(slot) => format!("the swarm does not know yet whether the data of {slot} is lost"),
            None if overview?.is_listing => "the swarm is still listing the backups".to_owned(),
            None => return Ok(listing),
        };
        if begun.elapsed() > SETTLING_MAX {
            bail!("nothing was changed, since {reason}; \"swarm status\" shows what holds it up");
        }
        if reason != said {
            say(&format!("Waiting, since {reason}."));
            said = reason;
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// `None` if the slot needs no backup any more. `done` are the slots that this command has changed.
async fn recover(
    session: &mut Session<'_>,
    seen: &SlotCopies,
    backup: &Copy,
    done: &[&SlotCopies],
) -> anyhow::Result<Option<Restart>> {
    let now = session.slot(&seen.slot).await?;
    if has_followed(seen, &now, done) {
        say_followed(seen);
        return Ok(None);
    }
    if seen.is_lost && !now.is_lost {
        say(&format!("{} has its data again, so it gets no backup.", seen.slot));
        return Ok(None);
    }
    // A change of a shared volume is one of this slot's data too, and the user has agreed to it.
    let slot = if shares_volume(seen, done) { &now } else { seen };
    let copy_id = session.on_node(&slot.slot, backup).await?;
    switch(session, slot, copy_id, Vec::new()).await.map(Some)
}

fn shares_volume(slot: &SlotCopies, others: &[&SlotCopies]) -> bool {
    others.iter().flat_map(|it| &it.mounted_names).any(|name| slot.mounted_names.contains(name))
}

/// Slots that share all their volumes get their data together.
fn has_followed(seen: &SlotCopies, now: &SlotCopies, done: &[&SlotCopies]) -> bool {
    seen.is_lost && !now.is_lost && shares_volume(seen, done)
}

fn say_followed(slot: &SlotCopies) {
    say(&format!("{} shares the recovered volumes, and needs no backup of its own.", slot.slot));
}
