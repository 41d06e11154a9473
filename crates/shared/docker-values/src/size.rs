//! Sizes in options, such as `10m`, as docker/go-units reads and prints them.

/// Parses a positive size with an optional unit, in powers of 1024: `512`, `1.5g`, `64 MiB`.
pub fn parse_size(text: &str) -> Option<u64> {
    let text = text.trim().to_ascii_lowercase();
    let unit_at = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let (number, unit) = text.split_at(unit_at);
    let unit = unit.trim_prefix(' ');
    let bytes = number.parse::<f64>().ok()? * unit_bytes(unit)? as f64;
    (1.0..i64::MAX as f64).contains(&bytes).then_some(bytes as u64)
}

/// The number of bytes that a unit in lower case stands for: `k`, `kb` and `kib` are all 1024.
pub fn unit_bytes(unit: &str) -> Option<u64> {
    let prefix = unit
        .strip_suffix("ib")
        .filter(|prefix| !prefix.is_empty())
        .or(unit.strip_suffix('b'))
        .unwrap_or(unit);
    let power = ["", "k", "m", "g", "t", "p"].iter().position(|known| *known == prefix)?;
    Some(1 << (10 * power))
}

/// Formats a size as Docker does: four significant digits, in steps of 1024.
pub fn format_size(bytes: i64) -> String {
    const UNITS: [&str; 6] = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
    let mut amount = bytes as f64;
    let mut unit = 0;
    while amount >= 1024.0 && unit + 1 < UNITS.len() {
        amount /= 1024.0;
        unit += 1;
    }
    let whole_digits = (amount.max(1.0).log10().floor() as usize) + 1;
    let text = format!("{amount:.*}", 4_usize.saturating_sub(whole_digits));
    let text =
        if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.') } else { &text };
    format!("{text} {}", UNITS[unit])
}

#[cfg(test)]
mod tests {
    #[test]
    fn sizes_have_four_digits() {
        for (bytes, expect) in [
            (0, "0 B"),
            (1023, "1023 B"),
            (20 << 20, "20 MiB"),
            (2_204_200_000, "2.053 GiB"),
            (1536, "1.5 KiB"),
            (12 << 30, "12 GiB"),
        ] {
            assert_eq!(super::format_size(bytes), expect);
        }
    }

    #[test]
    fn reads_sizes() {
        for (text, expect) in
            [("512", 512), ("10m", 10 << 20), ("1.5KB", 1536), ("64 MiB", 64 << 20)]
        {
            assert_eq!(super::parse_size(text), Some(expect), "{text}");
        }
        for text in ["", "0", "-1", "m", "1x", "1ib", "99999999p"] {
            assert_eq!(super::parse_size(text), None, "{text}");
        }
    }
}
