//! Writes libcontainer's error messages to a file, where the launcher finds the causes that its errors lack.
//!
//! libcontainer reports exactly what failed through `tracing`, also from the processes that it forks. Its own errors
//! often name only the step.

use std::fmt::{Debug, Write as _};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::sync::{Mutex, MutexGuard, PoisonError};

use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

/// The file in the bundle for the messages.
const FILE: &str = "trace.log";

/// The open [`FILE`]. A static has no destructor, so a fork that has closed all its files can still exit.
static OPEN: Mutex<Option<File>> = Mutex::new(None);

/// Collects the error messages of this process and the processes that it forks, until it is dropped.
pub(super) struct Collection(());

impl Collection {
    pub(super) fn start() -> io::Result<Self> {
        *open_file() = Some(File::options().append(true).create(true).open(FILE)?);
        // Only a test can have set a subscriber before, and it may keep that one.
        let _ = tracing::subscriber::set_global_default(ErrorFile);
        Ok(Self(()))
    }
}

impl Drop for Collection {
    fn drop(&mut self) {
        *open_file() = None;
    }
}

fn open_file() -> MutexGuard<'static, Option<File>> {
    OPEN.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The first message, which is closest to the cause.
pub(super) fn first_error() -> Option<String> {
    let text = fs::read_to_string(FILE).ok()?;
    text.lines().next().map(str::to_owned)
}

/// Shortens the structures that libcontainer dumps into its messages, such as `Mount { destination: "/a", … }`, to
/// their first text.
pub(super) fn without_dumps(message: &str) -> String {
    let mut shortened = String::new();
    let mut rest = message;
    while let Some((before, after)) = rest.split_once(" { ")
        && let Some(length) = length_of_fields(after)
    {
        shortened.push_str(before.trim_end_matches(|c: char| c.is_ascii_alphanumeric()));
        shortened.push_str(after[..length].split('"').nth(1).unwrap_or("…"));
        rest = &after[length + 1..];
    }
    shortened + rest
}

/// The position of the brace that closes a structure.
fn length_of_fields(text: &str) -> Option<usize> {
    let mut depth = 0_usize;
    for (position, brace) in text.match_indices(['{', '}']) {
        match (brace, depth) {
            ("}", 0) => return Some(position),
            ("}", _) => depth -= 1,
            _ => depth += 1,
        }
    }
    None
}

struct ErrorFile;

impl Subscriber for ErrorFile {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() == Level::ERROR
    }

    fn event(&self, event: &Event<'_>) {
        let mut line = Line(String::new());
        event.record(&mut line);
        line.0 = line.0.replace('\n', " ");
        line.0.push('\n');
        if let Some(file) = &mut *open_file() {
            let _ = file.write_all(line.0.as_bytes());
        }
    }

    fn new_span(&self, _attributes: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _span: &Id, _values: &Record<'_>) {}
    fn record_follows_from(&self, _span: &Id, _follows: &Id) {}
    fn enter(&self, _span: &Id) {}
    fn exit(&self, _span: &Id) {}
}

struct Line(String);

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        let space = if self.0.is_empty() { "" } else { " " };
        let _ = match field.name() {
            "message" => write!(self.0, "{space}{value:?}"),
            name => write!(self.0, "{space}{name}={value:?}"),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dumps_are_shortened() {
        for (message, expect) in [
            (
                r#"failed to mount Mount { destination: "/dev/a", id: Id { n: 1 } }: EINVAL"#,
                "failed to mount /dev/a: EINVAL",
            ),
            ("limits Cpu { shares: 2 } and Pids { limit: 1 }", "limits … and …"),
            ("a path with { in it", "a path with { in it"),
        ] {
            assert_eq!(without_dumps(message), expect);
        }
    }
}
