//! The rough mode: hosts that are far apart, lose packets and have slow disks.
//!
//! A test asks for it with [`Lab::rough`](crate::Lab::rough). The variable `ROUGH` turns it on for every other lab, so
//! that tests which were written for a perfect network run in it unchanged. `./dev rough` sets that variable.

mod disk;
mod link;
mod sys;

use std::str::FromStr;
use std::sync::LazyLock;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

pub(crate) use disk::Disk;
pub use disk::StuckDisk;
pub(crate) use link::Link;

/// How many times longer everything may take if `ROUGH` is set.
const STRETCH: u32 = 4;

static FROM_ENVIRONMENT: LazyLock<Option<Conditions>> = LazyLock::new(|| {
    let text = std::env::var("ROUGH").ok().filter(|text| !text.is_empty())?;
    Some(text.parse().unwrap_or_else(|error| panic!("ROUGH={text:?}: {error:#}")))
});

/// What the network and the disks of a lab are like. The default is perfect.
///
/// The text form is `round-trip=80ms loss=1% flush=20ms stall=1500ms stalls=1% seed=7`, and each part is optional.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Conditions {
    /// The time that a packet and its answer take between any two hosts.
    pub round_trip: Duration,
    /// The share of the packets that are lost in each direction, from 0 to 1.
    pub loss: f64,
    /// How long the hosts' disks take.
    pub flushes: Flushes,
    /// Decides which packets are lost and which flushes stall, in the order in which each host sees them.
    pub seed: u64,
}

/// The time that is added to each `fsync`, `fdatasync` and `syncfs` of an engine and of the processes that it starts.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Flushes {
    /// The time of a flush that does not stall.
    pub usual: Duration,
    /// The time of a flush that stalls.
    pub stall: Duration,
    /// The share of the flushes that stall, from 0 to 1.
    pub stall_share: f64,
}

impl Conditions {
    /// Hosts with this round trip between them, which lose nothing and have fast disks.
    pub fn distant(round_trip: Duration) -> Self {
        Self { round_trip, ..Self::default() }
    }

    /// The conditions in the variable `ROUGH`, if it is set.
    pub fn from_environment() -> Option<Self> {
        *FROM_ENVIRONMENT
    }
}

impl Flushes {
    /// The disk of a cheap rented server.
    pub const CHEAP: Self = Self {
        usual: Duration::from_millis(20),
        stall: Duration::from_millis(1500),
        stall_share: 0.01,
    };
}

/// Returns a time limit that suits the conditions: `limit` itself, or a multiple if `ROUGH` is set.
///
/// [`wait_until`](crate::wait_until) does this by itself. It is for tests that compare times, or keep their own deadline.
pub fn stretched(limit: Duration) -> Duration {
    if FROM_ENVIRONMENT.is_some() { limit * STRETCH } else { limit }
}

impl FromStr for Conditions {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        let mut conditions = Self::default();
        for part in text.split_whitespace() {
            match part.split_once('=') {
                Some(("round-trip", value)) => conditions.round_trip = parse_time(value)?,
                Some(("loss", value)) => conditions.loss = parse_share(value)?,
                Some(("flush", value)) => conditions.flushes.usual = parse_time(value)?,
                Some(("stall", value)) => conditions.flushes.stall = parse_time(value)?,
                Some(("stalls", value)) => conditions.flushes.stall_share = parse_share(value)?,
                Some(("seed", value)) => conditions.seed = value.parse().context("the seed")?,
                _ => bail!("{part:?} sets none of round-trip, loss, flush, stall, stalls and seed"),
            }
        }
        Ok(conditions)
    }
}

fn parse_time(text: &str) -> Result<Duration> {
    let number = text.strip_suffix("ms").and_then(|number| number.parse().ok());
    number.map(Duration::from_millis).with_context(|| format!("{text:?} is not a time like 80ms"))
}

fn parse_share(text: &str) -> Result<f64> {
    let number = text.strip_suffix('%').and_then(|number| number.parse().ok());
    let percent: f64 = number.with_context(|| format!("{text:?} is not a share like 1%"))?;
    ensure!((0.0..=100.0).contains(&percent), "{text:?} is not between 0% and 100%");
    Ok(percent / 100.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conditions_have_a_text_form() {
        let text = "round-trip=80ms loss=0.5% flush=20ms stall=1500ms stalls=1% seed=7";
        let round_trip = Duration::from_millis(80);
        let all = Conditions { round_trip, loss: 0.005, flushes: Flushes::CHEAP, seed: 7 };
        assert_eq!(text.parse::<Conditions>().unwrap(), all);
        let one = "round-trip=80ms".parse::<Conditions>().unwrap();
        assert_eq!(one, Conditions::distant(round_trip));
        for bad in ["1", "delay=80ms", "round-trip=80", "loss=1", "loss=101%", "seed=x"] {
            assert!(bad.parse::<Conditions>().is_err(), "{bad}");
        }
    }
}
