//! The size of a node's report in a check of the networks. The node keeps to it, and the leader enforces it.

/// The leader may hold a report of every node at once: 75 MB for 3,000 nodes.
pub const DIFFERENCES_MAX: usize = 100;

/// Enough for a name with a few addresses.
const TEXT_BYTES_MAX: usize = 250;

/// Has no number, so that it is the same in repeated reports.
const TOO_MANY: &str = "there are more differences than a report can hold";

/// Shortens a list of differences. The last entry of a shortened list says so.
pub fn bounded(differences: &[String]) -> Vec<String> {
    let mut kept: Vec<_> =
        differences.iter().take(DIFFERENCES_MAX).map(|text| shortened(text)).collect();
    if differences.len() > DIFFERENCES_MAX {
        TOO_MANY.clone_into(&mut kept[DIFFERENCES_MAX - 1]);
    }
    kept
}

/// Shortens one text. A shortened text ends with an ellipsis.
pub fn shortened(text: &str) -> String {
    if text.len() <= TEXT_BYTES_MAX {
        return text.to_owned();
    }
    format!("{}…", &text[..text.floor_char_boundary(TEXT_BYTES_MAX - '…'.len_utf8())])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_are_bounded_once() {
        let report = bounded(&vec!["é".repeat(1000); 1000]);
        assert_eq!((report.len(), report[DIFFERENCES_MAX - 1].as_str()), (100, TOO_MANY));
        assert!(report[0].len() <= TEXT_BYTES_MAX && report[0].ends_with("é…"));
        assert_eq!(bounded(&report), report);
    }
}
