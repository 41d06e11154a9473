//! An interface with its tables: notices that one of them is lost, and has it restored.

use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::{Mutex, MutexGuard};

use super::ruleset::Ruleset;
use super::watcher::Attempts;
use super::{Family, Inbound};
use crate::Result;

pub(super) struct Kept {
    /// The table's name if there is no interface.
    pub(super) interface: String,
    /// None if there is no interface.
    pub(super) inbound: Option<Inbound>,
    tables: Vec<(Family, String)>,
    restore: Box<dyn Fn() + Send + Sync>,
    is_active: AtomicBool,
    /// Locked while `restore` runs.
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The handles of the tables as their owner loaded them; none while one is lost.
    handles: Option<Vec<u64>>,
    attempts: Attempts,
}

impl Kept {
    pub(super) fn new(
        interface: &str,
        inbound: Option<Inbound>,
        tables: &[(Family, &str)],
        restore: Box<dyn Fn() + Send + Sync>,
    ) -> Self {
        let kept = Self {
            interface: interface.to_owned(),
            inbound,
            tables: tables.iter().map(|(family, name)| (*family, (*name).to_owned())).collect(),
            restore,
            is_active: AtomicBool::new(true),
            state: Mutex::default(),
        };
        kept.state().handles = Ruleset::open().and_then(|all| kept.handles(&all)).ok().flatten();
        kept
    }

    /// Whether the interface has traffic of this family.
    pub(super) fn carries(&self, family: Family) -> bool {
        self.tables.is_empty()
            || self.tables.iter().any(|(own, _)| [family, Family::Inet].contains(own))
    }

    pub(super) fn is_active(&self) -> bool {
        self.is_active.load(Ordering::Acquire)
    }

    /// Ends all repairs, and waits for a running `restore`.
    pub(super) fn deactivate(&self) {
        self.is_active.store(false, Ordering::Release);
        drop(self.state());
    }

    /// Restores the tables if one is lost. Returns whether they are in place.
    pub(super) fn repair(&self, ruleset: &Ruleset) -> Result<bool> {
        let mut state = self.state();
        if !self.is_active() || state.handles.is_some() && state.handles == self.handles(ruleset)? {
            return Ok(true);
        }
        state.handles = None;
        if !state.attempts.is_due() {
            return Ok(false);
        }
        (self.restore)();
        state.handles = self.handles(ruleset)?;
        let is_restored = state.handles.is_some();
        if is_restored {
            tracing::info!(interface = self.interface, "restored the packet rules");
        }
        state.attempts.record(is_restored);
        Ok(is_restored)
    }

    /// None if a table is missing or empty.
    fn handles(&self, ruleset: &Ruleset) -> Result<Option<Vec<u64>>> {
        let handle = |(family, name): &(Family, String)| {
            let has_rules = !ruleset.rules(*family, name, None)?.is_empty();
            Ok(ruleset.table_handle(*family, name)?.filter(|_| has_rules))
        };
        self.tables.iter().map(handle).collect()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}
