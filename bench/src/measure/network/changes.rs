//! The processor time that one node needs for one changed service among 3,000.
//!
//! A process on a host of its own runs the daemon's code for overlay networks, with the real kernel and DNS server. It
//! gets the frames that managers would send.

mod clock;
mod frames;
mod node;

use std::os::fd::AsFd as _;
use std::path::Path;

use anyhow::Result;
use serde::{Deserialize, Serialize};
use swarm_testkit::{Lab, Output};

use crate::measure::{Goal, Samples};
use crate::rounding::number;
use crate::table::median_of;
use clock::Cost;

/// The name of this measurement.
pub(crate) const NAME: &str = "overlay-changes";

/// What the node's process prints.
#[derive(Debug, Serialize, Deserialize)]
struct Report {
    load: Cost,
    additions: Vec<Cost>,
    removals: Vec<Cost>,
}

/// Starts the node, and summarises its report.
pub(crate) fn measure() -> Result<Vec<Samples>> {
    let host = Lab::new().host("node");
    let directory = host.directory().join("exec");
    std::fs::create_dir(&directory)?;
    Output::of(host.command("mount").args(["-t", "tmpfs", "tmpfs"]).arg(&directory)).ok();
    let mut command = host.command(std::env::current_exe()?);
    let report = Output::of(command.arg("--overlay-node").arg(directory)).ok();
    let Report { load, additions, removals } = serde_json::from_str(&report)?;
    let goal = Goal::Milliseconds(3.0);
    Ok(vec![
        samples("3,000 services: processor time for a new backend", goal, &additions),
        samples("3,000 services: processor time for a removed backend", goal, &removals),
        samples("3,000 services: processor time to load all", Goal::UnboundMilliseconds, &[load]),
    ])
}

/// The main function of the node's process.
pub(crate) fn run_node(directory: &Path) -> Result<()> {
    let report = tokio::runtime::Runtime::new()?.block_on(node::run(directory))?;
    Ok(serde_json::to_writer(std::io::stdout(), &report)?)
}

/// The main function of the node's DNS process, whose standard input is its socket.
pub(crate) fn run_dns() -> Result<()> {
    Ok(swarm_dns::serve(std::io::stdin().as_fd().try_clone_to_owned()?.into())?)
}

fn samples(figure: &'static str, goal: Goal, costs: &[Cost]) -> Samples {
    let median =
        |part: fn(&Cost) -> f64| number(median_of(&costs.iter().map(part).collect::<Vec<_>>()));
    let note = format!(
        "daemon {} ms, DNS {} ms, kernel threads {} ms; {} ms elapsed",
        median(|cost| cost.daemon),
        median(|cost| cost.dns),
        median(|cost| cost.kernel),
        median(|cost| cost.elapsed),
    );
    let values = costs.iter().map(|cost| cost.daemon + cost.dns + cost.kernel).collect();
    Samples { figure, goal, values, note: Some(note) }
}
