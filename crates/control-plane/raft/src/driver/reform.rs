//! Turns an old group's log into a new group with one member, as `--force-new-cluster` requires.
//!
//! ```text
//!   ... old entries | add self | remove each other member |   all committed, in a new term
//! ```
//!
//! SwarmKit's `loadAndStart` drops entries that are not known to be committed. Here they are kept: the lost majority
//! may have acknowledged one of them, and cannot be asked any more. The only exception is an uncommitted removal of
//! this member, which is dropped with everything after it.

use std::collections::BTreeSet;

use raft::eraftpb::{Entry, HardState, Snapshot};

use super::Seed;
use crate::change::MemberChange;
use crate::error::RaftError;
use crate::log::{Compact, LogBatch, LogStore, Recovered, position};

/// What to append to the log so that it continues with this member alone.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Reform {
    pub(super) entries: Vec<Entry>,
    pub(super) hard_state: HardState,
}

/// Plans the new group of the member `id`, whose data is `context`.
///
/// # Errors
/// [`RaftError::NothingToReform`] if the log is empty or contains a committed removal of this member.
pub(super) fn plan(recovered: &Recovered, id: u64, context: Vec<u8>) -> Result<Reform, RaftError> {
    let snapshot = position(&recovered.snapshot);
    let commit = recovered.hard_state.commit.max(snapshot.index);
    let refused = |why| Err(RaftError::NothingToReform { why });
    if recovered.entries.is_empty() && snapshot.index == 0 {
        return refused("its log is empty");
    }
    let state = recovered.snapshot.get_metadata().get_conf_state();
    let mut members: BTreeSet<u64> = state.voters.iter().chain(&state.learners).copied().collect();
    let mut last = recovered.compacted.index;
    let mut term = recovered.hard_state.term;
    for entry in &recovered.entries {
        if entry.index > snapshot.index
            && let Some(change) = MemberChange::of(entry)
        {
            match change {
                MemberChange::Removed { id: removed } if removed == id => {
                    if entry.index <= commit {
                        return refused("it was removed from its group");
                    }
                    break;
                }
                MemberChange::Removed { id } => members.remove(&id),
                MemberChange::Added { id, .. } => members.insert(id),
                MemberChange::Updated { .. } => false,
            };
        }
        (last, term) = (entry.index, term.max(entry.term));
    }
    members.remove(&id);
    // The new entries begin a term, as those of a new leader do.
    let term = term + 1;
    // This member is added first, since the `raft` crate refuses to remove the last voter.
    let own = MemberChange::Added { id, context };
    let others = members.into_iter().map(|other| MemberChange::Removed { id: other });
    let entries: Vec<Entry> = (last + 1..)
        .zip(std::iter::once(own).chain(others))
        .map(|(index, change)| change.entry(index, term))
        .collect();
    let commit = last + entries.len() as u64;
    let hard_state = HardState { term, vote: id, commit, ..HardState::default() };
    Ok(Reform { entries, hard_state })
}

/// Starts an empty log with a state of another group, with this member as the only voter.
pub(super) fn write_seed(log: &mut dyn LogStore, id: u64, seed: &Seed) -> Result<(), RaftError> {
    let mut snapshot = Snapshot { data: seed.body.clone().into(), ..Snapshot::default() };
    let metadata = snapshot.mut_metadata();
    (metadata.index, metadata.term) = (seed.at.index, seed.at.term);
    metadata.mut_conf_state().voters = vec![id];
    let hard_state =
        HardState { term: seed.at.term, commit: seed.at.index, ..HardState::default() };
    log.write(LogBatch {
        snapshot: Some(&snapshot),
        hard_state: Some(&hard_state),
        compact: Some(Compact { to: seed.at, all: true }),
        ..LogBatch::default()
    })?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::{MemoryLog, Position};

    const ME: u64 = 7;

    fn added(index: u64, id: u64) -> Entry {
        MemberChange::Added { id, context: b"c".to_vec() }.entry(index, 2)
    }

    fn removed(index: u64, id: u64) -> Entry {
        MemberChange::Removed { id }.entry(index, 2)
    }

    fn normal(index: u64) -> Entry {
        Entry { index, term: 3, data: b"x".to_vec().into(), ..Entry::default() }
    }

    fn log(snapshot: u64, voters: &[u64], entries: Vec<Entry>, commit: u64) -> Recovered {
        let mut taken = Snapshot::default();
        if snapshot > 0 {
            let metadata = taken.mut_metadata();
            (metadata.index, metadata.term) = (snapshot, 2);
            metadata.mut_conf_state().voters = voters.to_vec();
        }
        let first = entries.first().map_or(snapshot + 1, |entry| entry.index);
        let hard_state = HardState { term: 3, vote: 9, commit, ..HardState::default() };
        let compacted = Position { index: first - 1, term: 2 };
        Recovered { hard_state, snapshot: taken, compacted, entries, ..Recovered::default() }
    }

    /// Checks the appended entries, written as `index@term +id` and `-id`.
    fn check(recovered: &Recovered, expect: Result<&str, &str>) {
        let said = plan(recovered, ME, b"new".to_vec()).map(|reform| {
            let last = reform.entries.last().expect("at least this member");
            let state = reform.hard_state;
            assert_eq!((state.commit, state.term, state.vote), (last.index, last.term, ME));
            let entries = reform.entries.iter().map(|entry| {
                let (sign, id) = match MemberChange::of(entry).expect("a change") {
                    MemberChange::Added { id, context } => {
                        assert_eq!(context, b"new");
                        ('+', id)
                    }
                    MemberChange::Updated { id, .. } => ('=', id),
                    MemberChange::Removed { id } => ('-', id),
                };
                format!("{}@{} {sign}{id}", entry.index, entry.term)
            });
            entries.collect::<Vec<_>>().join(", ")
        });
        let said = said.map_err(|error| error.to_string());
        match expect {
            Ok(expect) => assert_eq!(said.as_deref(), Ok(expect)),
            Err(part) => assert!(said.as_ref().is_err_and(|said| said.contains(part)), "{said:?}"),
        }
    }

    #[test]
    fn removes_the_other_members_and_keeps_the_log() {
        let founded = vec![added(1, ME), added(2, 8), added(3, 9), normal(4), normal(5)];
        // All entries of the log are kept, committed or not.
        check(&log(0, &[], founded.clone(), 4), Ok("6@4 +7, 7@4 -8, 8@4 -9"));
        check(&log(0, &[], founded, 5), Ok("6@4 +7, 7@4 -8, 8@4 -9"));
        check(&log(0, &[], vec![added(1, ME), normal(2)], 2), Ok("3@4 +7"));
        // The snapshot already includes the membership changes before it. Only later ones matter.
        check(&log(10, &[ME, 8], Vec::new(), 10), Ok("11@4 +7, 12@4 -8"));
        check(
            &log(10, &[ME, 8], vec![added(9, 8), removed(10, 5), normal(11)], 11),
            Ok("12@4 +7, 13@4 -8"),
        );
        check(&log(10, &[ME, 8], vec![removed(11, 8), added(12, 5)], 12), Ok("13@4 +7, 14@4 -5"));
        // This member was not added yet when its group was lost.
        check(&log(10, &[8, 9], vec![normal(11)], 11), Ok("12@4 +7, 13@4 -8, 14@4 -9"));
    }

    #[test]
    fn a_new_group_continues_from_another_group_s_state() {
        let mut log = MemoryLog::default();
        let at = Position { index: 40, term: 6 };
        write_seed(&mut log, ME, &Seed { at, body: b"state".to_vec() }).expect("written");
        let recovered = log.recover().expect("is sound");
        assert_eq!((position(&recovered.snapshot), recovered.compacted), (at, at));
        assert_eq!(recovered.snapshot.data.as_ref(), b"state");
        let reform = plan(&recovered, ME, b"new".to_vec()).expect("a new group");
        let last = reform.entries.last().expect("this member");
        assert_eq!((reform.entries.len(), last.index, last.term), (1, 41, 7));
    }

    #[test]
    fn a_removed_member_cannot_form_a_new_group() {
        check(&Recovered::default(), Err("its log is empty"));
        check(&log(0, &[], Vec::new(), 0), Err("its log is empty"));
        let removal = vec![normal(11), removed(12, ME), normal(13)];
        check(&log(10, &[ME, 8], removal.clone(), 12), Err("it was removed from its group"));
        // An uncommitted removal is dropped, with everything after it.
        check(&log(10, &[ME, 8], removal, 11), Ok("12@4 +7, 13@4 -8"));
    }
}
