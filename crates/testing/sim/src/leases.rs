//! Simulates the leases of one slot with `swarm.volumes.failover`, on the real state machines of `slot-copies`.
//!
//! The invariants: two copies never run at once, and a lost quorum alone freezes nothing. Raft is reduced to one log
//! that only the latest leader can extend, so a run covers 20 minutes in a fraction of a second. The leader may take any
//! node for lost at any time.

mod faults;
mod manager;
mod node;
mod world;

use std::time::Duration;

use self::world::World;

/// How long the faults last.
const FAULT_TIME: Duration = Duration::from_mins(15);
/// The time for the first fence, and for the recovery from the faults.
const CALM_TIME: Duration = Duration::from_mins(3);
/// How long the slot may rest after a power cut, without the time for the switch itself.
const FAILOVER_MAX: Duration = Duration::from_secs(37);

/// A bug in the simulation's drivers, which the checks must find.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bug {
    /// The leader waits 28 s for its last grant.
    ShortWait,
    /// The leader takes 5 s off the time that the witness reports.
    ShortWitnessWait,
    /// A new leader does not wait for the grants of earlier ones.
    ForgetsEarlierLeaders,
    /// A leader grants without a quorum's confirmation.
    SkipsQuorum,
    /// The leader ignores a lease that came with a fence, or from a former witness.
    IgnoresNewFence,
    /// A witness does not save its revocations.
    ForgetsRevocation,
    /// A holder counts a lease from the answer's arrival.
    CountsFromAnswer,
    /// A holder never asks its witness.
    SkipsWitness,
}

/// What a run is like.
#[derive(Debug, Clone, Copy, Default)]
pub struct Options {
    /// The only faults are elections and times without a quorum. The slot must then run without a break.
    pub loses_only_quorum: bool,
    /// The bug to inject.
    pub bug: Option<Bug>,
    /// Whether to print the events to standard error.
    pub is_verbose: bool,
}

/// What has happened in a run in which every check has held.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Report {
    /// The switches to the standby.
    pub failovers: u64,
    /// The failovers that a returning holder has ended.
    pub aborts: u64,
    /// The renewals by witnesses.
    pub witnessed: u64,
    /// The same for runs with the same events.
    pub digest: u64,
}

/// Runs one seed.
///
/// # Errors
/// The end of the trace, and what did not hold.
pub fn run(seed: u64, options: Options) -> Result<Report, String> {
    let mut world = World::new(seed, options);
    match scenario(&mut world) {
        Ok(()) => Ok(Report { digest: world.trace.digest(), ..world.report }),
        Err(violation) => Err(format!("{}seed {seed}: {violation}", world.trace.tail())),
    }
}

fn scenario(world: &mut World) -> Result<(), &'static str> {
    world.run_for(CALM_TIME)?;
    world.begin_faults();
    world.run_for(FAULT_TIME)?;
    world.end_faults();
    world.run_for(CALM_TIME)?;
    let [holder] = world.writers()[..] else { return Err("the slot has not recovered") };
    world.cut_power(holder);
    world.run_for(FAILOVER_MAX)?;
    if world.writers().is_empty() { Err("the slot has not failed over in time") } else { Ok(()) }
}
