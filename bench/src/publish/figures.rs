//! The published table of all figures: reads it, replaces measurements in it, and writes it. Pure.

use anyhow::{Context, Result};

use super::Comparison;
use crate::table::Row;

const HEAD: &str =
    "| measurement | figure | swarm | Docker | swarm / Docker |\n|---|---|---|---|---|\n";

#[derive(Default)]
pub(super) struct Figures {
    measurements: Vec<Measurement>,
}

struct Measurement {
    name: String,
    /// Each as [`Row::cells`] writes it.
    rows: Vec<String>,
}

impl Figures {
    /// Reads what [`Self::table`] has written.
    pub(super) fn parse(table: &str) -> Option<Self> {
        let mut measurements = Vec::new();
        for line in table.trim().strip_prefix(HEAD)?.lines() {
            let (name, cells) = line.strip_circumfix("| ", " |")?.split_once("| ")?;
            if !name.is_empty() {
                let name = name.trim().trim_matches('`').to_owned();
                measurements.push(Measurement { name, rows: Vec::new() });
            }
            measurements.last_mut()?.rows.push(cells.to_owned());
        }
        Some(Self { measurements })
    }

    /// Replaces the measurements of these rows. New ones go to the end.
    pub(super) fn update(&mut self, rows: &[Row]) {
        for group in rows.chunk_by(|one, next| one.measurement == next.measurement) {
            let name = group[0].measurement.clone();
            let rows: Vec<String> = group.iter().map(Row::cells).collect();
            match self.measurements.iter_mut().find(|it| it.name == name) {
                Some(known) => known.rows = rows,
                None => self.measurements.push(Measurement { name, rows }),
            }
        }
    }

    pub(super) fn table(&self) -> String {
        let mut text = HEAD.to_owned();
        for Measurement { name, rows } in &self.measurements {
            let mut name = format!("`{name}` ");
            for cells in rows {
                text += &format!("| {}| {cells} |\n", std::mem::take(&mut name));
            }
        }
        text
    }

    /// The medians and the ratio of the first figure with this name.
    pub(super) fn compare(&self, figure: &str, caption: &'static str) -> Result<Comparison> {
        let rows = self.measurements.iter().flat_map(|it| &it.rows);
        let found = rows.filter_map(|row| cells(row)).find(|it| it[0] == figure);
        let [_, ours, docker, ratio] =
            found.with_context(|| format!("\"{figure}\" was not measured"))?;
        let ratio = ratio.replace(',', "").parse::<f64>();
        let ratio = ratio.with_context(|| format!("\"{figure}\" has only one side"))?;
        Ok(Comparison { caption, ours: median(ours), docker: median(docker), ratio })
    }
}

fn cells(row: &str) -> Option<[&str; 4]> {
    row.split(" | ").collect::<Vec<_>>().try_into().ok()
}

/// A cell without its range and its note.
fn median(cell: &str) -> String {
    cell.split(['(', ';']).next().unwrap_or(cell).trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::measure::{Goal, Samples};

    #[test]
    fn a_run_replaces_only_its_measurements() {
        let old = "| `a` | time | 9.0 s | - | - |\n| | dropped | 8.0 s | - | - |\n";
        let kept = "| `b` | size | 5.0 MB | - | - |\n";
        let mut figures = Figures::parse(&format!("{HEAD}{old}{kept}")).expect("a table");
        for name in ["c", "a"] {
            let samples = Samples::new("time", Goal::Seconds(1.0), vec![3.0]);
            figures.update(&Row::merge(name, Ok(vec![samples]), None));
        }
        let new = "| time | 3.0 s | - | - |\n";
        assert_eq!(figures.table(), format!("{HEAD}| `a` {new}{kept}| `c` {new}"));
        assert!(figures.compare("size", "").is_err(), "it has only one side");
    }
}
