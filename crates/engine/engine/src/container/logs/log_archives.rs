//! Reads the compressed files of a log, which are older than its other files. They can only be read from their start.

use std::collections::{HashSet, VecDeque};
use std::fs::File;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io::{self, BufRead, BufReader, Read, Seek};
use std::os::unix::fs::FileExt;
use std::time::{Duration, UNIX_EPOCH};

use flate2::read::GzDecoder;

use super::log_entry::LogEntry;
use super::log_lines::{BLOCK_BYTES, LINE_BYTES_MAX, parse_line};

/// Compression gives a file another inode, so a reader knows it by this many first bytes. They include a line's time.
const BEGINNING_BYTES: u64 = BLOCK_BYTES;

/// A rotated file. One that could not be compressed may lie between compressed ones.
pub(super) struct Archive {
    pub(super) file: File,
    pub(super) is_compressed: bool,
}

/// The files that are still to be read, oldest first.
pub(super) struct Archives {
    current: Option<Lines>,
    ahead: VecDeque<Archive>,
}

struct Lines(BufReader<Box<dyn Read + Send>>);

impl Archives {
    pub(super) fn new(newest_first: Vec<Archive>) -> Self {
        Self { current: None, ahead: newest_first.into_iter().rev().collect() }
    }

    /// The files that are newer than `read`, without those that were opened as `plain` before they were compressed.
    pub(super) fn after(
        read: &File,
        plain: &[File],
        newest_first: Vec<Archive>,
    ) -> io::Result<Self> {
        let read = fingerprint_of_plain(read)?;
        let mut known: HashSet<_> =
            plain.iter().map(fingerprint_of_plain).collect::<io::Result<_>>()?;
        let mut newer = Vec::new();
        for archive in newest_first {
            match archive.fingerprint()? {
                found if found == read => break,
                found if known.insert(found) => newer.push(archive),
                _ => {}
            }
        }
        Ok(Self::new(newer))
    }

    /// Drops the files that were last written before this time.
    pub(super) fn skip_before(&mut self, nanos: u64) {
        let time = UNIX_EPOCH + Duration::from_nanos(nanos);
        let written =
            |archive: &Archive| archive.file.metadata().and_then(|status| status.modified());
        self.ahead.retain(|archive| !written(archive).is_ok_and(|written| written < time));
    }

    /// Moves forward to the last `count` entries that `passes` accepts.
    pub(super) fn skip_to_last(
        &mut self,
        mut count: usize,
        passes: impl Fn(&LogEntry) -> bool,
    ) -> io::Result<()> {
        let mut kept = VecDeque::new();
        while count > 0
            && let Some(archive) = self.ahead.pop_back()
        {
            let found = archive.lines()?.filter(&passes).count();
            if found > count {
                let mut lines = archive.lines()?;
                lines.by_ref().filter(&passes).nth(found - count - 1);
                self.current = Some(lines);
                break;
            }
            count -= found;
            kept.push_front(archive);
        }
        self.ahead = kept;
        Ok(())
    }

    /// The entries of the next block; `None` after the last one.
    pub(super) fn next_block(&mut self) -> io::Result<Option<Vec<LogEntry>>> {
        loop {
            let mut entries = Vec::new();
            let mut bytes = 0;
            while bytes < BLOCK_BYTES
                && let Some(entry) = self.current.as_mut().and_then(Iterator::next)
            {
                bytes += (entry.line.len() + size_of::<LogEntry>()) as u64;
                entries.push(entry);
            }
            if !entries.is_empty() {
                return Ok(Some(entries));
            }
            self.current = self.ahead.pop_front().map(|archive| archive.lines()).transpose()?;
            if self.current.is_none() {
                return Ok(None);
            }
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Fingerprint(u64);

impl Fingerprint {
    fn of(beginning: &[u8]) -> Self {
        Self(BuildHasherDefault::<DefaultHasher>::new().hash_one(beginning))
    }
}

fn fingerprint_of_plain(file: &File) -> io::Result<Fingerprint> {
    let mut beginning = vec![0; file.metadata()?.len().min(BEGINNING_BYTES) as usize];
    file.read_exact_at(&mut beginning, 0)?;
    Ok(Fingerprint::of(&beginning))
}

impl Archive {
    fn fingerprint(&self) -> io::Result<Fingerprint> {
        let mut beginning = Vec::new();
        // A damaged file ends early.
        let _ = self.lines()?.0.take(BEGINNING_BYTES).read_to_end(&mut beginning);
        Ok(Fingerprint::of(&beginning))
    }

    fn lines(&self) -> io::Result<Lines> {
        let mut file = self.file.try_clone()?;
        file.rewind()?;
        let text: Box<dyn Read + Send> =
            if self.is_compressed { Box::new(GzDecoder::new(file)) } else { Box::new(file) };
        Ok(Lines(BufReader::new(text)))
    }
}

/// Skips damaged lines, and ends where the compression is damaged.
impl Iterator for Lines {
    type Item = LogEntry;

    fn next(&mut self) -> Option<LogEntry> {
        let mut line = Vec::new();
        while self.0.by_ref().take(LINE_BYTES_MAX as u64).read_until(b'\n', &mut line).ok()? > 0 {
            if let Some(entry) = parse_line(&line) {
                return Some(entry);
            }
            line.clear();
        }
        None
    }
}
