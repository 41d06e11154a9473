//! `--publish`: writes the results of a run into the documents.
//!
//! One document has all figures. The shorter tables and the chart are made from its rows, so a run may replace only some.

mod chart;
mod figures;

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

use self::figures::Figures;
use crate::measure::{builds, containers, failover, leader, memory, scale, stack};
use crate::rounding;
use crate::table::Table;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
const ALL_FIGURES: &str = "docs/measurements.md";
const BEGIN: &str = "<!-- ./dev bench --publish writes from here -->\n";
const END: &str = "<!-- to here -->\n";

/// The figures of `docs/BENCHMARKS.md`, with their captions. Its text says that the last three are rates.
const HIGHLIGHTS: [(&str, &str); 20] = [
    (leader::LOST, "a new leader accepts changes after the old one was killed"),
    (failover::WORKER, "the tasks of a dead worker run elsewhere"),
    (stack::DEPLOY, "a stack of 20 services is deployed"),
    (builds::SMALL_STEPS, "an image is built in 30 small steps"),
    (memory::WORKER, "memory of an idle worker, without pages of files"),
    (scale::FIGURE, "a service scales from 5 to 50 tasks"),
    (containers::RUN, "a container is run and removed"),
    (containers::EXEC, "a command is executed in a container"),
    ("1 replica, create to running", "a new service runs"),
    (
        "leader's machine lost: all its tasks running elsewhere",
        "the tasks of a dead leader run elsewhere",
    ),
    ("docker logs of them", "a million log lines are read"),
    ("pull a large image", "an image of 1 GiB is pulled"),
    ("push a large image", "that image is pushed"),
    ("build a context of 20,000 files", "an image is built from 20,000 files"),
    (memory::MANAGER, "memory of an idle manager, without pages of files"),
    (memory::SHIM_PRIVATE, "private memory of a container's shim"),
    (
        "managers 80 ms apart: a write through a follower",
        "a change through a follower, 80 ms from the leader",
    ),
    (
        "three managers: service creates per second, 1 client",
        "services created per second, with three managers and one client",
    ),
    ("DNS answers per second", "DNS answers per second"),
    ("TCP between tasks on two hosts, Mbit/s", "TCP over an overlay network, Mbit/s"),
];
/// The chart has the first ones. For all of those, less is better.
const IN_CHART: usize = 8;
/// The README has the first ones.
const IN_README: usize = 5;

/// A figure that both sides have.
struct Comparison {
    caption: &'static str,
    ours: String,
    docker: String,
    ratio: f64,
}

/// Publishes a run of all measurements.
pub(crate) fn replace_all(table: &Table) -> Result<()> {
    write(Figures::default(), table)
}

/// Publishes a run of some measurements, and keeps the figures of the others.
pub(crate) fn replace_measured(table: &Table) -> Result<()> {
    write(published()?, table)
}

fn write(mut figures: Figures, table: &Table) -> Result<()> {
    figures.update(table.rows());
    for (document, text) in documents(&figures)? {
        fs::write(Path::new(ROOT).join(document), text)
            .with_context(|| format!("can't write {document}"))?;
    }
    Ok(())
}

fn published() -> Result<Figures> {
    let text = read(ALL_FIGURES)?;
    let figures = split(&text).and_then(|[_, table, _]| Figures::parse(table));
    figures.with_context(|| format!("{ALL_FIGURES} lacks a valid table of figures"))
}

/// The path and the new text of each document.
fn documents(figures: &Figures) -> Result<[(&'static str, String); 4]> {
    let highlights =
        HIGHLIGHTS.into_iter().map(|(figure, caption)| figures.compare(figure, caption));
    let highlights = highlights.collect::<Result<Vec<_>>>()?;
    Ok([
        rewritten(ALL_FIGURES, &figures.table())?,
        rewritten("docs/BENCHMARKS.md", &comparisons(&highlights))?,
        rewritten("README.md", &summary(&highlights[..IN_README]))?,
        ("docs/benchmarks.svg", chart::draw(&highlights[..IN_CHART])),
    ])
}

fn summary(highlights: &[Comparison]) -> String {
    let head = "| on one machine ([more figures, versions and method](docs/BENCHMARKS.md)) | swarm | Docker |\n|---|---|---|\n";
    let rows =
        highlights.iter().map(|it| format!("| {} | {} | {} |\n", it.caption, it.ours, it.docker));
    rows.fold(head.to_owned(), |text, row| text + &row)
}

fn comparisons(highlights: &[Comparison]) -> String {
    let mut text =
        "| on one machine | swarm | Docker Engine | ratio |\n|---|---|---|---|\n".to_owned();
    for Comparison { caption, ours, docker, ratio } in highlights {
        text += &format!("| {caption} | {ours} | {docker} | {} |\n", rounding::number(*ratio));
    }
    text
}

fn read(document: &str) -> Result<String> {
    fs::read_to_string(Path::new(ROOT).join(document))
        .with_context(|| format!("can't read {document}"))
}

fn rewritten(document: &'static str, figures: &str) -> Result<(&'static str, String)> {
    let text = with_figures(&read(document)?, figures);
    let text = text.with_context(|| format!("{document} lacks the lines {BEGIN:?} and {END:?}"))?;
    Ok((document, text))
}

/// The text before, between and after the marks.
fn split(document: &str) -> Option<[&str; 3]> {
    let (before, rest) = document.split_once(BEGIN)?;
    let (marked, after) = rest.split_once(END)?;
    Some([before, marked, after])
}

fn with_figures(document: &str, figures: &str) -> Option<String> {
    let [before, _, after] = split(document)?;
    Some(format!("{before}{BEGIN}\n{figures}\n{END}{after}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_documents_agree_with_the_table_of_all_figures() -> Result<()> {
        for (document, text) in documents(&published()?)? {
            assert_eq!(read(document)?, text, "{document}");
        }
        Ok(())
    }

    #[test]
    fn only_the_marked_part_of_a_document_changes() {
        let document = |figures| format!("before\n{BEGIN}\n{figures}\n{END}after\n");
        assert_eq!(with_figures(&document("old\n"), "new\n"), Some(document("new\n")));
        assert_eq!(with_figures(&format!("{END}{BEGIN}"), "new\n"), None);
    }
}
