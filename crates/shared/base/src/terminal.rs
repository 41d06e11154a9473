//! Prints the executable's output other than its log; the only module that writes to the terminal.

#![expect(clippy::print_stderr, reason = "this is the output layer")]

use std::io::Write as _;

/// Prints an error of this program to standard error, with its causes on one line.
pub fn error(message: impl std::fmt::Display) {
    eprintln!("swarm: {message:#}");
}

/// Prints a line to standard output. Errors are ignored: the reader may be gone.
pub fn line(line: &str) {
    text(&format!("{line}\n"));
}

/// Prints text to standard output as it is.
pub fn text(text: &str) {
    let mut output = std::io::stdout().lock();
    let _ = output.write_all(text.as_bytes()).and_then(|()| output.flush());
}
