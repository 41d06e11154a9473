//! The scheduler: assigns a node to every waiting task.
//!
//! ```text
//! nodes, tasks (changes) ──► Scheduler ──► tasks PENDING → ASSIGNED, or the reason for waiting in status.err
//! ```
//!
//! Pure: no I/O, no clock, no randomness. The caller writes the resulting plan to the store. Deliberately not here:
//! creating and replacing tasks (orchestrator), addresses and ports (allocator). Mirrors SwarmKit's packages
//! `manager/scheduler` and `api/genericresource`.

pub mod affinity;
pub mod balance;
pub mod disk;
pub mod generic;
pub mod reason;
pub mod successor;
pub mod volumes;

mod data_place;
mod decision;
mod demand;
mod failures;
mod filter;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
mod image;
mod neighbours;
mod node;
mod node_filter;
mod nodes;
mod overlay;
mod placement;
mod policy;
mod ports;
mod refusal;
mod scheduler;
mod spread;
pub mod start;
mod waiting;

#[cfg(test)]
mod tests;

pub use demand::PREFERENCES_MAX;
pub use failures::{FAILURES_MAX, INCIDENT};
pub use image::probes::is_probe;
pub use overlay::overlay_refusal;
pub use policy::ignores_availability;
pub use scheduler::Scheduler;

use swarm_store::ControlLoop;

/// The control loops that place tasks, in the order in which a driver runs them.
pub fn control_loops() -> Vec<Box<dyn ControlLoop>> {
    vec![
        // The scheduler needs to know where the data of a new task is.
        Box::new(swarm_slot_copies::leader::Custody::default()),
        Box::new(swarm_slot_copies::leader::DataJobs::default()),
        Box::new(Scheduler::default()),
        // After the scheduler, so that a replacement takes over a cluster volume before it is unpublished.
        Box::new(volumes::Publications::default()),
    ]
}
