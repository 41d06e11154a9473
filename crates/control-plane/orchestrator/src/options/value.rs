//! Parses label values that several features use: booleans, counts and durations.

use std::time::Duration;

use super::label::{Labels, OptionError};

/// A boolean label; false if it is missing.
pub(crate) fn switch(labels: &Labels, name: &str) -> Result<bool, OptionError> {
    let problem = "expected \"true\" or \"false\"";
    let read = |text: &str| match text {
        "true" => Some(true),
        "false" => Some(false),
        _ => None,
    };
    Ok(value(labels, name, problem, read)?.unwrap_or_default())
}

/// A number of 1 or more.
pub(crate) fn count(labels: &Labels, name: &str) -> Result<Option<usize>, OptionError> {
    let read = |text: &str| text.parse().ok().filter(|count| *count > 0);
    value(labels, name, "expected a number of 1 or more", read)
}

/// A duration in Go's notation: `90s`, `1m30s`, `250ms`; may be zero.
pub(crate) fn duration(labels: &Labels, name: &str) -> Result<Option<Duration>, OptionError> {
    value(labels, name, "expected a duration such as 90s, 1m30s or 250ms", swarm_base::duration)
}

/// Parses a label's value with `read`; if that fails, the error contains `problem`.
pub(crate) fn value<T>(
    labels: &Labels,
    name: &str,
    problem: &str,
    read: impl Fn(&str) -> Option<T>,
) -> Result<Option<T>, OptionError> {
    let Some(text) = labels.get(name) else { return Ok(None) };
    read(text).map(Some).ok_or_else(|| refused(name, text, problem))
}

/// The error for an invalid label.
pub(crate) fn refused(name: &str, value: &str, problem: &str) -> OptionError {
    OptionError { name: name.to_owned(), value: value.to_owned(), problem: problem.to_owned() }
}
