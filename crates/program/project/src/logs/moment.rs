//! Parses the values of `--since` and `--until`. Pure.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use swarm_base::Span;
use swarm_base::calendar::parse_rfc3339;

/// Reads a duration before `now`, seconds since 1970, or a date with an optional time. Without a zone, that is in UTC.
pub(super) fn parse(text: &str, now: SystemTime) -> Option<SystemTime> {
    if let Ok(seconds) = text.parse::<f64>() {
        return UNIX_EPOCH.checked_add(Duration::try_from_secs_f64(seconds).ok()?);
    }
    if let Ok(span) = Span::parse(text) {
        return now.checked_sub(span.length).filter(|_| !span.is_negative);
    }
    ["", "Z", ":00Z", "T00:00:00Z"].iter().find_map(|rest| parse_rfc3339(&format!("{text}{rest}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_durations_and_dates() {
        let at = |seconds| UNIX_EPOCH + Duration::from_secs(seconds);
        for (text, expect) in [
            ("1m", Some(940)),
            ("5", Some(5)),
            ("1970-01-02", Some(86_400)),
            ("1970-01-01T00:02", Some(120)),
            ("1970-01-01T01:00:07+01:00", Some(7)),
            ("-1m", None),
            ("inf", None),
            ("yesterday", None),
        ] {
            assert_eq!(parse(text, at(1000)), expect.map(at), "{text}");
        }
    }
}
