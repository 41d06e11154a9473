//! Prints tables as the `docker` command does.

use swarm_base::log::shown;
use swarm_base::terminal;
use swarm_client::objects::Time;

/// A daemon's texts are cut at this length.
const CELL_CHARS_MAX: usize = 300;

pub(crate) fn print<const N: usize>(titles: [&str; N], rows: impl Iterator<Item = [String; N]>) {
    print_wide(titles, rows, CELL_CHARS_MAX);
}

pub(crate) fn print_wide<const N: usize>(
    titles: [&str; N],
    rows: impl Iterator<Item = [String; N]>,
    cell_chars_max: usize,
) {
    let rows = rows.map(|row| row.map(|cell| shown(&cell, cell_chars_max)));
    let rows: Vec<_> = rows.collect();
    let lines = terminal::columns(titles, rows.iter().map(<[String; N]>::each_ref));
    lines.iter().for_each(|line| terminal::line(line));
}

/// A time in UTC, to the second.
pub(crate) fn time(at: Time) -> String {
    at.0.and_then(swarm_base::calendar::utc).map_or_default(|at| format!("{at:.0}Z"))
}
