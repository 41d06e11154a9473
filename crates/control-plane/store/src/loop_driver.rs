//! One transaction's worth of work for the control loops: passes them every change, lets them plan, and writes their
//! plans.
//!
//! All loops run in one transaction on the newest proposed tables. Each sees what the others just planned, until
//! nothing is left to plan. So a new service becomes assigned tasks in one log entry, which is synced together with the
//! request that caused it. Not here: decisions, and when to run a cycle, which is up to the caller (the manager's
//! control driver, the simulation).

use std::collections::VecDeque;
use std::time::{Duration, Instant, SystemTime};

use tracing::{debug, warn};

use crate::change::{Change, Write};
use crate::control_loop::{ControlLoop, PORTION};
use crate::store::Store;
use crate::tables::Tables;
use crate::transaction::Transaction;

/// The most objects in one log entry; the remaining planned writes go into the next. Limits how long others wait for
/// the writer to some ten milliseconds.
const OBJECTS_PER_ENTRY_MAX: usize = PORTION;
/// How many times in a row the loops may react to each other; more means that two of them disagree.
const ROUNDS_MAX: usize = 32;
/// How far the clock may go back before the loops restart. A smaller step only delays their plans by that much.
const CLOCK_STEP_MAX: Duration = Duration::from_secs(1);

/// Plans that take longer are logged, because all other writers wait meanwhile.
const SLOW_PLAN: Duration = Duration::from_millis(50);

const PAUSE_MIN: Duration = Duration::from_millis(1);

/// How long to wait after a cycle.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rest {
    /// Until something changes, and at most this long.
    UntilFed(Option<Duration>),
    /// For [`Rest::UNSETTLED`], whatever changes: the loops did not settle, or could not write.
    Unsettled,
}

impl Rest {
    /// There is more to do.
    pub const AT_ONCE: Self = Self::UntilFed(Some(Duration::ZERO));
    /// How long to wait when the loops disagree.
    pub const UNSETTLED: Duration = Duration::from_secs(1);

    /// The longest wait; `None` if there is no limit.
    pub fn length(self) -> Option<Duration> {
        match self {
            Self::UntilFed(length) => length,
            Self::Unsettled => Some(Self::UNSETTLED),
        }
    }
}

/// Drives the control loops; this is its state between transactions.
#[derive(Debug)]
pub struct LoopDriver {
    /// Planned and not yet written.
    backlog: VecDeque<Write>,
    resync: bool,
    /// When the last cycle was.
    last: SystemTime,
}

impl Default for LoopDriver {
    fn default() -> Self {
        Self { backlog: VecDeque::new(), resync: true, last: SystemTime::UNIX_EPOCH }
    }
}

impl LoopDriver {
    /// Drops planned writes that are not yet written: the loops restart from the tables.
    pub fn restart(&mut self) {
        self.backlog.clear();
        self.resync = true;
    }

    /// The state from which the loops must restart before the next cycle, through [`LoopDriver::catch_up`]; usually
    /// `None`.
    pub fn start(&self, store: &Store) -> Option<(Tables, SystemTime)> {
        store.begin_feed(self.resync)
    }

    /// Restarts the loops. Don't call this within a transaction: with many objects it takes seconds, and others must be
    /// able to write.
    pub fn catch_up(
        &mut self,
        loops: &mut [Box<dyn ControlLoop>],
        (tables, now): (Tables, SystemTime),
    ) {
        self.backlog.clear();
        for control_loop in loops {
            control_loop.resync(now, &tables);
        }
        self.resync = false;
        self.last = now;
    }

    /// Does one transaction's worth of work and returns how long to wait after it. Call [`LoopDriver::start`] first.
    pub fn cycle(
        &mut self,
        loops: &mut [Box<dyn ControlLoop>],
        transaction: &mut Transaction<'_>,
    ) -> Rest {
        let now = transaction.now();
        // After the clock was set back, the instants that the loops keep are far in the future.
        self.resync |= now + CLOCK_STEP_MAX < self.last;
        self.last = now;
        let batch = transaction.drain_feed();
        if batch.resync || self.resync {
            self.restart();
            return Rest::AT_ONCE;
        }
        for change in &batch.changes {
            notify(loops, now, transaction, change);
        }
        for _ in 0..ROUNDS_MAX {
            let mut settled = true;
            for index in 0..loops.len() {
                if self.backlog.is_empty() {
                    let start = Instant::now();
                    self.backlog.extend(loops[index].plan(now, transaction.tables()));
                    let took = start.elapsed();
                    let name = loops[index].name();
                    if took >= SLOW_PLAN {
                        debug!(name, ?took, writes = self.backlog.len(), "slow plan");
                    }
                }
                settled &= self.backlog.is_empty();
                self.write(loops, now, transaction);
                if self.resync || !self.backlog.is_empty() {
                    return Rest::AT_ONCE;
                }
            }
            if loops.iter().any(|control_loop| control_loop.is_behind()) {
                return Rest::AT_ONCE;
            }
            if settled {
                return rest(loops, now);
            }
        }
        warn!("the control loops did not settle");
        Rest::Unsettled
    }

    /// Writes as much of the backlog as the entry can hold, and passes each resulting change to every loop.
    fn write(
        &mut self,
        loops: &mut [Box<dyn ControlLoop>],
        now: SystemTime,
        transaction: &mut Transaction<'_>,
    ) {
        let has_room = |transaction: &Transaction<'_>, write: &Write| {
            (transaction.objects_changed() < OBJECTS_PER_ENTRY_MAX && !transaction.is_full())
                || transaction.has_changed(write.object())
        };
        let mut follows_resource = false;
        while let Some(write) = self.backlog.pop_front() {
            let is_resource = matches!(write, Write::CreateResource(_) | Write::UpdateResource(_));
            if !(has_room(transaction, &write) || (follows_resource && is_resource)) {
                return self.backlog.push_front(write);
            }
            follows_resource = is_resource;
            if let Err(error) = transaction.write(write) {
                // A request was written between planning and writing: plan again.
                debug!(%error, "a planned write no longer fits");
                return self.restart();
            }
            if let Some(change) = transaction.last().cloned() {
                notify(loops, now, transaction, &change);
            }
        }
    }
}

fn notify(
    loops: &mut [Box<dyn ControlLoop>],
    now: SystemTime,
    transaction: &Transaction<'_>,
    change: &Change,
) {
    for control_loop in loops {
        control_loop.observe(now, transaction.tables(), change);
    }
}

fn rest(loops: &[Box<dyn ControlLoop>], now: SystemTime) -> Rest {
    let wakeup = loops.iter().filter_map(|control_loop| control_loop.wakeup()).min();
    // At least a millisecond: a loop that returns an instant in the past must not spin.
    let pause = |at: SystemTime| at.duration_since(now).unwrap_or_default().max(PAUSE_MIN);
    Rest::UntilFed(wakeup.map(pause))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::immediate_proposer::ImmediateProposer;

    /// Has nothing to do, and asks for its next plan at a fixed time.
    struct Waits(Duration);

    impl ControlLoop for Waits {
        fn name(&self) -> &'static str {
            "waits"
        }

        fn resync(&mut self, _: SystemTime, _: &Tables) {}

        fn observe(&mut self, _: SystemTime, _: &Tables, _: &Change) {}

        fn plan(&mut self, _: SystemTime, _: &Tables) -> Vec<Write> {
            Vec::new()
        }

        fn wakeup(&self) -> Option<SystemTime> {
            Some(SystemTime::UNIX_EPOCH + self.0)
        }
    }

    #[test]
    fn consecutive_resources_share_a_log_entry() {
        use swarm_proto::v1::{Annotations, Extension, Resource};
        let named = |name: &str| Some(Annotations { name: name.into(), ..Default::default() });
        let kind = |id: &str| {
            Write::CreateExtension(Box::new(Extension {
                id: id.into(),
                annotations: named(id),
                ..Default::default()
            }))
        };
        let mut driver = LoopDriver::default();
        driver.backlog.push_back(kind("first"));
        for id in (0..OBJECTS_PER_ENTRY_MAX + 5).map(|number| number.to_string()) {
            let resource = Resource {
                annotations: named(&id),
                id,
                kind: "first".into(),
                ..Default::default()
            };
            driver.backlog.push_back(Write::CreateResource(Box::new(resource)));
        }
        driver.backlog.push_back(kind("second"));
        let written = ImmediateProposer::store().propose(|transaction| {
            driver.write(&mut [], SystemTime::UNIX_EPOCH, transaction);
            Ok::<_, crate::Error>(())
        });
        assert!(written.is_ok());
        assert_eq!(driver.backlog.len(), 1);
    }

    #[test]
    fn a_wait_ends_at_the_next_change_however_long_it_is() {
        for length in [Duration::from_millis(1), Rest::UNSETTLED, Duration::from_secs(9)] {
            let mut loops: Vec<Box<dyn ControlLoop>> = vec![Box::new(Waits(length))];
            assert_eq!(
                rest(&loops, SystemTime::UNIX_EPOCH),
                Rest::UntilFed(Some(length)),
                "{length:?}"
            );
            let store = ImmediateProposer::store();
            store.attach_feed();
            let mut driver = LoopDriver::default();
            let start = driver.start(&store).expect("the loops have not started yet");
            driver.catch_up(&mut loops, start);
            let cycle = store.propose(|transaction| {
                Ok::<_, crate::Error>(driver.cycle(&mut loops, transaction))
            });
            // Its wakeup time is long past.
            let (rest, _) = cycle.expect("nothing is written");
            assert_eq!(rest, Rest::UntilFed(Some(PAUSE_MIN)));
        }
    }
}
