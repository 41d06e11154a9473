//! Patterns that stand for several addresses: `10.0.0.[11:100]:2375`.

use std::ops::RangeInclusive;

use super::{HostPort, HostPortError};

/// The maximum number of addresses from all patterns of a file or list, so that a typo can't exhaust the memory.
const NAMES_MAX: u64 = 65_536;

/// Expands addresses and patterns to engines. Text without a range of numbers is an address.
///
/// # Errors
/// [`HostPortError`] for the first invalid address, or if the patterns stand for too many addresses.
pub(crate) fn engines<'a>(
    texts: impl IntoIterator<Item = &'a str>,
) -> Result<Vec<HostPort>, HostPortError> {
    let mut engines = Vec::new();
    let mut left = NAMES_MAX;
    for text in texts {
        let Some((before, numbers, after)) = ranged(text) else {
            engines.push(HostPort::parse(text)?);
            continue;
        };
        let count = if numbers.is_empty() {
            0
        } else {
            numbers.end().abs_diff(*numbers.start()).saturating_add(1)
        };
        left = left.checked_sub(count).ok_or_else(|| {
            HostPortError::new(text, "patterns may stand for 65536 addresses at most, all together")
        })?;
        for number in numbers {
            engines.push(HostPort::parse(&format!("{before}{number}{after}"))?);
        }
    }
    Ok(engines)
}

/// Splits a pattern into the range between the first opening and the last closing bracket, and the text around it.
fn ranged(text: &str) -> Option<(&str, RangeInclusive<i64>, &str)> {
    let (before, rest) = text.split_once('[')?;
    let (range, after) = rest.rsplit_once(']')?;
    let (from, to) = range.split_once(':')?;
    Some((before, from.parse().ok()?..=to.parse().ok()?, after))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_are_numbers_in_brackets() {
        for (text, expect) in [
            ("10.0.0.[1:3]:2375", &["10.0.0.1:2375", "10.0.0.2:2375", "10.0.0.3:2375"][..]),
            ("10.0.0.1:[2:3]375", &["10.0.0.1:2375", "10.0.0.1:3375"]),
            ("node[9:10]:1", &["node9:1", "node10:1"]),
            ("plain:1", &["plain:1"]),
            ("[::1]:2375", &["[::1]:2375"]),
            ("a[3:1]:1", &[]),
        ] {
            let told: Vec<_> =
                engines([text]).expect("few").iter().map(ToString::to_string).collect();
            assert_eq!(told, expect, "{text}");
        }
        for text in ["a[1]:1", "a[1:b]:1"] {
            assert!(engines([text]).is_err(), "{text} is no pattern, and no address");
        }
    }

    #[test]
    fn patterns_stand_for_a_bounded_number_of_engines() {
        let count = |texts: &[&str]| engines(texts.iter().copied()).map(|engines| engines.len());
        assert_eq!(count(&["a[1:65536]:1", "b:1"]), Ok(65_537));
        for texts in [
            &["a[0:65536]:1"][..],
            &["a[-9223372036854775808:9223372036854775807]:1"],
            &["a[1:65536]:1", "b[1:1]:1"],
        ] {
            let refused = count(texts).expect_err("too many").to_string();
            assert!(refused.contains("patterns may stand for 65536 addresses"), "{refused}");
        }
    }
}
