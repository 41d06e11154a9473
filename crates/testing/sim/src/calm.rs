//! Checks that a rough cluster without faults is calm: it keeps its leader and its nodes, and a write takes about one
//! round trip.

use std::time::Duration;

use swarm_proto::v1::Node;

use crate::rough::Roughness;
use crate::violation::{Violation, violation};
use crate::world::World;

/// How long the cluster is watched.
const CALM_TIME: Duration = Duration::from_secs(60);
/// The interval at which a write is looked at.
const STEP: Duration = Duration::from_millis(10);
/// A write may meet two stalled flushes and some lost packets.
const WRITE_MAX: Duration = Duration::from_secs(10);

/// Writes one entry after another, and watches the cluster meanwhile.
pub(crate) fn watch(world: &mut World, roughness: Roughness) -> Result<(), Violation> {
    let leader = world.leader().ok_or("the leader stays after the faults")?;
    let terms = world.env.checks.leaders.terms();
    let end = world.env.now + CALM_TIME;
    let mut times = Vec::new();
    while world.env.now < end {
        let time = write(world, leader)?;
        if world.leader() != Some(leader) || world.env.checks.leaders.terms() != terms {
            return Err(violation!("a calm cluster keeps its leader: {leader} lost office"));
        }
        times.push(time.ok_or("a calm cluster writes quickly: a write has not succeeded")?);
        let tables = world.process(leader).ok_or("the leader runs")?.tables();
        let is_down = |id: &String| tables.get::<Node>(id).is_some_and(|node| node.is_down());
        if let Some(id) = world.workers.values().map(|worker| worker.node_id()).find(is_down) {
            return Err(violation!("a calm cluster keeps its nodes: {id} is down"));
        }
    }
    times.sort_unstable();
    let median = times[times.len() / 2];
    if median > roughness.round_trip * 3 / 2 + roughness.flush + STEP * 3 {
        return Err(violation!("a calm cluster writes quickly: {median:?} with {roughness:?}"));
    }
    Ok(())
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
