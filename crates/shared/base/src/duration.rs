//! Parses and formats durations as Go does: `1m30s`, `500ms`.

use std::time::Duration;

use thiserror::Error;

/// Why a text is not a duration, in Go's wording.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum DurationError {
    /// Not a duration, or one beyond Go's limit.
    #[error("time: invalid duration {0}")]
    Invalid(String),
    /// A number without a unit.
    #[error("time: missing unit in duration {0}")]
    NoUnit(String),
    /// An unknown unit, and the whole text.
    #[error("time: unknown unit {0} in duration {1}")]
    Unit(String, String),
}

/// Units, in nanoseconds.
const UNITS: [(&str, u64); 8] = [
    ("ns", 1),
    ("us", 1_000),
    ("µs", 1_000),
    ("μs", 1_000),
    ("ms", 1_000_000),
    ("s", 1_000_000_000),
    ("m", 60_000_000_000),
    ("h", 3_600_000_000_000),
];
/// The longest duration in Go, which counts nanoseconds in a signed 64-bit integer.
const NANOSECONDS_MAX: u64 = i64::MAX as u64;

/// A duration that may be negative, for callers that report negative ones with a message of their own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Span {
    /// Whether it is negative.
    pub is_negative: bool,
    /// Its length without the sign.
    pub length: Duration,
}

impl Span {
    /// Parses a duration as Go's `time.ParseDuration` does.
    ///
    /// # Errors
    /// [`DurationError`], in Go's wording.
    pub fn parse(text: &str) -> Result<Self, DurationError> {
        let invalid = || DurationError::Invalid(text.to_owned());
        let (is_negative, mut rest) = match text.strip_prefix('-') {
            Some(rest) => (true, rest),
            None => (false, text.trim_prefix('+')),
        };
        if rest == "0" {
            return Ok(Self { is_negative: false, length: Duration::ZERO });
        }
        if rest.is_empty() {
            return Err(invalid());
        }
        let mut total = 0_u64;
        while !rest.is_empty() {
            let end = rest.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(rest.len());
            let (number, after) = rest.split_at(end);
            if !is_number(number) {
                return Err(invalid());
            }
            let end = after.find(|c: char| c.is_ascii_digit() || c == '.').unwrap_or(after.len());
            let (unit, after) = after.split_at(end);
            if unit.is_empty() {
                return Err(DurationError::NoUnit(text.to_owned()));
            }
            let known = UNITS.iter().find(|(name, _)| *name == unit);
            let (_, nanoseconds) =
                known.ok_or_else(|| DurationError::Unit(unit.to_owned(), text.to_owned()))?;
            let sum = times(number, *nanoseconds).and_then(|part| total.checked_add(part));
            total = sum.filter(|sum| *sum <= NANOSECONDS_MAX).ok_or_else(invalid)?;
            rest = after;
        }
        let length = Duration::from_nanos(total);
        Ok(Self { is_negative: is_negative && !length.is_zero(), length })
    }

    /// The length, if the span is greater than zero.
    #[must_use]
    pub fn positive(self) -> Option<Duration> {
        (!self.is_negative && !self.length.is_zero()).then_some(self.length)
    }
}

/// Whether a text of digits and points is a number: it has a digit, and at most one point.
fn is_number(text: &str) -> bool {
    text.contains(|c: char| c.is_ascii_digit()) && text.matches('.').count() <= 1
}

/// Converts a decimal number of units to nanoseconds, rounding down.
fn times(number: &str, unit: u64) -> Option<u64> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let whole: u64 = if whole.is_empty() { 0 } else { whole.parse().ok()? };
    // Ten times the value of the next digit. Dividing it loses nothing that nanoseconds could show.
    let mut place = unit;
    let mut below = 0;
    for digit in fraction.chars() {
        below += u64::from(digit.to_digit(10)?) * place / 10;
        place /= 10;
    }
    whole.checked_mul(unit)?.checked_add(below)
}

/// Formats a duration as Go does.
#[must_use]
pub fn shown(length: Duration) -> String {
    let seconds = length.as_secs();
    if seconds == 0 {
        return format!("{length:?}");
    }
    let hours = seconds / 3600;
    let minutes = seconds / 60 % 60;
    let rest = Duration::new(seconds % 60, length.subsec_nanos()).as_secs_f64();
    match (hours, minutes) {
        (0, 0) => format!("{rest}s"),
        (0, _) => format!("{minutes}m{rest}s"),
        _ => format!("{hours}h{minutes}m{rest}s"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_durations_as_go_does() {
        for (text, expect) in [
            ("60s", "1m0s"),
            ("90m", "1h30m0s"),
            ("2500ms", "2.5s"),
            ("500ms", "500ms"),
            ("10s", "10s"),
        ] {
            assert_eq!(shown(Span::parse(text).expect("a span").length), expect);
        }
    }

    #[test]
    fn parses_durations_as_go_does() {
        for (text, millis) in [
            ("60s", 60_000),
            ("1m30s", 90_000),
            ("1.5h", 5_400_000),
            ("500ms", 500),
            ("2500us", 2),
            ("0", 0),
            ("0s", 0),
        ] {
            let length = Span::parse(text).expect("a span").length;
            assert_eq!(length.as_millis(), millis, "{text}");
        }
        for (text, expect) in [
            ("", "time: invalid duration "),
            ("asdf", "time: invalid duration asdf"),
            ("10", "time: missing unit in duration 10"),
            ("10x", "time: unknown unit x in duration 10x"),
            ("1..2s", "time: invalid duration 1..2s"),
            ("9999999999h", "time: invalid duration 9999999999h"),
        ] {
            assert_eq!(Span::parse(text).expect_err("refused").to_string(), expect);
        }
        let negative = Span::parse("-10s").expect("a span");
        assert!(negative.is_negative && negative.positive().is_none());
    }
}
