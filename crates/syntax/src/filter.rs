//! Filters that the API's list and prune calls share.
//!
//! Mirrors moby's `filters.Args`. Patterns of image names are in `pattern`.

use std::collections::HashMap;

use crate::error::{Error, Result};
use crate::{filter_keys, timestamp};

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
    match wanted.split_once('=') {
        Some((key, value)) => labels.get(key).is_some_and(|got| got == value),
        None => labels.contains_key(wanted),
    }
}

/// Parses a point in time: RFC 3339, seconds since the epoch, or a Go duration before now (`10m`, `1h30m`).
pub fn until(text: &str) -> Result<u64> {
    const SECOND: u64 = 1_000_000_000;
    let parsed = timestamp::parse(text)
        .or_else(|| text.parse::<u64>().ok()?.checked_mul(SECOND))
        .or_else(|| {
            let ago = u64::try_from(swarm_base::duration(text)?.as_nanos()).ok()?;
            timestamp::now_nanos().checked_sub(ago)
        });
    parsed.ok_or_else(|| {
        Error::invalid(format!("invalid value for 'until' filter: \"{text}\" is not a time"))
    })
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
        let values = |key| self::values(self.filters, key).iter();
        self.until.is_none_or(|until| timestamp::parse(created).unwrap_or(0) <= until)
            && values("label").all(|wanted| has_label(labels, wanted))
            && !values("label!").any(|wanted| has_label(labels, wanted))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_times_are_refused() {
        assert!(until("1h30m").is_ok() && until("yesterday").is_err());
    }
}
