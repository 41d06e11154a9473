//! What three idle managers send, with all headers from Ethernet's on.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::Result;

use super::health::await_healthy;
use super::sharing::sent_bytes;
use super::{Goal, Samples};
use crate::interrupt::check;
use crate::side::Side;

/// The time for the swarm to settle, and the time that is measured.
const PAUSE: Duration = Duration::from_secs(10);
const PERIOD: Duration = Duration::from_secs(30);
/// 10 GB a month.
const GOAL: Goal = Goal::PerSecondMax(3800.0);

pub(super) fn measure(side: &mut Side) -> Result<Vec<Samples>> {
    let leader = await_healthy(side)?;
    let sent = || -> Result<Vec<f64>> {
        (0..side.len()).map(|index| sent_bytes(side.engine(index).host())).collect()
    };
    sleep(PAUSE);
    check()?;
    let (start, before) = (Instant::now(), sent()?);
    sleep(PERIOD);
    check()?;
    let seconds = start.elapsed().as_secs_f64();
    let mut rates: Vec<f64> =
        sent()?.iter().zip(before).map(|(after, before)| (after - before) / seconds).collect();
    let of_leader = rates.remove(leader);
    Ok(vec![
        Samples::new("bytes per second that the idle leader of three sends", GOAL, vec![of_leader]),
        Samples::new("bytes per second that an idle follower sends", GOAL, rates),
    ])
}
