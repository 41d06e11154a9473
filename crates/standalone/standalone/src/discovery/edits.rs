//! Decides when a change to a file takes effect. Editors may write a file in several steps, or truncate it first.

use std::time::{Duration, Instant};

use super::HostPort;

/// A file that has not changed for this long is complete.
const QUIET: Duration = Duration::from_secs(1);
/// An empty list takes effect later, because the file may still be being written.
const QUIET_EMPTY: Duration = Duration::from_secs(5);

/// The last content of a file, since when it has been the same, and whether it has taken effect.
#[derive(Debug, Default)]
pub(crate) struct Edits {
    last: Option<(Vec<HostPort>, Instant)>,
    was_obeyed: bool,
}

impl Edits {
    /// Records the engines that the file lists now, and returns them when they should take effect. The first content
    /// takes effect at once, unless it is empty.
    pub(crate) fn note(&mut self, now: Instant, named: Vec<HostPort>) -> Option<&[HostPort]> {
        let is_first = self.last.is_none();
        let since = match &self.last {
            Some((last, since)) if *last == named => *since,
            _ => now,
        };
        let quiet = match named.is_empty() {
            true => QUIET_EMPTY,
            false if is_first => Duration::ZERO,
            false => QUIET,
        };
        if since == now {
            self.was_obeyed = false;
        }
        let (named, since) = self.last.insert((named, since));
        let is_due = !self.was_obeyed && now.saturating_duration_since(*since) >= quiet;
        self.was_obeyed |= is_due;
        is_due.then_some(named.as_slice())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_obeyed_when_its_editor_is_done() {
        let begin = Instant::now();
        let mut edits = Edits::default();
        let mut log = Vec::new();
        for (tenths, named) in [
            (0, "a b c"),
            (10, "a b c"),
            // Written in several steps.
            (20, "a"),
            (25, "a b"),
            (30, "a b"),
            (35, "a b"),
            (45, "a b"),
            // Truncated, then written again.
            (50, ""),
            (90, ""),
            (95, "a"),
            (105, "a"),
            // Truncated for good, and filled again later.
            (110, ""),
            (159, ""),
            (160, ""),
            (170, ""),
            (180, "b"),
            (190, "b"),
        ] {
            let entries = named.split_whitespace().map(|name| format!("{name}:1"));
            let entries =
                entries.map(|entry| HostPort::parse(&entry).expect("an address")).collect();
            let now = begin + Duration::from_millis(tenths * 100);
            if edits.note(now, entries).is_some() {
                log.push(format!("{tenths}: {named}"));
            }
        }
        assert_eq!(log, ["0: a b c", "35: a b", "105: a", "160: ", "190: b"]);
        assert!(Edits::default().note(begin, Vec::new()).is_none(), "it may be written just now");
    }
}
