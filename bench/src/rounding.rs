//! Writes numbers with no more digits than a measurement supports.

/// Three significant digits for a value that begins with 1, and two for the others; with commas between thousands.
pub(crate) fn number(value: f64) -> String {
    if !value.is_normal() {
        return value.to_string();
    }
    if value < 0.0 {
        return format!("-{}", number(-value));
    }
    let magnitude = value.log10().floor() as i32;
    let digits = if value < 2.0 * 10_f64.powi(magnitude) { 3 } else { 2 };
    let decimals = digits - 1 - magnitude;
    if let Ok(decimals @ 1..) = usize::try_from(decimals) {
        return format!("{value:.decimals$}");
    }
    let step = 10_f64.powi(-decimals);
    count((value / step).round() * step)
}

/// A whole number with all its digits.
pub(crate) fn count(value: f64) -> String {
    let mut text = format!("{value:.0}");
    for end in (1..text.len().saturating_sub(2)).rev().step_by(3) {
        text.insert(end, ',');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_the_significant_digits() {
        for (value, expected) in [
            (0.0, "0"),
            (0.00314, "0.0031"),
            (1.046, "1.05"),
            (-3.094, "-3.1"),
            (34.3, "34"),
            (126.3, "126"),
            (437.7, "440"),
            (6785.0, "6,800"),
            (1_234_567.0, "1,230,000"),
        ] {
            assert_eq!(number(value), expected);
        }
        assert_eq!(count(4999.0), "4,999");
    }
}
