//! Managers are cut off from the others and reconnected, by a pulled cable or by a network that drops packets in one
//! direction or in both. Meanwhile eight clients write through the majority, and two through each manager on the other
//! side. In the end, every manager must have all writes that either side acknowledged.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use swarm_testkit::Engine as _;

use super::health::{await_healthy, await_successor};
use super::load::{Acknowledged, Attempt, CLIENTS, Load, first_after};
use super::{Goal, Samples};
use crate::side::Side;

/// How long the clients write before the cut, and after the reconnection.
const CALM: Duration = Duration::from_millis(500);
/// The minimum duration of a cut, enough for several elections.
const HOLD: Duration = Duration::from_secs(3);
const MINORITY_CLIENTS_EACH: usize = 2;
const ROUNDS: usize = 20;
const ROUNDS_STOCK: usize = 5;

/// The packets that are lost between the isolated managers and the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Cut {
    /// All packets. The isolated managers notice that their cables are pulled.
    Cable,
    /// Packets from the isolated managers.
    Mute,
    /// Packets to the isolated managers.
    Deaf,
    /// All packets, without any sign of an error.
    Silent,
}

/// Pulls the leader's cable.
pub(super) fn leader(side: &mut Side) -> Result<Vec<Samples>> {
    let figures = [
        "leader's cable pulled: first accepted write",
        "leader's cable pulled: longest wait for an answer",
        "leader's cable pulled: longest wait at a cut-off manager",
    ];
    Scenario { cut: Cut::Cable, with_leader: true, count: 1, figures }.measure(side)
}

/// Drops packets from the leader.
pub(super) fn mute_leader(side: &mut Side) -> Result<Vec<Samples>> {
    let figures = [
        "leader not heard: first accepted write",
        "leader not heard: longest wait for an answer",
        "leader not heard: longest wait at a cut-off manager",
    ];
    Scenario { cut: Cut::Mute, with_leader: true, count: 1, figures }.measure(side)
}

/// Drops packets to the leader.
pub(super) fn deaf_leader(side: &mut Side) -> Result<Vec<Samples>> {
    let figures = [
        "leader deaf: first accepted write",
        "leader deaf: longest wait for an answer",
        "leader deaf: longest wait at a cut-off manager",
    ];
    Scenario { cut: Cut::Deaf, with_leader: true, count: 1, figures }.measure(side)
}

/// Pulls a follower's cable.
pub(super) fn follower(side: &mut Side) -> Result<Vec<Samples>> {
    let figures = [
        "follower's cable pulled: first accepted write",
        "follower's cable pulled: longest wait for an answer",
        "follower's cable pulled: longest wait at a cut-off manager",
    ];
    Scenario { cut: Cut::Cable, with_leader: false, count: 1, figures }.measure(side)
}

/// Cuts off the leader and a follower of five managers. These two still reach each other.
pub(super) fn two_of_five(side: &mut Side) -> Result<Vec<Samples>> {
    let figures = [
        "leader and follower of five cut off: first accepted write",
        "leader and follower of five cut off: longest wait for an answer",
        "leader and follower of five cut off: longest wait at a cut-off manager",
    ];
    Scenario { cut: Cut::Silent, with_leader: true, count: 2, figures }.measure(side)
}

/// A scenario: which managers are cut off, and how.
struct Scenario {
    cut: Cut,
    /// Whether the leader is one of them.
    with_leader: bool,
    count: usize,
    /// The names of the measurements: from the cut to the first accepted write; the longest wait for an answer on the
    /// majority's side, and on the other side.
    figures: [&'static str; 3],
}

/// The results of one round.
struct Round {
    majority: Vec<Attempt>,
    minority: Vec<Attempt>,
    /// When the cut began, and when it was complete.
    cut: (Instant, Instant),
}

impl Scenario {
    fn measure(&self, side: &mut Side) -> Result<Vec<Samples>> {
        let mut first = Vec::new();
        let mut longest = Vec::new();
        let mut refused = Vec::new();
        let mut acknowledged = Acknowledged::default();
        let mut refusals = BTreeMap::new();
        for round in 0..if side.is_stock() { ROUNDS_STOCK } else { ROUNDS } {
            let Round { majority, minority, cut } = self.round(side, round)?;
            let (began, complete) = cut;
            let accepted = first_after(&majority, complete).context("no write was accepted")?;
            first.push((accepted - began).as_secs_f64());
            longest.push(longest_after(&majority, began));
            refused.push(longest_after(&minority, began));
            let late = minority.iter().any(|one| one.started > complete && one.is_accepted());
            ensure!(!late, "a write was acknowledged by a minority, in round {round}");
            for text in majority.iter().chain(&minority).filter_map(|one| one.refusal.as_ref()) {
                *refusals.entry(text.clone()).or_insert(0) += 1;
            }
            acknowledged.note(majority);
            acknowledged.note(minority);
        }
        for (text, times) in refusals {
            crate::table::progress(&format!("{times} times: {text}"));
        }
        await_healthy(side)?;
        acknowledged.check(side)?;
        let [to_first, of_majority, of_minority] = self.figures;
        Ok(vec![
            Samples::new(to_first, Goal::Seconds(1.0), first),
            Samples::new(of_majority, Goal::Seconds(2.0), longest),
            Samples::new(of_minority, Goal::Seconds(1.0), refused),
        ])
    }

    fn round(&self, side: &mut Side, round: usize) -> Result<Round> {
        let leader = await_healthy(side)?;
        let first = if self.with_leader { leader } else { (leader + 1 + round % 2) % side.len() };
        let (minority, majority) = side.split(first, self.count, round);
        let name = format!("{:?}{}{round}", self.cut, if self.with_leader { "-l" } else { "-f" });
        let load = Load::start(side, &majority, CLIENTS, &name);
        let clients = MINORITY_CLIENTS_EACH * minority.len();
        let few = Load::start(side, &minority, clients, &format!("{name}-cut"));
        std::thread::sleep(CALM);
        let began = Instant::now();
        self.cut.apply(side, &minority);
        let complete = Instant::now();
        await_successor(side, majority[0], if self.with_leader { &minority } else { &[] })?;
        std::thread::sleep(HOLD.saturating_sub(began.elapsed()));
        let minority_attempts = few.end()?;
        self.cut.revert(side, &minority);
        std::thread::sleep(CALM);
        Ok(Round { majority: load.end()?, minority: minority_attempts, cut: (began, complete) })
    }
}

/// Returns the longest wait, in seconds, for an answer that came after an event.
fn longest_after(attempts: &[Attempt], event: Instant) -> f64 {
    let after = attempts.iter().filter(|attempt| attempt.ended > event);
    after.map(Attempt::duration).max().unwrap_or_default().as_secs_f64()
}

impl Cut {
    fn apply(self, side: &mut Side, minority: &[usize]) {
        let address = |index: usize| side.engine(index).host().address();
        let (inside, outside): (Vec<usize>, Vec<usize>) =
            (0..side.len()).partition(|index| minority.contains(index));
        let inside: Vec<Ipv4Addr> = inside.into_iter().map(address).collect();
        let outside: Vec<Ipv4Addr> = outside.into_iter().map(address).collect();
        side.at_once(|index, machine| match (self, minority.contains(&index)) {
            (Self::Cable, true) => machine.host().cut_off(),
            (Self::Deaf | Self::Silent, true) => machine.host().deafen(&outside),
            (Self::Mute | Self::Silent, false) => machine.host().deafen(&inside),
            (Self::Cable | Self::Deaf, false) | (Self::Mute, true) => {}
        });
    }

    fn revert(self, side: &mut Side, minority: &[usize]) {
        side.at_once(|index, machine| match (self, minority.contains(&index)) {
            (Self::Cable, true) => machine.host().reconnect(),
            (Self::Cable, false) => {}
            _ => machine.host().deafen(&[]),
        });
    }
}
