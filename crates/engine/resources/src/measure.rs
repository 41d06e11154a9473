//! Reads the kernel's figures. A file that is missing, as without a controller or after a task's end, gives zeros.

pub(crate) mod cgroup;
pub(crate) mod machine;
pub(crate) mod mounts;
pub(crate) mod network;
pub(crate) mod processes;
pub(crate) mod task;

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

/// Most files of the kernel fit, so that one call reads them.
const PAGE_BYTES: usize = 4096;

/// An amount with its limit, which is zero if there is none.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Gauge {
    pub(crate) used: u64,
    pub(crate) limit: u64,
}

impl Gauge {
    pub(crate) fn percent(self) -> u64 {
        percent(self.used, self.limit)
    }
}

/// Zero if the whole is.
pub(crate) fn percent(part: u64, whole: u64) -> u64 {
    let share = (u128::from(part) * 100).checked_div(whole.into());
    share.map_or(0, |share| share.try_into().unwrap_or(u64::MAX))
}

/// The names of programs may have any bytes.
pub(crate) fn text(path: impl AsRef<Path>) -> String {
    let mut bytes = Vec::with_capacity(PAGE_BYTES);
    let _ = File::open(path).and_then(|file| file.take(u64::MAX).read_to_end(&mut bytes));
    String::from_utf8_lossy_owned(bytes)
}

/// The word at this position, as a number. `max` and `-1` stand for no limit, and give zero.
pub(crate) fn word(text: &str, position: usize) -> u64 {
    text.split_ascii_whitespace().nth(position).and_then(|word| word.parse().ok()).unwrap_or(0)
}

pub(crate) fn number(path: impl AsRef<Path>) -> u64 {
    word(&text(path), 0)
}

/// The rest of the line that begins with these words.
pub(crate) fn line<'a>(text: &'a str, key: &str) -> &'a str {
    let mut rests = text.lines().filter_map(|line| line.strip_prefix(key));
    rests.find(|rest| rest.starts_with([' ', '\t'])).unwrap_or_default()
}

/// The first number in the line that begins with these words.
pub(crate) fn field(text: &str, key: &str) -> u64 {
    word(line(text, key), 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_matches_only_as_a_whole() {
        let text = "oom_kill_disable 1\nunder_oom 0\noom_kill 3\nFDSize:\t64\n";
        assert_eq!(["oom_kill", "oom", "FDSize:"].map(|key| field(text, key)), [3, 0, 64]);
    }
}
