//! Prints the executable's output other than its log; the only module that writes to the terminal.

#![expect(clippy::print_stderr, reason = "this is the output layer")]

use std::io::Write as _;

/// Prints an error of this program to standard error, with its causes on one line.
pub fn error(message: impl std::fmt::Display) {
    eprintln!("swarm: {message:#}");
}

/// Prints a warning to standard error.
pub fn warning(message: impl std::fmt::Display) {
    eprintln!("warning: {message:#}");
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

/// Aligned columns under their titles.
pub fn columns<'a, const N: usize>(
    titles: [&'a str; N],
    rows: impl Iterator<Item = [&'a String; N]>,
) -> Vec<String> {
    let rows: Vec<[&str; N]> =
        std::iter::once(titles).chain(rows.map(|row| row.map(String::as_str))).collect();
    let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max();
    let widths: Vec<usize> = (0..N).map(|column| width(column).unwrap_or(0)).collect();
    let line = |row: &[&str; N]| {
        let cells = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:<width$}"));
        cells.collect::<Vec<_>>().join("   ").trim_end().to_owned()
    };
    rows.iter().map(line).collect()
}
