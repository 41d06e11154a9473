//! The report as a Markdown table: our median, Docker's, the ratio, the goal, and whether it was reached.

use std::io::Write;

use anyhow::{Result, ensure};
use serde::{Deserialize, Serialize};

use crate::measure::{Goal, Samples};
use crate::rounding;

/// All results.
#[derive(Debug, Default)]
pub(crate) struct Table {
    rows: Vec<Row>,
}

/// One row of the table.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Row {
    pub(crate) measurement: String,
    figure: String,
    goal: Option<Goal>,
    ours: Result<Figure, String>,
    stock: Option<Result<Figure, String>>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Figure {
    median: f64,
    /// The smallest and the largest of several samples.
    range: Option<[f64; 2]>,
    note: Option<String>,
}

/// Prints on standard error what the benchmark is doing.
#[expect(clippy::print_stderr, reason = "the user should see the progress")]
pub(crate) fn progress(text: &str) {
    eprintln!("{text} ...");
}

impl Row {
    /// Returns the rows of one measurement of both sides. It is a single row if both sides failed.
    pub(crate) fn merge(
        name: &str,
        ours: Result<Vec<Samples>>,
        stock: Option<Result<Vec<Samples>>>,
    ) -> Vec<Self> {
        let heads: Vec<(String, Option<Goal>)> = [Some(&ours), stock.as_ref()]
            .into_iter()
            .flatten()
            .flatten()
            .next()
            .map(|found| found.iter().map(|one| (one.figure.into(), Some(one.goal))).collect())
            .unwrap_or_else(|| vec![(name.into(), None)]);
        let figure = |side: &Result<Vec<Samples>>, index: usize| match side {
            Ok(samples) => Ok(Figure::summarise(&samples[index])),
            Err(error) => Err(format!("{error:#}")),
        };
        heads
            .into_iter()
            .enumerate()
            .map(|(index, (head, goal))| Self {
                measurement: name.into(),
                figure: head,
                goal,
                ours: figure(&ours, index),
                stock: stock.as_ref().map(|stock| figure(stock, index)),
            })
            .collect()
    }

    fn line(&self) -> String {
        let (goal, verdict) = self.verdict(self.ratio());
        format!("| {} | {goal} | {verdict} |", self.cells())
    }

    /// The figure's name, both sides with their ranges and notes, and the ratio.
    pub(crate) fn cells(&self) -> String {
        let [ours, stock] = self.sides(|figure| {
            let (write, unit) = self.notation(figure.median);
            let range =
                figure.range.map(|ends| ends.map(write)).filter(|[least, most]| least != most);
            let range = range.map_or_default(|[least, most]| format!(" ({least} to {most})"));
            let note = figure.note.as_ref().map_or_default(|note| format!("; {note}"));
            format!("{}{unit}{range}{note}", write(figure.median))
        });
        let ratio = self.ratio().map_or_else(|| "-".into(), rounding::number);
        format!("{} | {ours} | {stock} | {ratio}", self.figure)
    }

    fn sides(&self, show: impl Fn(&Figure) -> String) -> [String; 2] {
        [Some(&self.ours), self.stock.as_ref()].map(|side| match side {
            Some(Ok(figure)) => show(figure),
            Some(Err(_)) => "failed".into(),
            None => "-".into(),
        })
    }

    pub(crate) fn our_median(&self) -> Option<f64> {
        self.ours.as_ref().ok().map(|ours| ours.median)
    }

    /// Returns our median divided by Docker's.
    pub(crate) fn ratio(&self) -> Option<f64> {
        match (&self.ours, &self.stock) {
            (Ok(ours), Some(Ok(stock))) => Some(ours.median / stock.median),
            _ => None,
        }
    }

    /// Returns our median minus Docker's.
    fn difference(&self) -> Option<f64> {
        Some(self.our_median()? - self.stock.as_ref()?.as_ref().ok()?.median)
    }

    /// How to write values near this median, and in which unit.
    fn notation(&self, median: f64) -> (fn(f64) -> String, &'static str) {
        match self.goal {
            Some(Goal::Seconds(_)) if median < 1.0 => (|it| rounding::number(it * 1000.0), " ms"),
            Some(Goal::Seconds(_)) => (rounding::number, " s"),
            Some(
                Goal::ShareOfDocker(_)
                | Goal::MillisecondsAfterDocker(_)
                | Goal::Milliseconds(_)
                | Goal::UnboundMilliseconds,
            ) => {
                if median < 1000.0 {
                    (rounding::number, " ms")
                } else {
                    (|it| rounding::number(it / 1000.0), " s")
                }
            }
            Some(Goal::Megabytes(_) | Goal::UnboundMegabytes) => (rounding::number, " MB"),
            Some(Goal::AtLeast(_)) => (rounding::count, ""),
            _ => (rounding::number, ""),
        }
    }

    fn verdict(&self, ratio: Option<f64>) -> (String, &'static str) {
        let reached = |reached| if reached { "reached" } else { "missed" };
        let ours = self.our_median();
        let (goal, met) = match self.goal {
            Some(Goal::Seconds(most)) => (format!("<= {most} s"), ours.map(|ours| ours <= most)),
            Some(Goal::Megabytes(most)) => (format!("<= {most} MB"), ours.map(|ours| ours <= most)),
            Some(Goal::ShareOfDocker(share)) => {
                (format!("<= {share}x"), ratio.map(|ratio| ratio <= share))
            }
            Some(Goal::MillisecondsAfterDocker(most)) => {
                (format!("<= Docker + {most} ms"), self.difference().map(|more| more <= most))
            }
            Some(Goal::TimesDocker(times)) => {
                (format!(">= {times}x"), ratio.map(|ratio| ratio >= times))
            }
            Some(Goal::PerSecond(least)) => {
                (format!(">= {least} per second"), ours.map(|ours| ours >= least))
            }
            Some(Goal::PerSecondMax(most)) => {
                (format!("<= {most} per second"), ours.map(|ours| ours <= most))
            }
            Some(Goal::AtLeast(least)) => (format!(">= {least}"), ours.map(|ours| ours >= least)),
            Some(Goal::Milliseconds(most)) => {
                (format!("<= {most} ms"), ours.map(|ours| ours <= most))
            }
            Some(Goal::TimesAtMost(most)) => (format!("<= {most}x"), ours.map(|ours| ours <= most)),
            Some(Goal::Share(least)) => (format!(">= {least}x"), ours.map(|ours| ours >= least)),
            Some(
                Goal::UnboundMilliseconds
                | Goal::UnboundMegabytes
                | Goal::UnboundShare
                | Goal::UnboundRate,
            ) => return ("-".into(), "-"),
            None => ("-".into(), None),
        };
        (goal, met.map_or("unknown", reached))
    }

    pub(crate) fn failures(&self) -> impl Iterator<Item = String> {
        let describe = |side: &str, result: Option<&Result<Figure, String>>| match result {
            Some(Err(error)) => Some(format!("{}, {side}: {error}", self.figure)),
            _ => None,
        };
        [describe("ours", Some(&self.ours)), describe("Docker", self.stock.as_ref())]
            .into_iter()
            .flatten()
    }
}

impl Figure {
    fn summarise(samples: &Samples) -> Self {
        let mut sorted = samples.values.clone();
        sorted.sort_by(f64::total_cmp);
        let range = match sorted.as_slice() {
            [first, .., last] => Some([*first, *last]),
            _ => None,
        };
        Self { median: median(&sorted), range, note: samples.note.clone() }
    }
}

/// Returns the median of values in any order.
pub(crate) fn median_of(values: &[f64]) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    median(&sorted)
}

fn median(sorted: &[f64]) -> f64 {
    let middle = sorted.len() / 2;
    match sorted.len() {
        0 => f64::NAN,
        length if length % 2 == 1 => sorted[middle],
        _ => f64::midpoint(sorted[middle - 1], sorted[middle]),
    }
}

impl Table {
    /// Adds rows.
    pub(crate) fn extend(&mut self, rows: Vec<Row>) {
        self.rows.extend(rows);
    }

    pub(crate) fn rows(&self) -> &[Row] {
        &self.rows
    }

    pub(crate) fn row(&self, figure: &str) -> Option<&Row> {
        self.rows.iter().find(|row| row.figure == figure)
    }

    /// Prints the table. Fails if any measurement failed.
    pub(crate) fn print(&self) -> Result<()> {
        let mut out = std::io::stdout().lock();
        writeln!(out, "| figure (median, range) | ours | Docker | ours / Docker | goal | |")?;
        writeln!(out, "|---|---|---|---|---|---|")?;
        for row in &self.rows {
            writeln!(out, "{}", row.line())?;
        }
        let failures: Vec<String> = self.rows.iter().flat_map(Row::failures).collect();
        ensure!(failures.is_empty(), "measurements failed:\n{}", failures.join("\n"));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn medians() {
        for (sorted, expected) in [(&[1.0][..], 1.0), (&[1.0, 2.0], 1.5), (&[1.0, 2.0, 9.0], 2.0)] {
            assert!((median(sorted) - expected).abs() < f64::EPSILON, "{sorted:?}");
        }
    }

    #[test]
    fn a_goal_may_allow_a_fixed_time_after_docker() {
        let goal = Goal::MillisecondsAfterDocker(5000.0);
        let side = |value| Ok(vec![Samples::new("time", goal, vec![value])]);
        for (ours, stock, expected) in [
            (8000.0, Some(3000.0), "reached"),
            (8001.0, Some(3000.0), "missed"),
            (1.0, None, "unknown"),
        ] {
            let line = Row::merge("name", side(ours), stock.map(side))[0].line();
            assert!(line.ends_with(&format!("| <= Docker + 5000 ms | {expected} |")), "{line}");
        }
    }

    #[test]
    fn each_side_gets_the_unit_that_suits_it() {
        let side =
            |values: &[f64]| Ok(vec![Samples::new("time", Goal::Seconds(1.0), values.into())]);
        let rows = Row::merge("name", side(&[0.534, 1.2, 0.387]), Some(side(&[16.209])));
        assert_eq!(rows[0].cells(), "time | 530 ms (390 to 1,200) | 16.2 s | 0.033");
    }
}
