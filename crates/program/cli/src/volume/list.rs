//! `swarm volume ls`.

use std::process::ExitCode;

use clap::Args;
use swarm_base::terminal;
use swarm_proto::copies::{Copy, Listing, SlotCopies, copy::Kind};

use super::session::{Target, say};
use super::{choice, words};
use crate::status::Format;

#[derive(Debug, Args)]
pub(crate) struct Flags {
    /// Service, or one of its slots, such as db.2 [default: all]
    service: Option<String>,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
    #[command(flatten)]
    target: Target,
}

pub(super) fn run(flags: &Flags) -> anyhow::Result<ExitCode> {
    let listing = flags.target.run(async |session| match &flags.service {
        Some(name) => session.listing_of(name).await,
        None => session.listing("").await,
    })?;
    match flags.format {
        Format::Json => terminal::line(&serde_json::to_string(&listing)?),
        Format::Text if listing.slots.is_empty() => say(
            "The swarm looks after no data. It does so for services with the label swarm.volumes, which \"swarm deploy\" sets.",
        ),
        Format::Text => print(&listing),
    }
    Ok(ExitCode::SUCCESS)
}

fn print(listing: &Listing) {
    let now_ms = words::now_ms();
    // A backup of a replica is shown once, with the slot that it was taken from.
    let is_shown = |copy: &&Copy| listing.slots.iter().all(|it| it.slot != copy.replica_slot);
    let rows = listing.slots.iter().flat_map(|slot| {
        slot.copies.iter().filter(is_shown).map(move |copy| row(slot, copy, now_ms))
    });
    crate::table::print(
        ["SLOT", "COPY", "KIND", "WHERE", "DATA OF", "FILES", "SIZE", "NOTE"],
        rows,
    );
    let notes = notes(listing);
    if !notes.is_empty() {
        say("");
    }
    notes.iter().for_each(|note| say(note));
}

fn row(slot: &SlotCopies, copy: &Copy, now_ms: i64) -> [String; 8] {
    let unknown = || "?".to_owned();
    let (files, size) = words::totals(copy, |_| true)
        .map_or_else(|| (unknown(), unknown()), |(files, size)| (files.to_string(), size));
    let mut remarks = Vec::new();
    if !copy.doubt.is_empty() {
        remarks.push(format!("doubtful: {}", copy.doubt));
    }
    if !copy.other_swarm_id.is_empty() {
        remarks.push(format!("of the swarm {}", copy.other_swarm_id));
    }
    if !copy.replica_slot.is_empty() {
        remarks.push(format!("taken from {}", copy.replica_slot));
    }
    let lacking = words::lacking(slot, copy);
    if !lacking.is_empty() && !copy.volumes.is_empty() {
        remarks.push(format!("lacks {lacking}"));
    }
    [
        slot.slot.clone(),
        copy.id.clone(),
        words::kind(copy),
        words::place(copy),
        words::time(copy, now_ms).unwrap_or_else(|| "-".to_owned()),
        files,
        size,
        remarks.join("; "),
    ]
}

/// What the table can't show, with what to do about it.
fn notes(listing: &Listing) -> Vec<String> {
    let mut notes = Vec::new();
    for slot in &listing.slots {
        let name = &slot.slot;
        let has_backup = slot.copies.iter().any(|it| it.kind() == Kind::Backup);
        let has_standby = choice::standby(slot).is_some_and(|it| !it.is_away);
        if slot.service_id.is_empty() {
            notes.push(format!("{name} has no service in this swarm. Deploy it to use its data."));
        } else if slot.is_lost && (has_backup || has_standby) {
            notes.push(format!(
                "{name} waits for its data. Bring its node back, or run \"swarm volume recover\"."
            ));
        } else if slot.is_lost {
            notes.push(format!(
                "{name} waits for its data, and has no backup. Bring its node back, or run \"swarm volume use {name} COPY\" \
                 with another copy or \"empty\"."
            ));
        } else if choice::current(slot).is_none() {
            notes.push(format!("{name} has no data yet."));
        }
        if !slot.uncovered_names.is_empty() {
            notes.push(format!(
                "No copy of {name} has {}. Back that data up in another way.",
                slot.uncovered_names.join(", ")
            ));
        }
    }
    let sharing = listing.slots.iter();
    let sharing = sharing.filter(|slot| slot.copies.iter().any(|it| !it.replica_slot.is_empty()));
    let mut services = Vec::from_iter(sharing.map(|it| choice::service_of(&it.slot)));
    services.dedup();
    notes.extend(services.into_iter().map(|name| {
        format!("The slots of {name} are replicas, so each can use the backups of the others.")
    }));
    if !listing.silent_hostnames.is_empty() {
        notes.push(format!(
            "Copies may be missing from this list, since these nodes do not answer or run an older version: {}.",
            listing.silent_hostnames.join(", ")
        ));
    }
    notes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::volume::testing::{NOW_MS, copy, slot};

    #[test]
    fn a_lost_slot_is_led_to_a_standby_that_is_within_reach() {
        for is_away in [false, true] {
            let standby = Copy { is_away, ..copy("a", Kind::Standby) };
            let lost = SlotCopies { is_lost: true, ..slot("db.1", [standby]) };
            let notes = notes(&Listing { slots: vec![lost], ..Listing::default() });
            assert_eq!(notes.concat().contains("swarm volume recover"), !is_away);
        }
    }

    #[test]
    fn a_row_says_what_is_unknown_doubtful_or_lacking() {
        let mut slot = slot("db.1", []);
        slot.mounted_names.push("logs".into());
        let away =
            Copy { is_away: true, is_unmeasured: true, time_ms: 0, ..copy("a", Kind::Current) };
        let backup = Copy { doubt: "empty".into(), ..copy("b", Kind::Backup) };
        for (copy, expect) in [
            (away, "db.1|a|current|node1 (away)|-|?|?|lacks logs"),
            (
                copy("c", Kind::Standby),
                "db.1|c|standby|node1|1970-01-01T00:01:00Z (2 hours ago)|3|2 KiB|lacks logs",
            ),
            (
                backup,
                "db.1|b|backup|repository|1970-01-01T00:01:00Z (2 hours ago)|3|2 KiB|doubtful: empty; lacks logs",
            ),
        ] {
            assert_eq!(row(&slot, &copy, NOW_MS).join("|"), expect);
        }
    }
}
