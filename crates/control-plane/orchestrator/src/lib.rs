//! The orchestrators: create the tasks of services, replace tasks that end, roll out updates, and delete old tasks.
//!
//! ```text
//! services, tasks, nodes, time ──► Enforcer     ──► tasks that no longer fit their node: REJECTED
//!                              ──► LostBuilds   ──► builds that a stock leader has dropped from services
//!                              ──► Versions     ──► old versions of configs and secrets deleted
//!            the load of tasks ──► Scaler       ──► replicas of services
//!                              ──► Orchestrator ──► new tasks, desired states of tasks, update status of services
//!                              ──► Cron         ──► runs of jobs that have a schedule
//!                              ──► StartOrder   ──► services that may start, and why the others wait
//!                              ──► Reaper       ──► old tasks deleted
//! ```
//!
//! [`release`] gives the services of a stack their specifications in order.
//!
//! A task is never restarted: a new task replaces it in its slot (a number for replicated services, a node for global
//! ones). Desired states only move forward, except for tasks of a node that has returned (`returned_node`). Pure: the
//! time is an argument, and identifiers come from a source that the caller provides. Deliberately not here: choosing
//! nodes (scheduler) and assigning addresses (allocator). Mirrors SwarmKit's package `manager/orchestrator`.

pub mod cron;
mod defaults;
mod dirty;
mod enforcer;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
mod lost_builds;
mod members;
mod moves;
pub mod options;
mod orchestrator;
mod plan;
mod prepull;
mod reaper;
pub mod release;
mod restart;
pub mod revise;
mod scaler;
mod slot;
mod start_order;
mod stop_delay;
mod task;
mod timers;
mod update;
pub mod versions;

#[cfg(test)]
mod tests;

pub use cron::Cron;
pub use dirty::{is_dirty, replaces_tasks};
pub use enforcer::Enforcer;
pub use lost_builds::LostBuilds;
pub use orchestrator::Orchestrator;
pub use reaper::Reaper;
pub use scaler::{Reports, Scaler};
pub use start_order::StartOrder;

use swarm_proto::id::IdSource;
use swarm_store::ControlLoop;

/// The maximum number of tasks per service, which is more than any known cluster runs. Each task takes one or two
/// kilobytes of memory on every manager, so a mistyped replica count could crash all of them.
pub const TASKS_MAX: u64 = 1_000_000;

/// The control loops of this crate, in the order in which a driver runs them. Each one that creates objects gets its
/// own source of identifiers. `reports` has the load of tasks.
pub fn control_loops(ids: impl Fn() -> IdSource, reports: Reports) -> Vec<Box<dyn ControlLoop>> {
    vec![
        Box::new(Enforcer::default()),
        // These three change specifications, so the orchestrator sees only their results.
        Box::new(LostBuilds::default()),
        Box::new(versions::Versions::default()),
        Box::new(Scaler::new(reports)),
        Box::new(Orchestrator::new(ids())),
        // Runs after the orchestrator, so that a job that continues doesn't look finished.
        Box::new(Cron::default()),
        Box::new(StartOrder::default()),
        Box::new(Reaper::default()),
    ]
}
