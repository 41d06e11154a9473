//! Durations in labels, in Go's notation (`1h30m`, `90s`, `1.5s`), which users know from Docker's flags.

use std::ops::RangeInclusive;
use std::time::Duration;

use super::label::{Labels, OptionError};

/// The duration in a label; `None` if the label is missing.
///
/// # Errors
/// The label's value is not a duration, or not within `bounds`.
pub(super) fn duration(
    labels: &Labels,
    name: &str,
    bounds: RangeInclusive<Duration>,
) -> Result<Option<Duration>, OptionError> {
    let Some(value) = labels.get(name) else { return Ok(None) };
    let duration = swarm_base::duration(value).filter(|duration| bounds.contains(duration));
    let expected = || {
        format!(
            "expected a duration from {}s to {}h, such as 30s or 5m",
            bounds.start().as_secs(),
            bounds.end().as_secs() / 3600
        )
    };
    duration.map(Some).ok_or_else(|| OptionError::new(name, value, expected()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_name_the_valid_range() {
        let labels: Labels = [("swarm.x".to_owned(), "3h".to_owned())].into();
        let bounds = Duration::from_secs(1)..=Duration::from_secs(7200);
        let refused = duration(&labels, "swarm.x", bounds).expect_err("too long");
        assert_eq!(
            refused.to_string(),
            "label swarm.x=\"3h\": expected a duration from 1s to 2h, such as 30s or 5m"
        );
    }
}
