//! Points in time as dates in UTC, and as the text of RFC 3339. Nothing here needs a time zone database.
//!
//! It uses jiff's civil types, because a `jiff::Timestamp` ends before the last day of the year 9999, which
//! certificates use for "never".

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use jiff::SignedDuration;
use jiff::civil::{Date, DateTime, Time};

const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);
const NANOS_PER_SECOND: i64 = 1_000_000_000;
const FRACTION_DIGITS: usize = 9;

/// The time that lies `seconds` and `nanos` after the epoch. Either may be negative.
#[must_use]
pub fn from_unix(seconds: i64, nanos: i64) -> Option<SystemTime> {
    let since =
        SignedDuration::from_secs(seconds).checked_add(SignedDuration::from_nanos(nanos))?;
    if since.is_negative() {
        UNIX_EPOCH.checked_sub(since.unsigned_abs())
    } else {
        UNIX_EPOCH.checked_add(since.unsigned_abs())
    }
}

/// The date and the time of day in UTC; none after the year 9999.
#[must_use]
pub fn utc(at: SystemTime) -> Option<DateTime> {
    EPOCH.checked_add(SignedDuration::system_until(UNIX_EPOCH, at).ok()?).ok()
}

/// Formats a time in UTC like Go's `time.RFC3339Nano`; none outside the years 0 to 9999.
#[must_use]
pub fn format_rfc3339(at: SystemTime) -> Option<String> {
    let at = utc(at).filter(|at| at.year() >= 0)?;
    Some(format!("{at}Z"))
}

/// Parses a time of RFC 3339.
///
/// The text is split here, because jiff also accepts the other forms of ISO 8601, and refuses long fractions.
#[must_use]
pub fn parse_rfc3339(text: &str) -> Option<SystemTime> {
    let (head, rest) = text.split_at_checked("2006-01-02T15:04:05".len())?;
    if !has_shape(head, "0000-00-00?00:00:00") {
        return None;
    }
    let date: Date = head[..10].parse().ok()?;
    let time: Time = head[11..].parse().ok()?;
    let (nanos, zone) = split_fraction(rest)?;
    let seconds = date.to_datetime(time).duration_since(EPOCH).as_secs() - offset_seconds(zone)?;
    if !head.ends_with("60") {
        return from_unix(seconds, nanos);
    }
    // jiff reads a leap second as second 59. One can only end a month, and counts as that month's last nanosecond.
    let at = from_unix(seconds, NANOS_PER_SECOND - 1)?;
    let next = utc(at + Duration::from_nanos(1))?;
    (next.day() == 1 && next.time() == Time::midnight()).then_some(at)
}

/// Splits an optional `.DIGITS` off the text, as nanoseconds. Further digits are dropped.
fn split_fraction(text: &str) -> Option<(i64, &str)> {
    let Some(text) = text.strip_prefix('.') else { return Some((0, text)) };
    let (digits, rest) = text.split_at(text.find(|c: char| !c.is_ascii_digit())?);
    let digits = &digits[..digits.len().min(FRACTION_DIGITS)];
    let scale = 10_i64.pow((FRACTION_DIGITS - digits.len()) as u32);
    Some((digits.parse::<i64>().ok()? * scale, rest))
}

/// Parses `Z`, `+HH:MM` or `-HH:MM`.
fn offset_seconds(zone: &str) -> Option<i64> {
    let (sign, amount) = match zone.split_at_checked(1)? {
        ("Z" | "z", "") => return Some(0),
        ("+", amount) => (1, amount),
        ("-", amount) => (-1, amount),
        _ => return None,
    };
    if !has_shape(amount, "00:00") {
        return None;
    }
    let amount: Time = amount.parse().ok()?;
    Some(sign * amount.duration_since(Time::midnight()).as_secs())
}

/// Whether the text equals `shape`, in which `0` stands for any digit and `?` for any byte.
fn has_shape(text: &str, shape: &str) -> bool {
    text.len() == shape.len()
        && text.bytes().zip(shape.bytes()).all(|(byte, wanted)| match wanted {
            b'0' => byte.is_ascii_digit(),
            b'?' => true,
            _ => byte == wanted,
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_what_it_parses() {
        for text in [
            "0000-01-01T00:00:00Z",
            "0001-01-01T00:00:00Z",
            "1969-12-31T23:59:59.25Z",
            "2000-02-29T23:59:59.000000001Z",
            "9999-12-31T23:59:59.999999999Z",
        ] {
            assert_eq!(parse_rfc3339(text).and_then(format_rfc3339).as_deref(), Some(text));
        }
        for seconds in [i64::MIN, -62_167_219_201, 253_402_300_800, i64::MAX] {
            assert_eq!(from_unix(seconds, 0).and_then(format_rfc3339), None, "{seconds}");
        }
    }

    #[test]
    fn parses_only_rfc_3339() {
        for (text, expect) in [
            ("2020-01-02 03:04:05z", Some("2020-01-02T03:04:05Z")),
            ("2020-01-02T03:04:05.50-01:30", Some("2020-01-02T04:34:05.5Z")),
            ("2020-01-02T03:04:05.1234567899Z", Some("2020-01-02T03:04:05.123456789Z")),
            ("2017-01-01T00:59:60+01:00", Some("2016-12-31T23:59:59.999999999Z")),
            ("2020-01-02T03:04:60Z", None),
            ("2020-02-30T03:04:05Z", None),
            ("2020-01-02T24:00:00Z", None),
            ("2020-01-02T03:04:05", None),
            ("2020-01-02T03:04Z", None),
            ("2020-01-02T03:04:05.Z", None),
            ("2020-01-02T03:04:05,5Z", None),
            ("2020-01-02T03:04:05+0100", None),
            ("2020-01-02T03:04:05+24:00", None),
            ("2020-01-02T03:04:05Z[UTC]", None),
        ] {
            assert_eq!(parse_rfc3339(text).and_then(format_rfc3339).as_deref(), expect, "{text}");
        }
    }
}
