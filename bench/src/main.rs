//! Compares three stock Docker Engines with three of our daemons. Each side is a swarm of one manager and two workers,
//! then of three managers. Every machine is its own host, and the same client measures both sides alternately in a
//! single run.
//!
//! `pool.rs` measures standalone Swarm without a comparison, because only published figures exist for the original.
//!
//! `measure/` has a module per measurement, and `side.rs` has the swarms. Measurements that need other machines, other
//! versions of Docker, or hours are deliberately not included.

mod api;
mod crowd;
mod follower;
mod in_memory;
mod interrupt;
mod machine;
mod measure;
mod pool;
mod process;
mod register;
mod service;
mod side;
mod simulated;
mod table;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;

use anyhow::{Result, anyhow};
use clap::Parser;

use crate::measure::network::{changes, tcp};
use crate::measure::{FOLLOWERS, OURS_ONLY, SUITES, Suite, THREE_HOSTS, sharing};
use crate::side::Side;
use crate::table::{Row, Table};

/// Runs the benchmarks, and prints our results, Docker's and the ratio
#[derive(Debug, Parser)]
#[command(name = "bench")]
struct Arguments {
    /// Run only the measurements whose name contains this (repeatable)
    #[arg(long, value_name = "NAME")]
    only: Vec<String>,
    /// Do not measure stock Docker
    #[arg(long)]
    ours_only: bool,
    /// Simulate nodes. For internal use: the benchmark starts itself with this flag
    #[arg(long, hide = true)]
    crowd: Option<String>,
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
    fn selects(&self, name: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|only| name.contains(only))
    }
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    if let Some(part) = &arguments.crowd {
        return crowd::run(part);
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
    let mut table = Table::default();
    if arguments.selects(in_memory::NAME) {
        table::progress(in_memory::NAME);
        table.extend(Row::merge(in_memory::NAME, catch_panic(in_memory::scheduler), None));
    }
    if arguments.selects(pool::NAME) {
        table::progress(pool::NAME);
        table.extend(Row::merge(pool::NAME, catch_panic(pool::measure), None));
    }
    if arguments.selects(register::NAME) {
        table::progress(register::NAME);
        table.extend(Row::merge(register::NAME, catch_panic(register::measure), None));
    }
    if arguments.selects(sharing::FAN_OUT) {
        table::progress(sharing::FAN_OUT);
        table.extend(Row::merge(sharing::FAN_OUT, catch_panic(sharing::from_one_registry), None));
    }
    run_overlays(&arguments, &mut table);
    for suite in &SUITES {
        run(suite, &arguments, &mut table);
    }
    table.print()
}

/// Runs the selected measurements of overlay networks, and the others that Docker can't run.
fn run_overlays(arguments: &Arguments, table: &mut Table) {
    if arguments.selects(tcp::NAME) {
        table::progress(tcp::NAME);
        table.extend(tcp::measure(!arguments.ours_only));
    }
    for (name, measure) in OURS_ONLY.iter().filter(|(name, _)| arguments.selects(name)) {
        table::progress(name);
        let samples = catch_panic(|| measure(&mut Side::ours(THREE_HOSTS)?));
        table.extend(Row::merge(name, samples, None));
    }
    if arguments.selects(changes::NAME) {
        table::progress(changes::NAME);
        table.extend(Row::merge(changes::NAME, catch_panic(changes::measure), None));
    }
}

/// Runs the selected measurements of a suite, on one swarm per side.
fn run(suite: &Suite, arguments: &Arguments, table: &mut Table) {
    if !suite.measures.iter().any(|(name, _)| arguments.selects(name)) {
        return;
    }
    let ours_only =
        arguments.ours_only || suite.measures.iter().all(|(name, _)| *name == FOLLOWERS);
    let mut ours = catch_panic(|| Side::ours(suite.layout));
    let mut stock = if ours_only {
        Err(anyhow!("not measured"))
    } else {
        catch_panic(|| Side::stock(suite.layout))
    };
    for (name, measure) in suite.measures.iter().filter(|(name, _)| arguments.selects(name)) {
        let run_on = |side: &mut Result<Side>| match side {
            Ok(side) => catch_panic(|| measure(side)),
            Err(error) => Err(anyhow!("no swarm to measure: {error:#}")),
        };
        table::progress(&format!("{name}: ours"));
        let ours = run_on(&mut ours);
        if !ours_only {
            table::progress(&format!("{name}: Docker"));
        }
        table.extend(Row::merge(name, ours, (!ours_only).then(|| run_on(&mut stock))));
    }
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
