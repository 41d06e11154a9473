//! `swarm takeover`: replaces dockerd on this machine.
//!
//! Without `--swarm`, `engine` moves the data of a stopped dockerd. With it, `handover` changes the daemon of a node in
//! a running swarm, in either direction:
//!
//! ```text
//!   survey, plan ──> journal ──> evacuate ──> stop ──> data ──> membership ──> start ──> restore
//! ```
//!
//! | modules | what they do |
//! |---|---|
//! | `survey`, `plan` | read the swarm, and decide what will happen; `plan` is pure |
//! | `handover::consent` | checks this machine, shows the plan and asks |
//! | `journal` | remembers what was changed in the swarm, so that a later run can restore it |
//! | `evacuation`, `entrance` | move tasks and clients away from the node, and let them return |
//! | `daemon`, `api` | start, stop and ask the two daemons |
//! | `data`, `membership` | carry volumes and images, and the certificate and the Raft log, to the other daemon |
//!
//! Every step can be repeated. At most one daemon has the membership at any time, and its volumes are the current ones.

mod api;
mod daemon;
mod data;
mod dialog;
mod engine;
mod entrance;
mod evacuation;
mod flags;
mod handover;
mod journal;
mod membership;
mod plan;
mod survey;

use std::process::ExitCode;

pub use flags::Flags;

/// Runs the command.
pub fn run(flags: &Flags) -> anyhow::Result<ExitCode> {
    let options = flags.options()?;
    if flags.swarm { handover::run(flags, &options) } else { engine::take_over(flags, &options) }
}
