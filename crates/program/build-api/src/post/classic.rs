//! Converts the builder's events into the text of the classic builder: `Step 1/2 : FROM …`.

use futures::{Stream, StreamExt as _, stream};
use serde_json::{Value, json};
use swarm_builder::{Event, IMPORTING, Instruction, Outcome, Task};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::output::text;
use crate::export::TO_IMAGE;

#[derive(Default)]
struct Printer {
    instructions: Vec<Instruction>,
    /// How many of them are printed.
    printed: usize,
    /// The start of a character whose end has not arrived, for standard output and standard error.
    partial: [Vec<u8>; 2],
    /// Printed with the first step, so that an invalid Dockerfile still gets an error status.
    warnings: Vec<String>,
}

pub(super) fn lines(events: mpsc::Receiver<Event>) -> impl Stream<Item = Value> {
    let mut printer = Printer::default();
    ReceiverStream::new(events).flat_map(move |event| stream::iter(printer.print(event)))
}

impl Printer {
    fn print(&mut self, event: Event) -> Vec<Value> {
        let mut lines = Vec::new();
        match event {
            Event::Planned(instructions) => self.instructions = instructions,
            // Instructions without a task are printed before the next one, or before the export.
            Event::Started(task) if task.title == TO_IMAGE => {
                self.advance(self.instructions.len(), &mut lines);
            }
            Event::Started(task) => {
                if let Some(index) = self.index(&task) {
                    self.advance(index + 1, &mut lines);
                }
            }
            Event::Ended(task, Outcome::Cached) => {
                if self.index(&task).is_some_and(|index| !self.is_base(index)) {
                    lines.push(text(" ---> Using cache\n"));
                }
            }
            Event::Ended(task, Outcome::Failed(error)) if task.title.starts_with(IMPORTING) => {
                self.warnings.push(format!("[Warning] {}: {error}", task.title));
            }
            Event::Ended(..) => {}
            Event::Output { is_stderr, data, .. } => {
                let output = complete_characters(&mut self.partial[usize::from(is_stderr)], &data);
                lines.push(text(if is_stderr {
                    format!("\x1b[91m{output}\x1b[0m")
                } else {
                    output
                }));
            }
            Event::Transfer(transfer) if transfer.bytes_total > 0 => lines.push(json!({
                "status": "Downloading",
                "id": transfer.name.rsplit(' ').next(),
                "progressDetail": { "current": transfer.bytes, "total": transfer.bytes_total },
            })),
            Event::Transfer(_) => {}
            Event::Warning(_, warning) => {
                self.warnings.push(format!("[Warning] {}", warning.message));
                if self.printed > 0 {
                    self.advance(0, &mut lines);
                }
            }
        }
        lines
    }

    fn index(&self, task: &Task) -> Option<usize> {
        let node = task.node?;
        self.instructions.iter().position(|instruction| instruction.node == Some(node))
    }

    fn is_base(&self, index: usize) -> bool {
        self.instructions[index].text.get(..4).is_some_and(|word| word.eq_ignore_ascii_case("FROM"))
    }

    /// Prints the warnings, and the instructions before this index.
    fn advance(&mut self, end: usize, lines: &mut Vec<Value>) {
        lines.extend(self.warnings.drain(..).map(|warning| text(warning + "\n")));
        let count = self.instructions.len();
        for (index, instruction) in
            self.instructions.iter().enumerate().take(end).skip(self.printed)
        {
            lines.push(text(format!("Step {}/{count} : {}", index + 1, instruction.text)));
            lines.push(text("\n"));
        }
        self.printed = self.printed.max(end);
    }
}

/// JSON can't carry half a character, so the end of `data` may have to wait in `partial`.
fn complete_characters(partial: &mut Vec<u8>, data: &[u8]) -> String {
    partial.extend_from_slice(data);
    let last = partial.utf8_chunks().last().map_or(&[][..], |chunk| chunk.invalid());
    let is_cut = str::from_utf8(last).is_err_and(|error| error.error_len().is_none());
    let end = partial.len() - if is_cut { last.len() } else { 0 };
    let text = String::from_utf8_lossy(&partial[..end]).into_owned();
    partial.drain(..end);
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_character_may_arrive_in_two_parts() {
        let mut partial = Vec::new();
        assert_eq!(complete_characters(&mut partial, b"a\xff\xc3"), "a\u{fffd}");
        assert_eq!(complete_characters(&mut partial, b"\xa9"), "é");
        assert!(partial.is_empty());
    }
}
