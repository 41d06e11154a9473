//! Compares three Docker Engines with three of our daemons. Each side is a swarm of one manager and two workers,
//! then of three managers. Every machine is its own host, and the same client measures both sides alternately in a
//! single run.
//!
//! `pool.rs` measures standalone Swarm without a comparison, because only published figures exist for the original.
//!
//! `measure/` has a module per measurement, and `side.rs` has the swarms. Measurements that need other machines, other
//! versions of Docker, or hours are deliberately not included.

mod api;
mod check;
mod follower;
mod in_memory;
mod interrupt;
mod journal;
mod machine;
mod measure;
mod pool;
mod process;
mod publish;
mod register;
mod rounding;
mod rounds;
mod run;
mod service;
mod side;
mod simulated;
mod simulated_nodes;
mod table;
mod usage;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;

use anyhow::{Result, anyhow};
use clap::Parser;

use crate::measure::network::changes;

/// Other names that `--only` accepts, each with its measurement.
const ALIASES: [(&str, &str); 13] = [
    ("managers-leader", "managers-killed-leader"),
    ("managers-machine", "managers-lost-machine"),
    ("managers-handover", "managers-stopped-leader"),
    ("parted-leader", "partition-leader"),
    ("parted-mute-leader", "partition-mute-leader"),
    ("parted-deaf-leader", "partition-deaf-leader"),
    ("parted-follower", "partition-follower"),
    ("parted-two-of-five", "partition-two-of-five"),
    ("newcomer", "manager-join"),
    ("crowd", "deploy-1000-nodes"),
    ("multitude", "heartbeats-5000-nodes"),
    ("thousand-nodes", "memory-1000-nodes"),
    ("rest", "idle-memory"),
];

/// Runs the benchmarks, and prints our results, Docker's and the ratio
#[derive(Debug, Parser)]
#[command(name = "bench")]
struct Arguments {
    /// Run only the measurements whose name contains this (repeatable); docs/measurements.md has the names
    #[arg(long, value_name = "NAME")]
    only: Vec<String>,
    /// Do not measure Docker Engine
    #[arg(long)]
    ours_only: bool,
    /// Measure a few figures, and fail if one is worse than in bench/recorded.json
    #[arg(long, conflicts_with_all = ["only", "ours_only", "record"])]
    check: bool,
    /// Measure the figures of --check, and write them to bench/recorded.json
    #[arg(long, conflicts_with_all = ["only", "ours_only"])]
    record: bool,
    /// Write the figures to the documents and bench/recorded.json; with --only, just replace their rows in the documents
    #[arg(long, conflicts_with_all = ["ours_only", "check", "record"])]
    publish: bool,
    /// Simulate nodes. For internal use: the benchmark starts itself with this flag
    #[arg(long, hide = true)]
    simulated_nodes: Option<String>,
    /// Simulate engines. For internal use: the benchmark starts itself with this flag
    #[arg(long, hide = true, num_args = 1)]
    engines: Option<String>,
    /// Run a node's overlay networks in this directory. For internal use: the benchmark starts itself with this flag
    #[arg(long, hide = true)]
    overlay_node: Option<PathBuf>,
    /// Run that node's DNS server. For internal use: the benchmark starts itself with this flag
    #[arg(long, hide = true)]
    overlay_dns: bool,
}

impl Arguments {
    fn publishes_all(&self) -> bool {
        self.publish && self.only.is_empty()
    }

    fn selects(&self, name: &str) -> bool {
        if self.check || self.record {
            return check::needs(name);
        }
        self.only.is_empty() || self.only.iter().any(|only| is_named(name, only))
    }
}

/// Whether a word of `--only` selects a measurement.
fn is_named(name: &str, word: &str) -> bool {
    name.contains(word) || ALIASES.iter().any(|(alias, of)| *of == name && alias.contains(word))
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    if let Some(part) = &arguments.simulated_nodes {
        return simulated_nodes::run(part);
    }
    if let Some(part) = &arguments.engines {
        let mut words = part.rsplitn(3, ' ');
        let mut number = || -> Result<usize> { Ok(words.next().unwrap_or_default().parse()?) };
        let containers = number()?;
        let engines = number()?;
        return simulated::run(words.next().unwrap_or_default(), engines, containers);
    }
    if let Some(directory) = &arguments.overlay_node {
        return changes::run_node(directory);
    }
    if arguments.overlay_dns {
        return changes::run_dns();
    }
    interrupt::watch()?;
    let recorded = arguments.check.then(check::recorded).transpose()?;
    let table = run::measure(&arguments)?;
    table.print()?;
    if arguments.publishes_all() {
        publish::replace_all(&table)?;
    } else if arguments.publish {
        publish::replace_measured(&table)?;
    }
    if arguments.record || arguments.publishes_all() {
        check::record(&table)?;
    }
    recorded.map_or(Ok(()), |recorded| check::compare(&recorded, &table))
}

/// Runs a step and turns a panic into an error, so that the other measurements continue.
fn catch_panic<T>(work: impl FnOnce() -> Result<T>) -> Result<T> {
    interrupt::check()?;
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().cloned();
        let text = text.or_else(|| panic.downcast_ref::<&str>().map(ToString::to_string));
        Err(anyhow!(text.unwrap_or_else(|| "it panicked".into())))
    })
}
