//! The leader is stopped or killed while eight clients write through the other managers. With five managers, another
//! one is killed too. In the end, every manager must have all acknowledged writes.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::health::{await_healthy, await_successor};
use super::load::{Acknowledged, Attempt, CLIENTS, Load, first_after};
use super::{Goal, Samples};
use crate::machine::Machine;
use crate::side::Side;

pub(crate) const LOST: &str = "leader SIGKILLed to first accepted write";
/// How long the clients write before the leader goes, and after its successor has accepted a write.
const CALM: Duration = Duration::from_millis(500);
/// The number of rounds that the goal refers to. Docker takes seconds for each, so it gets fewer.
const ROUNDS: usize = 20;
const ROUNDS_STOCK: usize = 5;

/// Stops the leader with SIGTERM: measures the longest pause between two accepted writes.
pub(super) fn stopped(side: &mut Side) -> Result<Vec<Samples>> {
    let figure = "leader SIGTERMed: gap in accepted writes";
    let name = |round| format!("stop{round}");
    let values = rounds(side, ROUNDS_STOCK, 1, CLIENTS, name, Machine::stop, |attempts, event| {
        let around = attempts.iter().filter(|one| one.is_accepted() && one.ended + CALM > event);
        let mut accepted: Vec<Instant> = around.map(|one| one.ended).collect();
        accepted.sort();
        accepted.array_windows().map(|[previous, next]| *next - *previous).max()
    })?;
    Ok(vec![Samples::new(figure, Goal::Seconds(0.1), values)])
}

/// Kills the leader: measures the time until the first accepted write that started afterwards.
pub(super) fn lost(side: &mut Side) -> Result<Vec<Samples>> {
    Ok(vec![Samples::new(LOST, Goal::Seconds(1.0), time_failovers(side, CLIENTS)?)])
}

/// Returns the seconds of each round of [`lost`], with this many clients.
pub(super) fn time_failovers(side: &mut Side, clients: usize) -> Result<Vec<f64>> {
    rounds(side, count(side), 1, clients, |round| format!("kill{round}"), Machine::kill, to_first)
}

/// Kills the leader and another manager at once.
pub(super) fn two_lost(side: &mut Side) -> Result<Vec<Samples>> {
    let figure = "leader and another of five SIGKILLed to first accepted write";
    let name = |round| format!("two{round}");
    let values = rounds(side, count(side), 2, CLIENTS, name, Machine::kill, to_first)?;
    Ok(vec![Samples::new(figure, Goal::Seconds(1.0), values)])
}

fn to_first(attempts: &[Attempt], event: Instant) -> Option<Duration> {
    first_after(attempts, event).map(|accepted| accepted - event)
}

fn count(side: &Side) -> usize {
    if side.is_stock() { ROUNDS_STOCK } else { ROUNDS }
}

/// Takes the leader and `group_size - 1` other managers down, `count` times. Each round ends when the others accept
/// writes again, and the next one starts when all managers are healthy.
fn rounds(
    side: &mut Side,
    count: usize,
    group_size: usize,
    clients: usize,
    name: impl Fn(usize) -> String,
    take_down: impl Fn(&mut Machine) + Sync,
    figure: impl Fn(&[Attempt], Instant) -> Option<Duration>,
) -> Result<Vec<f64>> {
    let mut values = Vec::new();
    let mut acknowledged = Acknowledged::default();
    for round in 0..count {
        let leader = await_healthy(side)?;
        let (lost, others) = side.split(leader, group_size, round);
        let load = Load::start(side, &others, clients, &name(round));
        std::thread::sleep(CALM);
        let event = Instant::now();
        side.at_once(|index, machine| lost.contains(&index).then(|| take_down(machine)));
        await_successor(side, others[0], &lost)?;
        load.await_write_after(event)?;
        std::thread::sleep(CALM);
        let attempts = load.end()?;
        let value = figure(&attempts, event).context("no write was accepted")?;
        values.push(value.as_secs_f64());
        acknowledged.note(attempts);
        side.at_once(|index, machine| lost.contains(&index).then(|| machine.restart()));
    }
    await_healthy(side)?;
    acknowledged.check(side)?;
    Ok(values)
}
