//! Escapes foreign text in log lines, such as names, images and messages of registries. It can't start a new line,
//! control the terminal or change the direction of text.

use std::fmt::{self, Debug, Write};

use tracing::field::{Field, Visit};
use tracing_subscriber::field::{MakeVisitor, VisitFmt, VisitOutput};
use tracing_subscriber::fmt::format::{DefaultVisitor, Writer};

use super::causes;

/// Whether a character must be escaped: control characters, separators of lines and paragraphs, and characters that
/// change the direction of text.
#[must_use]
pub fn steers(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Writes text with such characters as `\n` or `\u{1b}`.
#[derive(Debug)]
pub(super) struct Escaping<W>(pub(super) W);

impl<W: Write> Write for Escaping<W> {
    fn write_str(&mut self, mut text: &str) -> fmt::Result {
        while let Some((at, odd)) = text.char_indices().find(|(_, c)| steers(*c)) {
            write!(self.0, "{}{}", &text[..at], odd.escape_default())?;
            text = &text[at + odd.len_utf8()..];
        }
        self.0.write_str(text)
    }
}

/// A value that is written with escapes.
struct Escaped<'v>(&'v dyn Debug);

impl Debug for Escaped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(Escaping(f), "{:?}", self.0)
    }
}

/// Formats messages and fields for `swarm daemon` as `tracing-subscriber` does, with colours, and escapes their text.
#[derive(Debug, Clone, Copy, Default)]
pub struct Fields;

impl<'w> MakeVisitor<Writer<'w>> for Fields {
    type Visitor = FieldsVisitor<'w>;

    fn make_visitor(&self, writer: Writer<'w>) -> FieldsVisitor<'w> {
        FieldsVisitor(DefaultVisitor::new(writer, true))
    }
}

/// Writes the fields of one event.
#[derive(Debug)]
pub struct FieldsVisitor<'w>(DefaultVisitor<'w>);

impl Visit for FieldsVisitor<'_> {
    fn record_str(&mut self, field: &Field, value: &str) {
        match field.name() {
            "message" => self.record_debug(field, &format_args!("{value}")),
            _ => self.record_debug(field, &value),
        }
    }

    fn record_error(&mut self, field: &Field, value: &(dyn std::error::Error + 'static)) {
        self.record_debug(field, &format_args!("{}", causes(value)));
    }

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.0.record_debug(field, &Escaped(value));
    }
}

impl VisitOutput<fmt::Result> for FieldsVisitor<'_> {
    fn finish(self) -> fmt::Result {
        self.0.finish()
    }
}

impl VisitFmt for FieldsVisitor<'_> {
    fn writer(&mut self) -> &mut dyn Write {
        self.0.writer()
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::sync::Arc;

    use parking_lot::Mutex;

    use super::*;

    #[derive(Clone, Default)]
    struct Lines(Arc<Mutex<Vec<u8>>>);

    impl io::Write for Lines {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().write(bytes)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn others_words_stay_in_their_line() {
        let hostile = "a\nb\r\x1b[2Jc\u{9b}1md\u{202e}e\u{2066}\u{2028}f\x7f é日本";
        let shown = r"a\nb\r\u{1b}[2Jc\u{9b}1md\u{202e}e\u{2066}\u{2028}f\u{7f} é日本";
        for ansi in [false, true] {
            let lines = Lines::default();
            let writer = lines.clone();
            let log = tracing_subscriber::fmt()
                .with_ansi(ansi)
                .without_time()
                .fmt_fields(Fields)
                .with_writer(move || writer.clone())
                .finish();
            tracing::subscriber::with_default(log, || {
                let span = tracing::info_span!("span", name = %hostile);
                let _entered = span.enter();
                tracing::info!(image = %hostile, quoted = hostile, "no such image: {hostile}");
            });
            let written = lines.0.lock().clone();
            let line = String::from_utf8(written).expect("text");
            assert_eq!(line.matches('\n').count(), 1, "{line:?}");
            assert!(line.contains(&format!("no such image: {shown}")), "{line:?}");
            assert_eq!(line.matches(shown).count(), 4, "{line:?}");
            // Only the formatter's own colours remain.
            assert_eq!(line.contains("\x1b[3mimage\x1b[0m"), ansi, "{line:?}");
            assert!(!line.contains("\x1b[2J"), "{line:?}");
        }
    }
}
