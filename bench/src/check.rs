//! `--check` and `--record`: compares a few figures with recorded ones.
//!
//! Times and rates depend on the machine, so they count only as a ratio to Docker's in the same run.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write as _;

use anyhow::{Context, Result, ensure};

use crate::measure::network::tcp;
use crate::measure::{containers, executable, memory, scale, throughput};
use crate::table::Table;

const RECORD: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/recorded.json");

/// The figures that are compared, with the measurements that they come from. Those of logs vary too much between runs.
const WATCHED: [(&str, &str, Kind); 9] = [
    (executable::NAME, executable::SIZE, Kind::Size),
    ("idle-memory", memory::MANAGER, Kind::Heap),
    ("idle-memory", memory::WORKER, Kind::Heap),
    ("shim", memory::SHIM_PRIVATE, Kind::Size),
    ("container-run", containers::RUN, Kind::Time),
    ("container-exec", containers::EXEC, Kind::Time),
    ("scale", scale::FIGURE, Kind::Time),
    ("managers-throughput", throughput::THREE_MANAGERS_BUSY, Kind::Rate),
    (tcp::NAME, tcp::ENCRYPTED, Kind::Share),
];

type Figures = BTreeMap<String, f64>;

#[derive(Debug, Clone, Copy)]
enum Kind {
    /// In megabytes.
    Size,
    /// In megabytes, which depend on what the allocator has kept.
    Heap,
    /// Our time divided by Docker's.
    Time,
    /// Our rate divided by Docker's.
    Rate,
    /// One of our rates divided by another.
    Share,
}

impl Kind {
    fn unit(self) -> &'static str {
        match self {
            Self::Size | Self::Heap => "MB",
            Self::Time | Self::Rate => "times Docker's",
            Self::Share => "times",
        }
    }

    /// Whether the difference is beyond that between two runs of one build.
    fn is_worse(self, recorded: f64, now: f64) -> bool {
        match self {
            Self::Size => now > recorded * 1.05,
            Self::Heap => now > recorded * 1.2,
            Self::Time => now > recorded * 1.6,
            Self::Rate | Self::Share => now < recorded / 1.6,
        }
    }
}

/// Whether a measurement has a figure that is compared.
pub(crate) fn needs(measurement: &str) -> bool {
    WATCHED.iter().any(|(name, ..)| *name == measurement)
}

/// Replaces the recorded figures with those of this run.
pub(crate) fn record(table: &Table) -> Result<()> {
    let text = serde_json::to_string_pretty(&figures(table)?)? + "\n";
    fs::write(RECORD, text).with_context(|| format!("can't write {RECORD}"))
}

/// Reads the recorded figures.
pub(crate) fn recorded() -> Result<Figures> {
    let read = || Ok::<_, anyhow::Error>(serde_json::from_slice(&fs::read(RECORD)?)?);
    read().with_context(|| format!("can't read {RECORD}; --record writes it"))
}

/// Fails with a list of what got worse.
pub(crate) fn compare(recorded: &Figures, table: &Table) -> Result<()> {
    let faults = faults(recorded, &figures(table)?);
    ensure!(faults.is_empty(), "the check failed:\n{}", faults.join("\n"));
    Ok(writeln!(std::io::stdout(), "\nNone of the {} recorded figures got worse.", WATCHED.len())?)
}

fn figures(table: &Table) -> Result<Figures> {
    let value = |(_, figure, kind): (&str, &str, Kind)| {
        let value = table.row(figure).and_then(|row| match kind {
            Kind::Size | Kind::Heap | Kind::Share => row.our_median(),
            Kind::Time | Kind::Rate => row.ratio(),
        });
        let value = value.filter(|value| value.is_finite());
        let value = value.with_context(|| format!("\"{figure}\" was not measured"))?;
        Ok((figure.to_owned(), (value * 1000.0).round() / 1000.0))
    };
    WATCHED.into_iter().map(value).collect()
}

fn faults(recorded: &Figures, measured: &Figures) -> Vec<String> {
    let fault = |(_, figure, kind): (&str, &str, Kind)| {
        let now = *measured.get(figure)?;
        let Some(&before) = recorded.get(figure) else {
            return Some(format!("\"{figure}\" is not recorded"));
        };
        kind.is_worse(before, now)
            .then(|| format!("\"{figure}\" got worse, from {before} to {now} {}", kind.unit()))
    };
    WATCHED.into_iter().filter_map(fault).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_clear_change_for_the_worse_is_a_fault() {
        for (figure, fine, worse) in [
            (executable::SIZE, [1.0, 10.4], 10.6),
            (memory::WORKER, [1.0, 11.9], 12.1),
            (containers::EXEC, [1.0, 15.0], 17.0),
            (throughput::THREE_MANAGERS_BUSY, [7.0, 99.0], 6.0),
        ] {
            let only = |value| Figures::from([(figure.to_owned(), value)]);
            assert!(fine.into_iter().all(|now| faults(&only(10.0), &only(now)).is_empty()));
            let found = faults(&only(10.0), &only(worse)).concat();
            assert!(
                found.contains(&format!("{figure}\" got worse, from 10 to {worse}")),
                "{found}"
            );
            assert!(faults(&Figures::new(), &only(10.0)).concat().ends_with("is not recorded"));
        }
    }

    #[test]
    fn a_figure_that_was_not_measured_fails_the_check() {
        let error = compare(&Figures::new(), &Table::default()).expect_err("no figures");
        assert!(error.to_string().ends_with("was not measured"), "{error}");
    }
}
