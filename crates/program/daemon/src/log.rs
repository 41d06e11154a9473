//! The daemon's own log. It goes to standard error, as dockerd's does.

use std::fmt;
use std::io::{IsTerminal as _, stderr};

use anyhow::bail;
use serde_json::{Map, Value};
use tracing::field::Field;
use tracing::{Event, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, Layer as _, Registry, reload};

use crate::Flags;

/// Changes which messages are logged.
pub(crate) type Level = reload::Handle<EnvFilter, Registry>;

/// Starts the log, with colours only on a terminal.
pub(crate) fn start(flags: &Flags) -> anyhow::Result<Level> {
    let (filter, level) = reload::Layer::new(filter(flags)?);
    let lines = tracing_subscriber::fmt::layer()
        .fmt_fields(swarm_base::log::Fields)
        .with_ansi(stderr().is_terminal() && !flags.raw_logs)
        .with_writer(stderr)
        // If the disk is full, the error can't be reported anywhere, and trying to would panic in the thread that logs.
        .log_internal_errors(false);
    let lines = if flags.log_format == "json" {
        lines.event_format(JsonLines).boxed()
    } else {
        lines.boxed()
    };
    tracing_subscriber::registry().with(filter).with(lines).init();
    Ok(level)
}

/// The messages that the flags ask for.
pub(crate) fn filter(flags: &Flags) -> anyhow::Result<EnvFilter> {
    let level = match (flags.debug, flags.log_level.to_ascii_lowercase().as_str()) {
        (true, _) | (_, "debug" | "trace") => "debug",
        (_, "info") => "info",
        (_, "warn" | "warning") => "warn",
        (_, "error" | "fatal" | "panic") => "error",
        (_, level) => bail!("invalid logging level: {level}"),
    };
    // The names of all our crates begin with `swarm`.
    Ok(EnvFilter::try_new(format!("warn,swarm={level}"))?)
}

/// An object on each line, with dockerd's keys `level`, `msg` and `time`.
struct JsonLines;

impl<S, N> FormatEvent<S, N> for JsonLines
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        _: &FmtContext<'_, S, N>,
        mut out: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let mut line = Map::new();
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            let name = if field.name() == "message" { "msg" } else { field.name() };
            let text = format!("{value:?}");
            line.insert(
                name.to_owned(),
                serde_json::from_str::<String>(&text).unwrap_or(text).into(),
            );
        });
        let level =
            event.metadata().level().as_str().to_ascii_lowercase().replace("warn", "warning");
        line.insert("level".to_owned(), level.into());
        line.insert("time".to_owned(), swarm_docker_values::timestamp::now().into());
        writeln!(out, "{}", Value::Object(line))
    }
}
