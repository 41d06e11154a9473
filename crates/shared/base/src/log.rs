//! The log format of standalone Swarm, which is that of docker/swarm: `time="…" level=info msg="…" key=value`, or
//! coloured on a terminal.

mod escape;

use std::fmt::{self, Write as _};
use std::io::IsTerminal as _;
use std::time::{Instant, SystemTime};

use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

pub use escape::{Fields, FieldsVisitor, steers};

/// The accepted log levels, from quiet to verbose. The first two mean the same as the third.
const LEVELS: [(&str, &str); 7] = [
    ("panic", "error"),
    ("fatal", "error"),
    ("error", "error"),
    ("warn", "warn"),
    ("warning", "warn"),
    ("info", "info"),
    ("debug", "debug"),
];
/// The width to which messages are padded on a terminal.
const MESSAGE_COLUMNS: usize = 44;

/// There is no log level with this name.
#[derive(Debug, thiserror::Error)]
#[error("not a valid logrus Level: {name:?}")]
pub struct UnknownLevel {
    name: String,
}

/// Starts logging to standard output.
///
/// # Errors
/// If the level is unknown.
pub fn begin(level: &str) -> Result<(), UnknownLevel> {
    let wanted = level.to_ascii_lowercase();
    let known = LEVELS.iter().find(|(name, _)| *name == wanted);
    let (_, level) = known.ok_or_else(|| UnknownLevel { name: level.to_owned() })?;
    let form =
        if std::io::stdout().is_terminal() { Form::Terminal(Instant::now()) } else { Form::Plain };
    // A second call in the same process has no effect.
    let _ = tracing_subscriber::fmt()
        .with_env_filter(EnvFilter::new(format!(
            "off,swarm_standalone={level},swarm_kv={level},swarm_interlock={level}"
        )))
        .with_writer(std::io::stdout)
        // If the disk is full, the error can't be reported anywhere, and trying to would panic in the thread that logs.
        .log_internal_errors(false)
        .event_format(form)
        .try_init();
    Ok(())
}

/// Prints the last log line of a program that has to end.
pub fn fatal(message: &str) {
    let form =
        if std::io::stdout().is_terminal() { Form::Terminal(Instant::now()) } else { Form::Plain };
    let mut line = String::new();
    // Writing to a string does not fail.
    let _ = form.line(&mut line, Grade::Fatal, message, &[]);
    crate::terminal::text(&line);
}

/// Formats a time in UTC, in whole seconds.
#[must_use]
pub fn rfc3339(at: SystemTime) -> String {
    let at = crate::calendar::utc(at).filter(|at| at.year() >= 0);
    at.map_or_default(|at| format!("{at:.0}Z"))
}

/// Makes text from elsewhere safe to show: on one line, without terminal control characters, and truncated.
#[must_use]
pub fn shown(text: &str, chars_max: usize) -> String {
    let plain = text.chars().map(|c| if steers(c) { '?' } else { c });
    let mut shown: String = plain.clone().take(chars_max).collect();
    if plain.count() > chars_max {
        shown.push('…');
    }
    shown
}

/// Formats an error with its causes.
#[must_use]
pub fn causes(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        text = format!("{text}: {cause}");
        source = cause.source();
    }
    text
}

#[derive(Debug, Clone, Copy)]
enum Form {
    Plain,
    /// Lines show the seconds since this time.
    Terminal(Instant),
}

#[derive(Debug, Clone, Copy)]
enum Grade {
    Debug,
    Info,
    Warning,
    Error,
    Fatal,
}

impl Grade {
    fn of(level: Level) -> Self {
        match level {
            Level::ERROR => Self::Error,
            Level::WARN => Self::Warning,
            Level::INFO => Self::Info,
            _ => Self::Debug,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Debug => "debug",
            Self::Info => "info",
            Self::Warning => "warning",
            Self::Error => "error",
            Self::Fatal => "fatal",
        }
    }

    fn colour(self) -> u8 {
        match self {
            Self::Debug => 37,
            Self::Info => 36,
            Self::Warning => 33,
            Self::Error | Self::Fatal => 31,
        }
    }
}

impl Form {
    fn line(
        self,
        out: &mut impl fmt::Write,
        grade: Grade,
        message: &str,
        fields: &[(String, String)],
    ) -> fmt::Result {
        match self {
            Self::Plain => {
                write!(
                    out,
                    "time={} level={} msg={}",
                    quoted(&rfc3339(SystemTime::now())),
                    grade.name(),
                    quoted(message)
                )?;
                for (key, value) in fields {
                    write!(out, " {key}={}", quoted(value))?;
                }
            }
            Self::Terminal(begun) => {
                let colour = grade.colour();
                let name: String = grade.name().to_uppercase().chars().take(4).collect();
                let seconds = begun.elapsed().as_secs();
                write!(out, "\x1b[{colour}m{name}\x1b[0m[{seconds:04}] ")?;
                write!(escape::Escaping(&mut *out), "{message:<MESSAGE_COLUMNS$} ")?;
                for (key, value) in fields {
                    write!(out, " \x1b[{colour}m{key}\x1b[0m={}", quoted(value))?;
                }
            }
        }
        writeln!(out)
    }
}

/// Quotes a text unless it has only plain characters.
fn quoted(text: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-._/@^+".contains(c);
    if text.chars().all(is_plain) { text.to_owned() } else { format!("{text:?}") }
}

impl<S, N> FormatEvent<S, N> for Form
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        _: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let mut told = Told::default();
        event.record(&mut told);
        told.fields.sort();
        self.line(&mut writer, Grade::of(*event.metadata().level()), &told.message, &told.fields)
    }
}

#[derive(Default)]
struct Told {
    message: String,
    fields: Vec<(String, String)>,
}

impl Visit for Told {
    fn record_str(&mut self, field: &Field, value: &str) {
        self.fields.push((field.name().to_owned(), value.to_owned()));
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        if field.name() == "message" {
            // Writing to a string does not fail.
            let _ = write!(self.message, "{value:?}");
        } else {
            self.fields.push((field.name().to_owned(), format!("{value:?}")));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_the_originals() {
        let fields =
            [("addr".to_owned(), ":4000".to_owned()), ("proto".to_owned(), "tcp".to_owned())];
        let mut line = String::new();
        Form::Plain.line(&mut line, Grade::Info, "Listening for HTTP", &fields).expect("written");
        let (time, rest) = line.split_once(" level").expect("a time");
        assert!(time.starts_with("time=\"20"), "{time}");
        assert_eq!(rest, "=info msg=\"Listening for HTTP\" addr=\":4000\" proto=tcp\n");
        let mut line = String::new();
        let form = Form::Terminal(Instant::now());
        form.line(&mut line, Grade::Warning, "x", &fields[1..]).expect("written");
        assert_eq!(
            line,
            format!("\x1b[33mWARN\x1b[0m[0000] {:<44}  \x1b[33mproto\x1b[0m=tcp\n", "x")
        );
    }

    #[test]
    fn others_words_stay_in_their_line() {
        let hostile = "a\nb\x1b[2J\u{9b}c\u{202e}d";
        let shown = r"a\nb\u{1b}[2J\u{9b}c\u{202e}d";
        let fields = [("name".to_owned(), hostile.to_owned())];
        for form in [Form::Plain, Form::Terminal(Instant::now())] {
            let mut line = String::new();
            form.line(&mut line, Grade::Info, hostile, &fields).expect("written");
            assert_eq!(line.matches(shown).count(), 2, "{line:?}");
            assert_eq!(line.matches('\n').count(), 1, "{line:?}");
            assert!(!line.contains("\x1b[2J") && !line.contains('\u{202e}'), "{line:?}");
        }
    }
}
