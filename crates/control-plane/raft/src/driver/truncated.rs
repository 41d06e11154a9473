//! Deals with entries and snapshots that lack their end, which earlier releases stored if a transfer broke off.
//!
//! The member drops the damaged part of its log with everything after it, and a leader sends that part again. Until
//! then, the member votes for nobody who lacks what it had acknowledged.

use raft::eraftpb::{Entry, EntryType, HardState, Message, MessageType};

use super::StateMachine;
use crate::log::{Compact, LogBatch, LogError, LogStore, Position, Recovered, position};

/// Whether a message passes such damage on.
pub(super) fn is_carried_by(message: &Message, machine: &dyn StateMachine) -> bool {
    match message.get_msg_type() {
        MessageType::MsgAppend => message.entries.iter().any(|entry| is_truncated(entry, machine)),
        MessageType::MsgSnapshot => !machine.is_whole(&message.get_snapshot().data),
        _ => false,
    }
}

fn is_truncated(entry: &Entry, machine: &dyn StateMachine) -> bool {
    entry.get_entry_type() == EntryType::EntryNormal && !machine.is_whole(&entry.data)
}

/// Reads the log. If it has such damage, keeps a copy of the log and drops the damaged part.
pub(super) fn recover(
    log: &mut dyn LogStore,
    machine: &dyn StateMachine,
) -> Result<Recovered, LogError> {
    let recovered = log.recover()?;
    let Some((kept, batch)) = plan(&recovered, machine) else { return Ok(recovered) };
    let backup = log.back_up()?.unwrap_or_default();
    let commit = recovered.hard_state.commit.min(kept);
    let hard_state = HardState { commit, ..recovered.hard_state.clone() };
    log.write(LogBatch { hard_state: Some(&hard_state), ..batch })?;
    tracing::warn!(
        kept,
        backup = %backup.display(),
        "the Raft log had a truncated entry or snapshot: it now ends before that, and a leader must send the rest"
    );
    log.recover()
}

/// The index of the last entry to keep, and the write that drops the rest. `None` for an undamaged log.
fn plan<'a>(log: &'a Recovered, machine: &dyn StateMachine) -> Option<(u64, LogBatch<'a>)> {
    let snapshot = position(&log.snapshot);
    let last = log
        .entries
        .last()
        .map_or(snapshot, |entry| Position { index: entry.index, term: entry.term });
    // The log may still be incomplete after an earlier repair, and the promises from before that repair still hold.
    let acknowledged = Some(if last.is_behind(log.acknowledged) { log.acknowledged } else { last });
    if !machine.is_whole(&log.snapshot.data) {
        return Some((0, LogBatch { reset: acknowledged, ..LogBatch::default() }));
    }
    let is_damaged = |entry: &Entry| entry.index > snapshot.index && is_truncated(entry, machine);
    let damaged = log.entries.iter().position(is_damaged)?;
    let mut batch = LogBatch { acknowledged, ..LogBatch::default() };
    if damaged == 0 {
        batch.compact = Some(Compact { to: log.compacted, all: true });
    } else {
        // Writing an entry again drops all later ones.
        batch.entries = &log.entries[damaged - 1..damaged];
    }
    Some((log.entries[damaged].index - 1, batch))
}
