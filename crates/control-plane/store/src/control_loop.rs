//! The interface of every control loop: a pure state machine that reads tables and plans writes.

use std::time::SystemTime;

use crate::change::{Change, Write};
use crate::tables::Tables;

/// Roughly how many writes a loop plans at a time. Planning them takes a few milliseconds, during which all other
/// writers wait.
pub const PORTION: usize = 250;

/// An orchestrator, the allocator, the scheduler and the like, without I/O or a clock of their own.
///
/// The manager's driver passes every change to each loop once and in order, the loop's own changes included, and asks
/// for plans. Between `resync` and the loss of leadership, a loop may keep derived state. Events are only hints: a loop
/// that is resynchronised from the tables must produce the same plans.
pub trait ControlLoop: Send {
    /// The loop's name in logs.
    fn name(&self) -> &'static str;

    /// Discards all state and rebuilds it from the tables. Also called when the clock was set back, so no instant that
    /// the loop keeps may be later than if it were computed now.
    fn resync(&mut self, now: SystemTime, tables: &Tables);

    /// Records a change that the tables already contain.
    fn observe(&mut self, now: SystemTime, tables: &Tables, change: &Change);

    /// The writes to make now. Once they are applied, the next plan is empty.
    ///
    /// A plan may take several log entries, but consecutive writes of resources go into the same one.
    ///
    /// Planning blocks every writer. A loop with a lot to check should leave the rest for the next plan and report that
    /// through [`ControlLoop::is_behind`].
    fn plan(&mut self, now: SystemTime, tables: &Tables) -> Vec<Write>;

    /// Whether the last plan left work for the next one. Changes observed since then don't count.
    fn is_behind(&self) -> bool {
        false
    }

    /// Records that the nodes have applied all removals of endpoints up to this version of the tables.
    fn observe_followers(&mut self, _version: u64) {}

    /// Whether to ask for the next plan when the nodes have applied more.
    fn awaits_followers(&self) -> bool {
        false
    }

    /// When to ask for the next plan if nothing changes before then.
    fn wakeup(&self) -> Option<SystemTime>;
}
