//! Prints lines after the names of their tasks, as Compose does.

use std::collections::HashMap;
use std::io::{self, BufWriter, Stdout, Write as _};

use swarm_base::calendar;
use swarm_base::log::shown;
use swarm_client::objects::{Task, TaskId};

use super::Flags;
use super::records::Line;
use crate::stack::{Member, Nodes, node_name};

/// Compose's colours: cyan, yellow, green, magenta and blue.
const COLOURS: [u8; 5] = [36, 33, 32, 35, 34];
const NAME_CHARS_MAX: usize = 100;

pub(super) struct Printer<'a> {
    flags: &'a Flags,
    has_colour: bool,
    authors: HashMap<TaskId, Author>,
    /// The length of the longest name.
    width: usize,
    output: BufWriter<Stdout>,
}

struct Author {
    name: String,
    index: u64,
    colour: u8,
}

impl<'a> Printer<'a> {
    pub(super) fn new(flags: &'a Flags, has_colour: bool) -> Self {
        let output = BufWriter::new(io::stdout());
        Self { flags, has_colour, authors: HashMap::new(), width: 0, output }
    }

    pub(super) fn learn(&mut self, members: &[&Member], tasks: &[Task], nodes: &Nodes) {
        for (member, colour) in members.iter().zip(COLOURS.into_iter().cycle()) {
            for task in tasks.iter().filter(|task| task.service_id == member.service.id) {
                let index = member.index(task);
                let name = match &member.key {
                    key if member.is_one_off() => format!("{key}-run"),
                    key if member.is_global() => format!("{key}-{}", node_name(nodes, task)),
                    key => format!("{key}-{index}"),
                };
                let name = shown(&name, NAME_CHARS_MAX);
                self.width = self.width.max(name.len());
                self.authors.insert(task.id.clone(), Author { name, index, colour });
            }
        }
    }

    pub(super) fn knows(&self, task: &TaskId) -> bool {
        self.authors.contains_key(task)
    }

    pub(super) fn print(&mut self, line: &Line) -> io::Result<()> {
        let Self { flags, output, width, .. } = self;
        let unknown = || Author { name: line.task.0.clone(), index: 0, colour: COLOURS[0] };
        let Author { name, index, colour } =
            self.authors.entry(line.task.clone()).or_insert_with(unknown);
        if flags.index.is_some_and(|wanted| wanted != *index)
            || flags.until.is_some_and(|end| line.time > end)
        {
            return Ok(());
        }
        match (flags.no_log_prefix, self.has_colour) {
            (true, _) => {}
            (false, true) => write!(output, "\x1b[{colour}m{name:<0$}  |\x1b[0m ", *width)?,
            (false, false) => write!(output, "{name:<0$}  | ", *width)?,
        }
        if flags.timestamps
            && let Some(time) = calendar::utc(line.time)
        {
            write!(output, "{time:.9}Z ")?;
        }
        output.write_all(&line.text)?;
        output.write_all(b"\n")
    }

    pub(super) fn flush(&mut self) -> io::Result<()> {
        self.output.flush()
    }
}
