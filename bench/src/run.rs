//! Runs the selected measurements, one after the other.

use anyhow::{Result, anyhow, bail};
use swarm_testkit::Lab;

use crate::journal::Journal;
use crate::measure::network::{changes, near, tcp};
use crate::measure::{
    OURS_ONLY, Peer, SUITES, Samples, Suite, THREE_HOSTS, distance, executable, idle_traffic,
    sharing, throughput,
};
use crate::side::Side;
use crate::table::{Row, Table, progress};
use crate::usage::await_quiet;
use crate::{Arguments, catch_panic, in_memory, pool, register};

struct Run<'a> {
    arguments: &'a Arguments,
    journal: Option<Journal>,
    table: Table,
    /// Set for a dry run, which only collects the names of the measurements.
    names: Option<Vec<String>>,
}

/// Returns the results in the order of the published table.
pub(crate) fn measure(arguments: &Arguments) -> Result<Table> {
    check_selection(arguments)?;
    let journal = arguments.publishes_all().then(Journal::open).transpose()?;
    let mut run = Run { arguments, journal, table: Table::default(), names: None };
    all_steps(&mut run)?;
    Ok(run.table)
}

/// Refuses an `--only` that selects nothing.
fn check_selection(arguments: &Arguments) -> Result<()> {
    let mut dry =
        Run { arguments, journal: None, table: Table::default(), names: Some(Vec::new()) };
    all_steps(&mut dry)?;
    let names = dry.names.unwrap_or_default();
    for only in &arguments.only {
        if !names.iter().any(|name| crate::is_named(name, only)) {
            bail!("no measurement has {only:?} in its name; the names are {}", names.join(", "));
        }
    }
    Ok(())
}

fn all_steps(run: &mut Run<'_>) -> Result<()> {
    let arguments = run.arguments;
    run.alone(executable::NAME, executable::measure)?;
    for suite in &SUITES {
        run.suite(suite, Lab::new)?;
    }
    run.suite(&idle_traffic::PUBLIC, Lab::public)?;
    run.suite(&idle_traffic::PUBLIC_SITES, Lab::public)?;
    run.suite(&idle_traffic::PRIVATE_SITES, Lab::new)?;
    run.suite(&distance::SUITE, distance::lab)?;
    run.alone(near::NAME, near::measure)?;
    for case in &throughput::CASES {
        run.step(case.name, || case.measure(!arguments.ours_only))?;
    }
    run.step(tcp::NAME, || tcp::measure(!arguments.ours_only))?;
    run.alone(changes::NAME, changes::measure)?;
    for (name, measure) in OURS_ONLY {
        run.alone(name, || measure(&mut Side::ours(THREE_HOSTS)?))?;
    }
    run.alone(sharing::FAN_OUT, sharing::from_one_registry)?;
    run.alone(in_memory::NAME, in_memory::scheduler)?;
    run.alone(pool::NAME, pool::measure)?;
    run.alone(register::NAME, register::measure)
}

impl Run<'_> {
    /// Runs the measurements of a suite, on one swarm per side.
    fn suite(&mut self, suite: &Suite, new_lab: fn() -> Lab) -> Result<()> {
        let has_peer = match suite.peer {
            Peer::Always => true,
            Peer::OnRequest => !self.arguments.only.is_empty(),
            Peer::Never => false,
        };
        let with_docker = has_peer && !self.arguments.ours_only;
        let start = || {
            let ours = catch_panic(|| Side::ours_in(new_lab(), suite.layout));
            (ours, with_docker.then(|| catch_panic(|| Side::stock_in(new_lab(), suite.layout))))
        };
        let mut sides = None;
        for (name, measure) in suite.measures {
            let run_on = |side: &mut Result<Side>| match side {
                Ok(side) => await_quiet()
                    .and_then(|()| catch_panic(|| measure(side)))
                    .inspect_err(|_| side.print_logs()),
                Err(error) => Err(anyhow!("no swarm to measure: {error:#}")),
            };
            self.step(name, || {
                let (ours, stock) = sides.get_or_insert_with(start);
                let ours = run_on(ours);
                let stock = stock.as_mut().map(run_on);
                if ours.is_err() || matches!(stock, Some(Err(_))) {
                    // A failure can leave machines cut off or stopped.
                    sides = None;
                }
                Row::merge(name, ours, stock)
            })?;
        }
        Ok(())
    }

    /// Runs a measurement without Docker.
    fn alone(&mut self, name: &str, measure: impl FnOnce() -> Result<Vec<Samples>>) -> Result<()> {
        self.step(name, || Row::merge(name, catch_panic(measure), None))
    }

    fn step(&mut self, name: &str, measure: impl FnOnce() -> Vec<Row>) -> Result<()> {
        if let Some(names) = &mut self.names {
            names.push(name.to_owned());
            return Ok(());
        }
        if !self.arguments.selects(name) {
            return Ok(());
        }
        if let Some(rows) = self.journal.as_ref().and_then(|journal| journal.rows(name)) {
            self.table.extend(rows);
            return Ok(());
        }
        progress(name);
        let rows = measure();
        if let Some(journal) = &mut self.journal {
            journal.save(name, &rows)?;
        }
        self.table.extend(rows);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;

    #[test]
    fn each_word_must_select_a_measurement() {
        let check = |word| {
            check_selection(&Arguments::parse_from(["bench", "--only", "exec", "--only", word]))
        };
        assert!(check("managers").is_ok());
        let error = check("mangers").expect_err("a typo").to_string();
        assert!(
            error.contains("\"mangers\"") && error.contains("managers-killed-leader"),
            "{error}"
        );
    }
}
