//! Chooses the slots and the backups for `swarm volume recover`. Pure.

use std::collections::BTreeSet;

use swarm_proto::copies::{Copy, Listing, SlotCopies, copy::Kind};

use crate::volume::{choice, words};

/// Whose backups count.
#[derive(Debug, Clone, Copy)]
pub(super) enum Source<'a> {
    /// This swarm's, for the slots whose data is out of reach.
    Own,
    /// Those of the other swarm whose ID begins like this, for all slots that it has backed up.
    Other(&'a str),
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Error {
    #[error(
        "the repository has no backup of such a swarm for a service of this one; deploy the services under their old names, \
         and check \"swarm volume ls\""
    )]
    NoSwarm,
    #[error("the repository has backups of several swarms; add one of these IDs to the flag: {0}")]
    SeveralSwarms(String),
}

#[derive(Default)]
pub(super) struct Plan<'a> {
    pub(super) steps: Vec<(&'a SlotCopies, &'a Copy)>,
    /// The slots that need a backup, and have no good one.
    pub(super) unhelped: Vec<&'a SlotCopies>,
}

fn backups(slot: &SlotCopies) -> impl Iterator<Item = &Copy> {
    slot.copies.iter().filter(|it| it.kind() == Kind::Backup)
}

/// A slot whose node does not answer, and whose data does not count as lost yet.
pub(super) fn undecided(listing: &Listing) -> Option<&str> {
    let is_silent = |it: &Copy| it.is_away || listing.silent_hostnames.contains(&it.hostname);
    let mut slots = listing.slots.iter().filter(|it| !it.service_id.is_empty() && !it.is_lost);
    slots
        .find(|it| choice::current(it).is_some_and(|it| it.is_unmeasured && is_silent(it)))
        .map(|it| it.slot.as_str())
}

impl<'a> Plan<'a> {
    pub(super) fn new(listing: &'a Listing, source: Source<'_>) -> Result<Self, Error> {
        let slots = || listing.slots.iter().filter(|it| !it.service_id.is_empty());
        let swarm = match source {
            Source::Own => "",
            Source::Other(start) => {
                let ids = slots().flat_map(backups).map(|it| it.other_swarm_id.as_str());
                let ids =
                    BTreeSet::from_iter(ids.filter(|id| !id.is_empty() && id.starts_with(start)));
                match Vec::from_iter(ids)[..] {
                    [] => return Err(Error::NoSwarm),
                    [id] => id,
                    ref several => return Err(Error::SeveralSwarms(several.join(", "))),
                }
            }
        };
        let mut plan = Self::default();
        for slot in slots() {
            let own = || backups(slot).filter(|it| it.other_swarm_id == swarm);
            let is_wanted = match source {
                Source::Own => slot.is_lost,
                Source::Other(_) => own().next().is_some(),
            };
            match own().filter(|it| it.doubt.is_empty()).max_by_key(|it| it.time_ms) {
                _ if !is_wanted => {}
                Some(backup) => plan.steps.push((slot, backup)),
                None => plan.unhelped.push(slot),
            }
        }
        Ok(plan)
    }

    pub(super) fn lines(&self, now_ms: i64) -> Vec<String> {
        let describe = |copy| words::described(copy, |_| true, now_ms);
        let mut lines = Vec::new();
        if !self.steps.is_empty() {
            lines
                .push("This restarts these slots on backups. What was written since then will be missing.".to_owned());
        }
        for (slot, backup) in &self.steps {
            let current = choice::current(slot);
            lines.push(slot.slot.clone());
            lines.push(format!(
                "  now:    {}",
                current.map_or_else(|| "no data".to_owned(), describe)
            ));
            lines.push(format!("  after:  {}", describe(backup)));
            let warnings = words::warnings(backup).into_iter().chain(words::gap(slot, backup));
            lines.extend(warnings.map(|line| format!("  {line}")));
            let is_newer = |it: &&Copy| it.time_ms > backup.time_ms && it.kind() != Kind::Current;
            if let Some(newer) = slot.copies.iter().filter(|it| !it.is_away).find(is_newer) {
                lines.push(format!(
                    "  There is a newer copy, which this does not take: {}",
                    describe(newer)
                ));
            }
        }
        if !self.steps.is_empty() {
            lines.push("The replaced data is kept, also on a node that comes back.".to_owned());
        }
        lines.extend(self.unhelped.iter().map(|slot| {
            format!(
                "{0} has no good backup. See \"swarm volume ls {0}\", and then \"swarm volume use {0} COPY\" with a copy or \
                 \"empty\".",
                slot.slot
            )
        }));
        if lines.is_empty() {
            lines.push(
                "No service waits for lost data, so nothing was changed. To go back to a backup, see \"swarm volume ls\"."
                    .to_owned(),
            );
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::volume::testing::{copy, slot};

    #[test]
    fn each_slot_gets_the_newest_good_backup_of_one_swarm() {
        let backup = |id, time_ms, swarm: &str, doubt: &str| Copy {
            time_ms,
            other_swarm_id: swarm.into(),
            doubt: doubt.into(),
            ..copy(id, Kind::Backup)
        };
        let lost = |slot| SlotCopies { is_lost: true, ..slot };
        let slots = vec![
            lost(slot(
                "db.1",
                [
                    backup("foreign", 4, "east", ""),
                    backup("empty", 3, "", "empty"),
                    backup("good", 2, "", ""),
                    backup("old", 1, "", ""),
                ],
            )),
            lost(slot("db.2", [backup("west", 1, "west", "")])),
            slot("fine.1", [backup("unneeded", 1, "", ""), backup("moved", 1, "east", "")]),
            SlotCopies { service_id: String::new(), ..lost(slot("removed.1", [])) },
        ];
        let listing = Listing { slots, ..Listing::default() };
        for (source, expect) in [
            (Source::Own, Ok("good db.2")),
            (Source::Other("e"), Ok("foreign moved")),
            (Source::Other(""), Err(Error::SeveralSwarms("east, west".into()))),
            (Source::Other("north"), Err(Error::NoSwarm)),
        ] {
            let words = Plan::new(&listing, source).map(|plan| {
                let taken = plan.steps.iter().map(|(_, it)| it.id.as_str());
                Vec::from_iter(taken.chain(plan.unhelped.iter().map(|it| it.slot.as_str())))
                    .join(" ")
            });
            assert_eq!(words, expect.map(str::to_owned), "{source:?}");
        }
    }
}
