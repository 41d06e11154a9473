//! Shows the state of the cluster: a table that is redrawn on a terminal, or else a line for each change.

use std::collections::BTreeMap;
use std::io::IsTerminal as _;

use super::sys;
use super::view::ClusterView;
use swarm_base::terminal;

/// The number of rows if the terminal's size is unknown.
const ROWS: usize = 24;
/// ANSI sequences: clear to the end of the screen, and cut long lines instead of wrapping them.
const CLEAR: &str = "\x1b[J";
const WRAP_OFF: &str = "\x1b[?7l";
const WRAP_ON: &str = "\x1b[?7h";

/// What is on the screen.
#[derive(Debug)]
pub(crate) struct Screen {
    in_place: bool,
    /// The table that was shown last.
    shown: Vec<String>,
    /// The last line about each node and task.
    reported: BTreeMap<String, String>,
}

impl Screen {
    pub(crate) fn new() -> Self {
        let in_place = std::io::stdout().is_terminal();
        Self { in_place, shown: Vec::new(), reported: BTreeMap::new() }
    }

    /// Shows what has changed.
    pub(crate) fn show(&mut self, view: &ClusterView) {
        if self.in_place {
            self.redraw(view);
        } else {
            self.report(view);
        }
    }

    fn redraw(&mut self, view: &ClusterView) {
        let rows = sys::terminal_rows().unwrap_or(ROWS);
        let lines = view.lines(rows.saturating_sub(1));
        if lines == self.shown {
            return;
        }
        let up = match self.shown.len() {
            0 => String::new(),
            lines => format!("\x1b[{lines}A\r"),
        };
        terminal::text(&format!("{up}{WRAP_OFF}{CLEAR}{}\n{WRAP_ON}", lines.join("\n")));
        self.shown = lines;
    }

    fn report(&mut self, view: &ClusterView) {
        let lines: BTreeMap<String, String> = view.state_lines().collect();
        for (what, line) in &lines {
            if self.reported.get(what) != Some(line) {
                terminal::line(line);
            }
        }
        self.reported = lines;
    }

    /// Prints the whole table once if only changes were printed so far.
    pub(crate) fn finish(&self, view: &ClusterView) {
        if !self.in_place {
            terminal::line(&view.lines(usize::MAX).join("\n"));
        }
    }
}
