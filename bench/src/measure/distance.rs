//! Three managers with a round trip of 80 ms between any two: the time of a write, and of a failover.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use swarm_testkit::{Conditions, Lab};

use super::health::await_healthy;
use super::{Goal, Peer, Samples, Suite, leader};
use crate::service::{Service, spec};
use crate::side::{Layout, Side};

const ROUND_TRIP: Duration = Duration::from_millis(80);
const WRITES: usize = 31;
/// One client for each remaining manager. Docker writes one change at a time, so at this distance each of eight clients
/// would give up before its turn.
const CLIENTS: usize = 2;

/// The measurements, which run in a [`lab`].
pub(crate) const SUITE: Suite = Suite {
    layout: Layout { managers: 3, workers: 0, spares: 0 },
    peer: Peer::Always,
    measures: &[("distant-write", write), ("distant-failover", failover)],
};

/// Creates a lab whose hosts are far apart.
pub(crate) fn lab() -> Lab {
    Lab::rough(Conditions::distant(ROUND_TRIP))
}

fn write(side: &mut Side) -> Result<Vec<Samples>> {
    let leader = await_healthy(side)?;
    let follower = (leader + 1) % side.len();
    let samples = |figure, values| Samples::new(figure, Goal::ShareOfDocker(1.0), values);
    let both = vec![
        samples("managers 80 ms apart: a write through the leader", time_writes(side, leader)?),
        samples("managers 80 ms apart: a write through a follower", time_writes(side, follower)?),
    ];
    ensure!(await_healthy(side)? == leader, "the leader changed during the writes");
    Ok(both)
}

/// Creates services without replicas through a manager, one after the other. Returns the milliseconds of each.
fn time_writes(side: &Side, manager: usize) -> Result<Vec<f64>> {
    let mut client = side.client(manager)?;
    let mut values = Vec::new();
    for number in 0..WRITES {
        crate::interrupt::check()?;
        let spec = spec(&format!("write{manager}-{number}"), &side.image, 0);
        let start = Instant::now();
        Service::create(&mut client, &spec)?;
        values.push(start.elapsed().as_secs_f64() * 1000.0);
    }
    Ok(values)
}

fn failover(side: &mut Side) -> Result<Vec<Samples>> {
    let figure = "managers 80 ms apart: leader SIGKILLed to first accepted write";
    let values =
        leader::time_failovers(side, CLIENTS)?.iter().map(|seconds| seconds * 1000.0).collect();
    Ok(vec![Samples::new(figure, Goal::ShareOfDocker(0.25), values)])
}
