//! `swarm volume use`.

mod question;

use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use swarm_proto::copies::{SlotCopies, UseRequest, UseResponse, copy::Kind};

use super::choice::{self, EMPTY};
use super::restart::Restart;
use super::session::{Session, Target, confirm, duration, say};
use super::words;

#[derive(Debug, Args)]
#[command(after_help = "Exit status: 0 once the service runs on the copy.")]
pub(crate) struct Flags {
    /// Service, or one of its slots, such as db.2
    service: String,
    /// ID of a copy as "swarm volume ls" shows it, its beginning, or "empty" to start without data
    copy: String,
    /// Replace only the volume with this name or this path in the container, and keep the others; repeatable
    #[arg(long = "volume", value_name = "NAME")]
    volumes: Vec<String>,
    /// Don't ask
    #[arg(short, long)]
    yes: bool,
    /// How long to wait for the service to start
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = duration)]
    timeout: Duration,
    #[command(flatten)]
    target: Target,
}

pub(super) fn run(flags: &Flags) -> anyhow::Result<ExitCode> {
    flags.target.run(async |session| {
        let listing = session.listing_of(&flags.service).await?;
        let (slot, copy) = match flags.copy.as_str() {
            EMPTY => (choice::only_slot(&listing)?, None),
            id => choice::reachable(&listing, id).map(|(slot, copy)| (slot, Some(copy)))?,
        };
        if let Some(copy) = copy.filter(|it| it.kind() == Kind::Current) {
            say(&format!("{} has the copy {} already. Nothing was changed.", slot.slot, copy.id));
            return Ok(ExitCode::SUCCESS);
        }
        let service = session.service(choice::service_of(&slot.slot)).await?;
        // The volumes for a project's folders have names that nobody knows by heart.
        let by_target = |text: &String| {
            let is_there = |name: &&String| {
                service
                    .as_ref()
                    .and_then(|it| it.mount_of(name))
                    .is_some_and(|it| it.target == *text)
            };
            slot.mounted_names.iter().find(is_there).unwrap_or(text).clone()
        };
        let plan =
            question::Plan::new(slot, copy, &Vec::from_iter(flags.volumes.iter().map(by_target)))?;
        plan.lines(words::now_ms()).iter().for_each(|line| say(line));
        confirm(flags.yes)?;
        let copy_id = match copy {
            Some(copy) => session.on_node(&slot.slot, copy).await?,
            None => EMPTY.to_owned(),
        };
        let restart = switch(session, slot, copy_id, plan.requested_names()).await?;
        restart.wait(session, flags.timeout).await?;
        Ok(ExitCode::SUCCESS)
    })
}

/// Replaces the data that the user has seen in `slot`, and says at once how to undo that, since the user may not wait.
pub(super) async fn switch(
    session: &mut Session<'_>,
    slot: &SlotCopies,
    copy_id: String,
    volume_names: Vec<String>,
) -> anyhow::Result<Restart> {
    let name = &slot.slot;
    let mut restart = Restart::prepare(session, name).await?;
    let request =
        UseRequest { slot: name.clone(), copy_id, version: slot.version.clone(), volume_names };
    let answer: UseResponse = session.post("/swarm/volumes/use", &request).await?;
    if answer.replaced_id.is_empty() || slot.is_lost {
        say(&format!("{name} has the new data."));
    } else {
        let undo = format!("swarm volume use {name} {}", answer.replaced_id);
        say(&format!("{name} has the new data. To undo this: {undo}"));
        restart.undo = Some(undo);
    }
    Ok(restart)
}
