//! Filters that the API's list and prune calls share.
//!
//! Mirrors moby's `filters.Args`. Patterns of image names are in `pattern`.

mod args;

use std::collections::HashMap;

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;

use crate::error::{Error, Result};
use crate::{filter_keys, timestamp};

pub use args::FilterArgs;

/// Filters in the API's form: values by key.
pub type Filters = HashMap<String, Vec<String>>;

/// Refuses filters that the call does not support, with Docker's message.
pub fn check_keys(filters: &Filters, known: &[&str]) -> Result<()> {
    match filters.keys().filter(|key| !known.contains(&key.as_str())).min() {
        Some(key) => Err(Error::invalid(format!("invalid filter '{key}'"))),
        None => Ok(()),
    }
}

/// The values of a key.
pub fn values<'a>(filters: &'a Filters, key: &str) -> &'a [String] {
    filters.get(key).map_or(&[], Vec::as_slice)
}

/// The value of a key that is true or false.
pub fn boolean(filters: &Filters, key: &str) -> Result<Option<bool>> {
    let parsed = values(filters, key).iter().map(|value| match value.as_str() {
        "1" | "t" | "true" | "True" | "TRUE" => Ok(true),
        "0" | "f" | "false" | "False" | "FALSE" => Ok(false),
        other => Err(Error::invalid(format!("invalid filter '{key}={other}'"))),
    });
    let parsed = parsed.collect::<Result<Vec<bool>>>()?;
    match (parsed.contains(&true), parsed.contains(&false)) {
        (true, true) => Err(Error::invalid(format!("invalid filter '{key}'"))),
        (false, false) => Ok(None),
        (only_true, _) => Ok(Some(only_true)),
    }
}

/// Matches `key` or `key=value`.
pub fn has_label(labels: &HashMap<String, String>, wanted: &str) -> bool {
    finds_label(|name| labels.get(name).map(String::as_str), wanted)
}

fn allows_labels<'a>(filters: &Filters, lookup: impl Fn(&str) -> Option<&'a str>) -> bool {
    let has = |wanted: &String| finds_label(&lookup, wanted);
    values(filters, "label").iter().all(has) && !values(filters, "label!").iter().any(has)
}

fn finds_label<'a>(lookup: impl Fn(&str) -> Option<&'a str>, wanted: &str) -> bool {
    match wanted.split_once('=') {
        Some((name, value)) => lookup(name) == Some(value),
        None => lookup(wanted).is_some(),
    }
}

/// Parses a point in time: seconds since the epoch, a Go duration before now (`10m`, `1h30m`), or RFC 3339, of which the
/// end may be missing. A time without a zone is local.
pub fn until(text: &str) -> Result<u64> {
    let parsed = unix_time(text).or_else(|| date_and_time(text, TimeZone::system)).or_else(|| {
        let ago = u64::try_from(swarm_base::duration(text)?.as_nanos()).ok()?;
        Some(timestamp::now_nanos().saturating_sub(ago))
    });
    parsed.ok_or_else(|| {
        Error::invalid(format!("invalid value for 'until' filter: \"{text}\" is not a time"))
    })
}

/// Parses `SECONDS[.FRACTION]`.
fn unix_time(text: &str) -> Option<u64> {
    let (seconds, fraction) = text.split_once('.').unwrap_or((text, ""));
    let nanos: u64 = format!("{fraction:0<9}").parse().ok().filter(|_| fraction.len() <= 9)?;
    seconds.parse::<u64>().ok()?.checked_mul(1_000_000_000)?.checked_add(nanos)
}

/// Parses a date, which a time and a zone may follow. Times before the epoch count as the epoch.
fn date_and_time(text: &str, local: impl FnOnce() -> TimeZone) -> Option<u64> {
    let (date, rest) = text.split_at_checked("2006-01-02".len())?;
    let text =
        if rest.starts_with(['T', 't']) { text.to_owned() } else { format!("{date}T00{rest}") };
    let time = match text.parse::<Timestamp>() {
        Ok(time) => time,
        Err(_) => local().to_timestamp(text.parse::<DateTime>().ok()?).ok()?,
    };
    u64::try_from(time.as_nanosecond().max(0)).ok()
}

/// The filters of a prune, parsed once.
pub struct PruneSelection<'a> {
    filters: &'a Filters,
    until: Option<u64>,
}

impl<'a> PruneSelection<'a> {
    /// Parses `until`, `label` and `label!`.
    pub fn new(filters: &'a Filters) -> Result<Self> {
        check_keys(filters, &filter_keys::CONTAINER_PRUNE)?;
        let until = self::values(filters, "until").iter().map(|text| until(text));
        Ok(Self { filters, until: until.collect::<Result<Vec<_>>>()?.into_iter().min() })
    }

    /// Whether an object with this time of creation (RFC 3339) and these labels is to be removed.
    pub fn admits(&self, created: &str, labels: &HashMap<String, String>) -> bool {
        self.until.is_none_or(|until| timestamp::parse(created).unwrap_or(0) <= until)
            && allows_labels(self.filters, |name| labels.get(name).map(String::as_str))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_times_are_refused() {
        assert!(until("1h30m").is_ok() && until("yesterday").is_err());
        assert!(until("2020-13-01").is_err() && until("2020-01-01 12:00").is_err());
    }

    #[test]
    fn times_may_be_cut_short() {
        const NEW_YEAR: u64 = 1_577_836_800;
        for (text, seconds) in [
            ("2020-01-01T00:00:07Z", 7),
            ("2020-01-01T01:00:07", 7),
            ("2020-01-01T01:02", 120),
            ("2020-01-01T02", 3600),
            ("2020-01-01T03+02:00", 3600),
            ("2020-01-02", 23 * 3600),
            ("2020-01-01Z", 0),
            ("2020-01-01-02:00", 7200),
        ] {
            let parsed = date_and_time(text, || TimeZone::fixed(jiff::tz::offset(1)));
            assert_eq!(parsed, Some((NEW_YEAR + seconds) * 1_000_000_000), "{text}");
        }
        assert_eq!(until("1.5").ok(), Some(1_500_000_000));
    }
}
