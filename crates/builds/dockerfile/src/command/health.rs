//! `HEALTHCHECK`.

use std::fmt;
use std::time::Duration;

use serde_json::{Value, json};

use super::{CommandLine, Flags, no_arguments};
use crate::error::{Result, refuse};
use crate::words;

/// The flags with a duration, and their fields in the config.
const DURATIONS: [(&str, &str); 4] = [
    ("interval", "Interval"),
    ("timeout", "Timeout"),
    ("start-period", "StartPeriod"),
    ("start-interval", "StartInterval"),
];

/// A health check. Zero stands for the default.
#[derive(Debug, Clone, Default)]
pub(crate) struct HealthCheck {
    test: Vec<String>,
    /// In the order of [`DURATIONS`].
    durations: [Duration; 4],
    retries: i32,
}

impl HealthCheck {
    pub(super) fn parse(flags: &mut Flags, rest: &str) -> Result<Self> {
        let mut check = Self { test: test(rest)?, ..Self::default() };
        for ((name, _), duration) in DURATIONS.into_iter().zip(&mut check.durations) {
            let Some(value) = flags.text(name)? else { continue };
            *duration = match swarm_base::duration(&value) {
                Some(length) if length.is_zero() || length >= Duration::from_millis(1) => length,
                Some(_) => return refuse(format!("Interval {name:?} cannot be less than 1ms")),
                None => return refuse(format!("invalid value for --{name}: {value:?}")),
            };
        }
        if let Some(value) = flags.text("retries")? {
            check.retries = match value.parse() {
                Ok(retries @ 0..) => retries,
                Ok(_) => return refuse(format!("--retries cannot be negative ({value})")),
                Err(_) => return refuse(format!("invalid value for --retries: {value:?}")),
            };
        }
        Ok(check)
    }

    /// Its form in the config.
    pub(crate) fn to_json(&self) -> Value {
        let mut value = json!({ "Test": self.test });
        for ((_, field), duration) in DURATIONS.into_iter().zip(self.durations) {
            if !duration.is_zero() {
                value[field] = json!(duration.as_nanos());
            }
        }
        if self.retries > 0 {
            value["Retries"] = json!(self.retries);
        }
        value
    }
}

/// Its form in the history.
impl fmt::Display for HealthCheck {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        write!(f, "{{Test:[{}]", self.test.join(" "))?;
        for ((_, field), duration) in DURATIONS.into_iter().zip(self.durations) {
            let shown =
                if duration.is_zero() { "0s".to_owned() } else { swarm_base::shown(duration) };
            write!(f, " {field}:{shown}")?;
        }
        write!(f, " Retries:{}}}", self.retries)
    }
}

fn test(text: &str) -> Result<Vec<String>> {
    let (kind, command) = words::first(text);
    match kind.to_uppercase().as_str() {
        "" => Err(no_arguments("HEALTHCHECK")),
        "NONE" if command.is_empty() => Ok(vec!["NONE".to_owned()]),
        "NONE" => refuse("HEALTHCHECK NONE takes no arguments"),
        "CMD" => match CommandLine::parse(command)? {
            CommandLine::Exec(words) if !words.is_empty() => {
                Ok([vec!["CMD".to_owned()], words].concat())
            }
            CommandLine::Shell(text) if !text.is_empty() => Ok(vec!["CMD-SHELL".to_owned(), text]),
            _ => refuse("missing command after HEALTHCHECK CMD"),
        },
        other => refuse(format!("unknown type {other:?} in HEALTHCHECK (try CMD)")),
    }
}
