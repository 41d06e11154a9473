//! The size of the executable.

use anyhow::Result;

use super::{Goal, Samples};

pub(crate) const NAME: &str = "executable";
pub(crate) const SIZE: &str = "the executable's size";

pub(crate) fn measure() -> Result<Vec<Samples>> {
    let bytes = std::fs::metadata(swarm_testkit::swarm_binary())?.len();
    Ok(vec![Samples::new(SIZE, Goal::UnboundMegabytes, vec![bytes as f64 / f64::from(1 << 20)])])
}
