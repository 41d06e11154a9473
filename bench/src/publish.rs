//! `--publish`: writes the results of a whole run into the documents.

mod chart;

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

use crate::measure::{builds, containers, failover, leader, memory, scale, stack};
use crate::table::{Row, Table};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
const BEGIN: &str = "<!-- ./dev bench --publish writes from here -->\n";
const END: &str = "<!-- to here -->\n";

/// The figures of the chart, with their captions. For all of them, less is better.
const HIGHLIGHTS: [(&str, &str); 8] = [
    (leader::LOST, "a new leader accepts changes after the old one was killed"),
    (failover::WORKER, "the tasks of a dead worker run elsewhere"),
    (stack::DEPLOY, "a stack of 20 services is deployed"),
    (builds::SMALL_STEPS, "an image is built in 30 small steps"),
    (memory::WORKER, "memory of an idle worker, without pages of files"),
    (scale::FIGURE, "a service scales from 5 to 50 tasks"),
    (containers::RUN, "a container is run and removed"),
    (containers::EXEC, "a command is executed in a container"),
];
/// The README has the first ones.
const IN_README: usize = 5;

/// A figure that both sides have.
struct Comparison {
    caption: &'static str,
    ours: String,
    docker: String,
    ratio: f64,
}

pub(crate) fn write(table: &Table) -> Result<()> {
    let compare = |(figure, caption)| {
        let row = table.row(figure).with_context(|| format!("\"{figure}\" was not measured"))?;
        let ratio = row.ratio().with_context(|| format!("\"{figure}\" has only one side"))?;
        let [ours, docker] = row.medians();
        Ok(Comparison { caption, ours, docker, ratio })
    };
    let highlights: Vec<_> = HIGHLIGHTS.into_iter().map(compare).collect::<Result<_>>()?;
    fs::write(Path::new(ROOT).join("docs/benchmarks.svg"), chart::draw(&highlights))?;
    rewrite("README.md", &summary(&highlights[..IN_README]))?;
    rewrite("docs/BENCHMARKS.md", &all_figures(table.rows()))
}

fn summary(highlights: &[Comparison]) -> String {
    let head = "| on one machine ([more figures, versions and method](docs/BENCHMARKS.md)) | swarm | Docker |\n|---|---|---|\n";
    let rows =
        highlights.iter().map(|it| format!("| {} | {} | {} |\n", it.caption, it.ours, it.docker));
    rows.fold(head.to_owned(), |text, row| text + &row)
}

fn all_figures(rows: &[Row]) -> String {
    let mut text =
        "| measurement | figure | swarm | Docker | swarm / Docker |\n|---|---|---|---|---|\n"
            .to_owned();
    for group in rows.chunk_by(|one, next| one.measurement == next.measurement) {
        let mut name = format!("`{}` ", group[0].measurement);
        for row in group {
            text += &format!("| {}| {} |\n", std::mem::take(&mut name), row.cells());
        }
    }
    text
}

fn rewrite(document: &str, figures: &str) -> Result<()> {
    let path = Path::new(ROOT).join(document);
    let text = with_figures(&fs::read_to_string(&path)?, figures);
    let text = text.with_context(|| format!("{document} lacks the lines {BEGIN:?} and {END:?}"))?;
    fs::write(&path, text).with_context(|| format!("can't write {document}"))
}

fn with_figures(document: &str, figures: &str) -> Option<String> {
    let (before, rest) = document.split_once(BEGIN)?;
    let (_, after) = rest.split_once(END)?;
    Some(format!("{before}{BEGIN}\n{figures}\n{END}{after}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_marked_part_of_a_document_changes() {
        let document = |figures| format!("before\n{BEGIN}\n{figures}\n{END}after\n");
        assert_eq!(with_figures(&document("old\n"), "new\n"), Some(document("new\n")));
        assert_eq!(with_figures(&format!("{END}{BEGIN}"), "new\n"), None);
    }
}
