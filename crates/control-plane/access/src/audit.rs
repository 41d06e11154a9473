//! The audit log of one manager: lines of JSON in files of a limited size.
//!
//! It is not in the store, so that it also works without a leader, and a refused request causes no write to Raft.
//! Refusals have files of their own, so that no stranger or viewer can push the changes out.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use parking_lot::Mutex;
use swarm_base::calendar::format_rfc3339;
use swarm_base::log::shown;
use swarm_proto::users::AuditEntry;
use tracing::warn;

const CHANGES: &str = "changes.log";
const REFUSALS: &str = "refusals.log";
/// A full file replaces its predecessor. It has about 20,000 entries.
const FILE_BYTES_MAX: u64 = if cfg!(test) { 16 << 10 } else { 4 << 20 };
/// How many changes and how many refusals a reader gets.
const READ_MAX: usize = if cfg!(test) { 100 } else { 1000 };
/// One command makes several attempts to connect, so the same refusal is recorded once in this time.
const REPETITION: Duration = Duration::from_secs(1);
/// Callers choose some of an entry's texts.
const TEXT_CHARS_MAX: usize = 200;

/// A manager's audit log. Clones share it. Its methods block.
#[derive(Debug, Clone)]
pub struct AuditLog {
    /// The lock keeps readers and writers from seeing a rotation.
    directory: Arc<Mutex<PathBuf>>,
    last_refusal: Arc<Mutex<Option<(AuditEntry, Instant)>>>,
}

impl AuditLog {
    /// The first entry creates the directory.
    pub fn new(directory: PathBuf) -> Self {
        Self { directory: Arc::new(Mutex::new(directory)), last_refusal: Arc::default() }
    }

    /// Adds an entry with the current time. A full disk must not lock the operators out, so a change that can't be
    /// written goes to the daemon's log.
    pub fn record(&self, mut entry: AuditEntry) {
        for text in [&mut entry.user, &mut entry.request, &mut entry.object, &mut entry.refusal] {
            *text = shown(text, TEXT_CHARS_MAX);
        }
        let is_change = entry.refusal.is_empty();
        if !is_change && self.is_repetition(&entry) {
            return;
        }
        let directory = self.directory.lock();
        entry.time = format_rfc3339(SystemTime::now()).unwrap_or_default();
        let line = serde_json::to_string(&entry).unwrap_or_default();
        if let Err(error) = append(&directory, if is_change { CHANGES } else { REFUSALS }, &line)
            && is_change
        {
            warn!(%error, entry = line, "can't write to the audit log");
        }
    }

    fn is_repetition(&self, refusal: &AuditEntry) -> bool {
        let mut last = self.last_refusal.lock();
        let is_repetition =
            last.as_ref().is_some_and(|(it, at)| it == refusal && at.elapsed() < REPETITION);
        if !is_repetition {
            *last = Some((refusal.clone(), Instant::now()));
        }
        is_repetition
    }

    /// The latest changes, and the latest refusals.
    pub fn read(&self) -> io::Result<Vec<AuditEntry>> {
        let mut entries = Vec::new();
        for name in [CHANGES, REFUSALS] {
            let [older, newer] = {
                let directory = self.directory.lock();
                let path = directory.join(name);
                [read(&predecessor(&path))?, read(&path)?]
            };
            let lines = [&newer, &older].map(|text| text.rsplit(|byte| *byte == b'\n'));
            // A crash or a full disk may have left a part of a line.
            let valid =
                lines.into_iter().flatten().filter_map(|it| serde_json::from_slice(it).ok());
            entries.extend(valid.take(READ_MAX).collect::<Vec<AuditEntry>>().into_iter().rev());
        }
        Ok(entries)
    }
}

fn append(directory: &Path, name: &str, line: &str) -> io::Result<()> {
    let path = directory.join(name);
    DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    if path.metadata().is_ok_and(|file| file.len() >= FILE_BYTES_MAX) {
        fs::rename(&path, predecessor(&path))?;
    }
    let mut file = File::options().create(true).read(true).append(true).mode(0o600).open(&path)?;
    let mut last = [b'\n'];
    if let Some(position) = file.metadata()?.len().checked_sub(1) {
        file.read_exact_at(&mut last, position)?;
    }
    let start = if last == [b'\n'] { "" } else { "\n" };
    file.write_all(format!("{start}{line}\n").as_bytes())
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        read => read,
    }
}

fn predecessor(path: &Path) -> PathBuf {
    path.with_extension("log.1")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(object: &str, refusal: &str) -> AuditEntry {
        AuditEntry { object: object.into(), refusal: refusal.into(), ..AuditEntry::default() }
    }

    fn objects(log: &AuditLog) -> Vec<String> {
        log.read().expect("read").into_iter().map(|entry| entry.object).collect()
    }

    #[test]
    fn refusals_push_out_no_change() {
        let directory = tempfile::tempdir().expect("a directory");
        let log = AuditLog::new(directory.path().join("audit"));
        assert!(objects(&log).is_empty());
        log.record(entry("change", ""));
        (0..1000).for_each(|number| log.record(entry(&number.to_string(), "no")));

        let latest = (1000 - READ_MAX..1000).map(|number| number.to_string());
        assert_eq!(
            objects(&log),
            ["change".to_owned()].into_iter().chain(latest).collect::<Vec<_>>()
        );
        let files = fs::read_dir(directory.path().join("audit")).expect("listed");
        let bytes: u64 = files.flatten().map(|it| it.metadata().expect("a file").len()).sum();
        assert!(bytes < 2 * FILE_BYTES_MAX + 1000, "{bytes}");
    }

    #[test]
    fn neither_a_torn_line_nor_a_callers_text_spoils_an_entry() {
        let directory = tempfile::tempdir().expect("a directory");
        fs::write(directory.path().join(CHANGES), "{\"Time\":\"20").expect("written");
        let log = AuditLog::new(directory.path().to_owned());
        log.record(entry("a\n{}\x1b[2J", ""));
        assert_eq!(objects(&log), ["a?{}?[2J"]);
    }
}
