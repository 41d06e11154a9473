//! Checks that a rough cluster without faults is calm: it keeps its leader and its nodes, and a write takes less than
//! two round trips.

use std::time::Duration;

use swarm_proto::v1::Node;
use swarm_proto::v1::node_status::State;

use crate::membership::machine_of;
use crate::rough::Roughness;
use crate::violation::{Violation, violation};
use crate::worker::Worker;
use crate::world::World;

/// How long the cluster is watched.
const CALM_TIME: Duration = Duration::from_secs(60);
/// The interval at which a write is looked at.
const STEP: Duration = Duration::from_millis(10);
/// A write may meet two stalled flushes and some lost packets.
const WRITE_MAX: Duration = Duration::from_secs(10);

/// Writes one entry after another, and watches the cluster meanwhile.
pub(crate) fn watch(world: &mut World, roughness: Roughness) -> Result<(), Violation> {
    // A worker without tasks may still be looking for the leader when all services have converged.
    let deadline = world.env.now + world.env.options.convergence_max;
    while let Some(id) = unready_worker(world) {
        if world.env.now >= deadline {
            return Err(violation!("workers return after the faults: {id} does not"));
        }
        world.run(world.env.now + Duration::from_secs(1))?;
    }
    let leader = world.leader().ok_or("the leader stays after the faults")?;
    if world.env.random.chance(500) {
        leave_bare_majority(world, leader);
    }
    let terms = world.env.checks.leaders.terms();
    let end = world.env.now + CALM_TIME;
    let mut times = Vec::new();
    while world.env.now < end {
        let time = write(world, leader)?;
        if world.leader() != Some(leader) || world.env.checks.leaders.terms() != terms {
            return Err(violation!("a calm cluster keeps its leader: {leader} lost office"));
        }
        times.push(time.ok_or("a calm cluster writes quickly: a write has not succeeded")?);
        if let Some(id) = unready_worker(world) {
            return Err(violation!("a calm cluster keeps its nodes: {id} is not ready"));
        }
    }
    times.sort_unstable();
    let median = times[times.len() / 2];
    // With a bare majority, most writes wait behind some lost packet on the only link.
    if median > roughness.round_trip * 2 + roughness.flush + STEP * 3 {
        return Err(violation!("a calm cluster writes quickly: {median:?} with {roughness:?}"));
    }
    Ok(())
}

/// Stops as many followers as the group can spare, so that the leader depends on every remaining link.
fn leave_bare_majority(world: &mut World, leader: u64) {
    let voters = world.process(leader).map_or_default(|process| process.status().voters);
    let spare = voters.len().saturating_sub(1) / 2;
    for follower in voters.into_iter().map(machine_of).filter(|id| *id != leader).take(spare) {
        world.restart_manager(follower, true, CALM_TIME);
    }
}

/// A worker that is not ready, according to the leader.
fn unready_worker(world: &mut World) -> Option<String> {
    let tables = world.leader().and_then(|id| world.process(id))?.tables();
    let is_unready =
        |id: &String| tables.get::<Node>(id).is_some_and(|node| node.state() != State::Ready);
    world.workers.values().map(Worker::node_id).find(is_unready)
}

/// How long the commit of an entry takes. `None` if it fails.
fn write(world: &mut World, leader: u64) -> Result<Option<Duration>, Violation> {
    let began = world.env.now;
    let Some(process) = world.process(leader) else { return Ok(None) };
    let mut committed = process.propose_empty_entry();
    world.run_manager(leader, false);
    world.execute_effects();
    while world.env.now < began + WRITE_MAX {
        world.run(world.env.now + STEP)?;
        if let Ok(outcome) = committed.try_recv() {
            return Ok(outcome.ok().map(|_| world.env.now - began));
        }
    }
    Ok(None)
}
