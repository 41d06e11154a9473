//! Sorts the lines of several tasks by time, in bounded memory.

use std::cmp::{Ordering, Reverse};
use std::collections::{BinaryHeap, HashMap};

use crate::engine_backend::LogLine;

/// The approximate memory of a line besides its text.
const LINE_BYTES: usize = 256;

/// Holds lines until no earlier one can arrive, or until they take too much memory.
pub(super) struct TimeOrder {
    waiting: BinaryHeap<Reverse<Waiting>>,
    bytes: usize,
    bytes_max: usize,
    /// The time of each task's last line. The lines of a task keep their order, even if its clock was set back.
    last: HashMap<String, u64>,
    arrived: u64,
}

struct Waiting {
    key: (u64, u64),
    line: LogLine,
}

impl TimeOrder {
    pub(super) fn new(bytes_max: usize) -> Self {
        let waiting = BinaryHeap::new();
        let last = HashMap::new();
        Self { waiting, bytes: 0, bytes_max, last, arrived: 0 }
    }

    /// Adds a line of a task.
    pub(super) fn push(&mut self, task: &str, line: LogLine) {
        let time = match self.last.get_mut(task) {
            Some(last) => {
                *last = line.time_nanos.max(*last);
                *last
            }
            None => *self.last.entry(task.to_owned()).or_insert(line.time_nanos),
        };
        self.bytes += LINE_BYTES + line.data.len();
        self.arrived += 1;
        self.waiting.push(Reverse(Waiting { key: (time, self.arrived), line }));
    }

    /// Removes the earliest line, if the lines take too much memory to wait for earlier ones.
    pub(super) fn overflow(&mut self) -> Option<LogLine> {
        if self.bytes > self.bytes_max { self.pop() } else { None }
    }

    /// Removes the earliest line.
    pub(super) fn pop(&mut self) -> Option<LogLine> {
        let Reverse(Waiting { line, .. }) = self.waiting.pop()?;
        self.bytes -= LINE_BYTES + line.data.len();
        Some(line)
    }
}

impl Ord for Waiting {
    fn cmp(&self, other: &Self) -> Ordering {
        self.key.cmp(&other.key)
    }
}

impl PartialOrd for Waiting {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Waiting {
    fn eq(&self, other: &Self) -> bool {
        self.key == other.key
    }
}

impl Eq for Waiting {}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine_backend::LogSource;

    #[test]
    fn sorts_lines_by_time() {
        let sorted = |bytes_max| {
            let mut order = TimeOrder::new(bytes_max);
            let mut out = Vec::new();
            // The second task's clock was set back.
            for (task, time_nanos, text) in
                [("b", 5, "b1"), ("b", 3, "b2"), ("a", 1, "a1"), ("a", 4, "a2"), ("a", 6, "a3")]
            {
                let source = LogSource::Stdout;
                let line =
                    LogLine { source, time_nanos, data: text.into(), attributes: Vec::new() };
                order.push(task, line);
                out.extend(std::iter::from_fn(|| order.overflow()));
            }
            out.extend(std::iter::from_fn(|| order.pop()));
            out.into_iter().map(|line| String::from_utf8_lossy(&line.data).into_owned()).collect()
        };
        let sorted: [Vec<String>; 2] = [usize::MAX, 2 * (LINE_BYTES + 2)].map(sorted);
        assert_eq!(sorted[0], ["a1", "a2", "b1", "b2", "a3"]);
        // Only a few lines wait for earlier ones.
        assert_eq!(sorted[1], ["a1", "a2", "b1", "b2", "a3"]);
    }
}
