//! Formatting for people: times, and names in natural order.

use std::cmp::Ordering;
use std::time::SystemTime;

use swarm_base::calendar;
pub(crate) use swarm_base::log::{causes, rfc3339, shown};

/// Formats a time in UTC, as at the start of a line from Go's standard logger.
pub(crate) fn log_time(at: SystemTime) -> String {
    rfc3339(at).trim_end_matches('Z').replace('-', "/").replace('T', " ")
}

/// Parses a time as engines write it. Returns `None` for an invalid or zero time, such as the start of a container that
/// never ran.
pub(crate) fn parse_rfc3339(text: &str) -> Option<SystemTime> {
    let is_zero = text.starts_with("0000-") || text.starts_with("0001-");
    calendar::parse_rfc3339(text).filter(|_| !is_zero)
}

/// Compares names by the numbers in them: `node-2` comes before `node-10`.
pub(crate) fn natural_order(one: &str, other: &str) -> Ordering {
    let mut one = one;
    let mut other = other;
    loop {
        let (first, rest) = part(one);
        let (second, rest_of_other) = part(other);
        let number = |text: &str| text.parse::<u128>().ok();
        let order = match (number(first), number(second)) {
            (Some(one), Some(other)) => one.cmp(&other),
            (Some(_), None) if !second.is_empty() => Ordering::Less,
            (None, Some(_)) if !first.is_empty() => Ordering::Greater,
            _ => first.cmp(second),
        };
        if order != Ordering::Equal || (rest.is_empty() && rest_of_other.is_empty()) {
            return order;
        }
        (one, other) = (rest, rest_of_other);
    }
}

/// Splits a text after its leading run of digits or of non-digits.
fn part(text: &str) -> (&str, &str) {
    let is_number = text.starts_with(|c: char| c.is_ascii_digit());
    let end = text.find(|c: char| c.is_ascii_digit() != is_number).unwrap_or(text.len());
    text.split_at(end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_lines_begin_with_the_time() {
        let at = SystemTime::UNIX_EPOCH + std::time::Duration::from_secs(1_763_779_237);
        assert_eq!(log_time(at), "2025/11/22 02:40:37");
    }

    #[test]
    fn names_are_ordered_by_their_numbers() {
        let mut names = vec!["node-10", "node-2", "", "a", "node-2b", "10", "node"];
        names.sort_by(|one, other| natural_order(one, other));
        assert_eq!(names, ["", "10", "a", "node", "node-2", "node-2b", "node-10"]);
    }
}
