//! Reads the files of a json-file log in blocks: forwards from a position and through rotations, or backwards from the
//! end. A binary search finds a time, since lines are in the order of their times unless the clock was set back.
//!
//! However large a log is, a reader holds one block of it. Meanwhile the shim, another process, writes and rotates the
//! files.

use std::collections::{HashSet, VecDeque};
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use swarm_docker_values::timestamp;

use super::log_archives::{Archive, Archives};
use super::log_entry::LogEntry;
use super::log_lines::{BLOCK_BYTES, LINE_BYTES_MAX, lines, parse_line};

/// How far the clock may be set back between two lines of a log without the search for a time missing any lines.
pub(super) const SET_BACK_NANOS_MAX: u64 = 60_000_000_000;

/// A log that is read forwards.
pub(super) struct LogFiles {
    path: PathBuf,
    /// The files before `file`.
    archives: Archives,
    file: Option<File>,
    /// The files after `file` that existed when the log was opened, so that a slow reader misses none of them.
    ahead: VecDeque<File>,
    /// The start of a line whose end has not been read yet.
    partial: Vec<u8>,
    /// Bytes left to read; `None` when following the log, which has no end then.
    left: Option<u64>,
    /// Earlier lines are skipped.
    since_nanos: u64,
}

impl LogFiles {
    /// Opens the log at its beginning.
    pub(super) fn open(path: PathBuf, follow: bool) -> io::Result<Self> {
        let (files, archives) = newest_first(&path)?;
        let archives = Archives::new(archives);
        let mut ahead: VecDeque<File> = files.into_iter().rev().collect();
        let file = ahead.pop_front();
        let partial = Vec::new();
        let mut files = Self { path, archives, file, ahead, partial, left: None, since_nanos: 0 };
        if !follow {
            files.left = Some(files.length()?);
        }
        Ok(files)
    }

    /// Moves forward to the first entry of this time or later, reading almost nothing before it.
    pub(super) fn skip_to_time(&mut self, since_nanos: u64) -> io::Result<()> {
        self.since_nanos = since_nanos;
        // Everything before a line that is earlier than this is too early as well.
        let too_early = since_nanos.saturating_sub(SET_BACK_NANOS_MAX);
        self.archives.skip_before(too_early);
        for at in (0..self.ahead.len()).rev() {
            let first = first_time(&self.ahead[at], 0, u64::MAX)?;
            if first.is_some_and(|(_, time)| time < too_early) {
                self.ahead.drain(..at);
                self.file = self.ahead.pop_front();
                break;
            }
        }
        if let Some(file) = &mut self.file {
            let start = last_before(file, too_early)?;
            file.seek(SeekFrom::Start(start))?;
        }
        if self.left.is_some() {
            self.left = Some(self.length()?);
        }
        Ok(())
    }

    /// Moves forward to the last `count` entries that `passes` accepts, searching from the end. Stops early once
    /// `is_wanted` returns false.
    pub(super) fn skip_to_last(
        &mut self,
        count: usize,
        passes: impl Fn(&LogEntry) -> bool,
        is_wanted: impl Fn() -> bool,
    ) -> io::Result<()> {
        let mut missing = count;
        let mut later = VecDeque::new();
        // Lines that are written from now on don't count.
        let newest = |files: &Self| files.ahead.back().or(files.file.as_ref()).map(File::metadata);
        let end = newest(self).transpose()?.map_or(0, |status| status.len());
        let mut newest_end = Some(end);
        while let Some(mut file) = self.ahead.pop_back().or_else(|| self.file.take()) {
            let from = file.stream_position()?;
            let to = newest_end.take().map_or_else(|| file.metadata().map(|s| s.len()), Ok)?;
            let start = start_of_last(&file, from..to, &mut missing, &passes, &is_wanted)?;
            if let Some(start) = start {
                file.seek(SeekFrom::Start(start))?;
                self.ahead.clear();
                self.file = Some(file);
                break;
            }
            later.push_front(file);
        }
        self.file = self.file.take().or_else(|| later.pop_front());
        self.ahead = later;
        self.archives.skip_to_last(if is_wanted() { missing } else { 0 }, &passes)?;
        if self.left.is_some() {
            self.left = Some(self.length_to(end)?);
        }
        Ok(())
    }

    /// The entries of the next block; `None` if there is nothing more to read at the moment.
    pub(super) fn next_block(&mut self) -> io::Result<Option<Vec<LogEntry>>> {
        loop {
            if let Some(mut entries) = self.archives.next_block()? {
                entries.retain(|entry| entry.time_nanos >= self.since_nanos);
                return Ok(Some(entries));
            }
            if let Some(entries) = self.read_block()? {
                return Ok(Some(entries));
            }
            let next = match self.ahead.pop_front() {
                Some(next) => next,
                None if self.left.is_some() => return Ok(None),
                None => {
                    let Some((archives, next)) = self.successor()? else { return Ok(None) };
                    // The file may have grown before it was rotated.
                    if let Some(entries) = self.read_block()? {
                        return Ok(Some(entries));
                    }
                    self.archives = archives;
                    next
                }
            };
            self.file = Some(next);
            self.partial.clear();
        }
    }

    fn read_block(&mut self) -> io::Result<Option<Vec<LogEntry>>> {
        let Some(file) = &mut self.file else { return Ok(None) };
        let length = file.metadata()?.len();
        let position = file.stream_position()?;
        if length < position {
            // On a full disk, the shim removes the entry that it could not finish. Only a user removes whole lines.
            let line_start = position.saturating_sub(self.partial.len() as u64);
            file.seek(SeekFrom::Start(if length < line_start { 0 } else { line_start }))?;
            self.partial.clear();
        }
        let limit = self.left.unwrap_or(BLOCK_BYTES).min(BLOCK_BYTES);
        let read = file.take(limit).read_to_end(&mut self.partial)?;
        self.left = self.left.map(|left| left.saturating_sub(read as u64));
        let complete = self.partial.iter().rposition(|b| *b == b'\n').map_or(0, |at| at + 1);
        // Finding only the time is cheaper than parsing a line.
        let is_early = |line: &&[u8]| time_of(line).is_some_and(|time| time < self.since_nanos);
        let entries = lines(&self.partial).skip_while(is_early).filter_map(parse_line);
        let entries = entries.filter(|entry| entry.time_nanos >= self.since_nanos).collect();
        self.partial.drain(..complete);
        if self.partial.len() > LINE_BYTES_MAX {
            self.partial.clear();
        }
        let is_at_end = self.left.is_none() && (read as u64) < limit;
        if is_at_end {
            // The shim may replace an unfinished entry at the end of the file, so a follower reads it again later.
            file.seek_relative(-(self.partial.len() as i64))?;
            self.partial.clear();
        }
        let is_exhausted = read == 0 || (is_at_end && complete == 0);
        Ok((!is_exhausted).then_some(entries))
    }

    /// The next plain file, and the compressed ones before it. A reader that fell behind continues with the oldest file
    /// that is left.
    fn successor(&self) -> io::Result<Option<(Archives, File)>> {
        let Some(file) = &self.file else {
            return Ok(newest_first(&self.path)?
                .0
                .pop()
                .map(|next| (Archives::new(Vec::new()), next)));
        };
        let live = std::fs::metadata(&self.path).map(|m| m.ino()).ok();
        if live == Some(file.metadata()?.ino()) {
            return Ok(None);
        }
        let (mut files, mut archives) = newest_first(&self.path)?;
        if let Some(at) = position(&files, file)? {
            files.truncate(at);
            archives.clear();
        }
        let archives = Archives::after(file, &files, archives)?;
        Ok(files.pop().map(|next| (archives, next)))
    }

    /// The number of bytes from the current position to the end of the open files.
    fn length(&mut self) -> io::Result<u64> {
        self.length_to(u64::MAX)
    }

    /// Like `length`, but only up to this position in the newest file.
    fn length_to(&mut self, newest_end: u64) -> io::Result<u64> {
        let mut length = 0;
        let last = self.ahead.len();
        for (number, file) in self.file.iter_mut().chain(&mut self.ahead).enumerate() {
            let end = if number == last { newest_end } else { u64::MAX };
            length += file.metadata()?.len().min(end).saturating_sub(file.stream_position()?);
        }
        Ok(length)
    }
}

/// The start of a line earlier than `time`, as late in the file as a binary search finds one; else the start of the
/// file.
fn last_before(file: &File, time: u64) -> io::Result<u64> {
    let mut start = 0;
    let mut end = file.metadata()?.len();
    while end - start > BLOCK_BYTES {
        let middle = start + (end - start) / 2;
        match first_time(file, middle, end)? {
            Some((line, found)) if found < time => start = line,
            _ => end = middle,
        }
    }
    Ok(start)
}

/// The start and the time of the first line that has a time and lies completely between two positions of a file. `None`
/// if there is none near the first position.
fn first_time(file: &File, from: u64, to: u64) -> io::Result<Option<(u64, u64)>> {
    let mut bytes = Vec::new();
    let mut at = from;
    while bytes.len() < 2 * LINE_BYTES_MAX && at < to {
        let begin = bytes.len();
        bytes.resize(begin + to.saturating_sub(at).min(BLOCK_BYTES) as usize, 0);
        let read = file.read_at(&mut bytes[begin..], at)?;
        bytes.truncate(begin + read);
        if read == 0 {
            break;
        }
        at += read as u64;
        // The bytes before the first newline may be the end of a line.
        let mut start = match bytes.iter().position(|b| *b == b'\n') {
            _ if from == 0 => 0,
            Some(newline) => newline + 1,
            None => continue,
        };
        while let Some(length) = bytes[start..].iter().position(|b| *b == b'\n') {
            let line = &bytes[start..start + length];
            let time = time_of(line).or_else(|| parse_line(line).map(|entry| entry.time_nanos));
            if let Some(time) = time {
                return Ok(Some((from + start as u64, time)));
            }
            start += length + 1;
        }
    }
    Ok(None)
}

/// Where the last `missing` entries that pass begin in a file; if `missing` is 0, where the last line ends. `None` if
/// the range has too few of them, and `missing` is then the number that is still missing.
fn start_of_last(
    file: &File,
    range: Range<u64>,
    missing: &mut usize,
    passes: impl Fn(&LogEntry) -> bool,
    is_wanted: impl Fn() -> bool,
) -> io::Result<Option<u64>> {
    let Range { start: from, end: mut at } = range;
    // The end of a line whose start has not been read yet.
    let mut rest = Vec::new();
    while at > from && is_wanted() {
        let size = (at - from).min(BLOCK_BYTES);
        at -= size;
        let mut block = vec![0; size as usize];
        file.read_exact_at(&mut block, at)?;
        block.append(&mut rest);
        let newline = block.iter().position(|b| *b == b'\n');
        let first = if at == from { 0 } else { newline.map_or(block.len(), |newline| newline + 1) };
        let mut end = block.len();
        while end > first {
            let before = block[first..end - 1].iter().rposition(|b| *b == b'\n');
            let start = before.map_or(first, |newline| first + newline + 1);
            let line = &block[start..end];
            if line.ends_with(b"\n") {
                if *missing == 0 {
                    return Ok(Some(at + end as u64));
                }
                *missing -= usize::from(parse_line(line).is_some_and(|entry| passes(&entry)));
                if *missing == 0 {
                    return Ok(Some(at + start as u64));
                }
            }
            end = start;
        }
        block.truncate(first);
        if block.len() <= LINE_BYTES_MAX {
            rest = block;
        }
    }
    Ok(None)
}

/// Opens the live file and the rotated ones. The shim may rotate them at the same time: a missing file has just been
/// moved, and a file that was moved is not added twice. The files from the first compressed one on are archives.
fn newest_first(path: &Path) -> io::Result<(Vec<File>, Vec<Archive>)> {
    let mut files = Vec::new();
    let mut archives = Vec::new();
    let mut inodes = HashSet::new();
    let mut is_hole = false;
    for number in 0.. {
        let mut name = path.to_owned().into_os_string();
        if number > 0 {
            name.push(format!(".{number}"));
        }
        let mut opened = File::open(&name);
        let is_compressed =
            opened.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::NotFound);
        if is_compressed {
            name.push(".gz");
            opened = File::open(name);
        }
        match opened {
            Ok(file) if !inodes.insert(file.metadata()?.ino()) => {}
            Ok(file) if is_compressed || !archives.is_empty() => {
                archives.push(Archive { file, is_compressed })
            }
            Ok(file) => files.push(file),
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Err(_) if is_hole => break,
            Err(_) => {
                is_hole = true;
                continue;
            }
        }
        is_hole = false;
    }
    Ok((files, archives))
}

fn position(files: &[File], wanted: &File) -> io::Result<Option<usize>> {
    let wanted = wanted.metadata()?.ino();
    for (at, file) in files.iter().enumerate() {
        if file.metadata()?.ino() == wanted {
            return Ok(Some(at));
        }
    }
    Ok(None)
}

/// A line's time, which the shim writes last; `None` if the line has a different format.
fn time_of(line: &[u8]) -> Option<u64> {
    let line = line.strip_suffix(b"\"}")?;
    let quote = line.iter().rposition(|b| *b == b'"')?;
    let time = line[..quote].ends_with(b"\"time\":").then(|| &line[quote + 1..])?;
    timestamp::parse(std::str::from_utf8(time).ok()?)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::super::log_entry::LogOptions;
    use super::*;

    fn line(nanos: u64, text: &str) -> String {
        let time = timestamp::format(nanos);
        format!("{{\"log\":\"{text}\\n\",\"stream\":\"stdout\",\"time\":\"{time}\"}}\n")
    }

    /// Reads everything that is available into one text.
    fn read(files: &mut LogFiles, options: &LogOptions) -> String {
        let mut text = String::new();
        while let Some(entries) = files.next_block().expect("read") {
            for entry in entries.iter().filter(|entry| options.passes(entry)) {
                text.push_str(String::from_utf8_lossy(&entry.line).trim());
            }
        }
        text
    }

    #[test]
    fn reads_rotated_files_in_order() {
        let directory = tempfile::tempdir().expect("temporary directory");
        let path = directory.path().join("log");
        std::fs::write(directory.path().join("log.2"), line(1, "a")).expect("write");
        std::fs::write(directory.path().join("log.1"), line(2, "b") + "{\"log\":\"cut")
            .expect("write");
        std::fs::write(&path, line(3, "c") + &line(4, "d") + "{\"log\":\"e").expect("write");
        let check = |options: LogOptions, expect: &str| {
            for follow in [false, true] {
                let mut files = LogFiles::open(path.clone(), follow).expect("open");
                if let Some(since) = options.since_nanos {
                    files.skip_to_time(since).expect("skip");
                }
                if let Some(tail) = options.tail {
                    let passes = |entry: &LogEntry| options.passes(entry);
                    files.skip_to_last(tail, passes, || true).expect("skip");
                }
                assert_eq!(read(&mut files, &options), expect, "{options:?}");
            }
        };
        let all = LogOptions::default;
        check(all(), "abcd");
        for (tail, expect) in [(0, ""), (1, "d"), (2, "cd"), (3, "bcd"), (4, "abcd"), (9, "abcd")] {
            check(LogOptions { tail: Some(tail), ..all() }, expect);
        }
        check(LogOptions { since_nanos: Some(2), ..all() }, "bcd");
        check(LogOptions { since_nanos: Some(2), tail: Some(2), ..all() }, "cd");
        check(LogOptions { since_nanos: Some(4), tail: Some(2), ..all() }, "d");
        check(LogOptions { until_nanos: Some(2), ..all() }, "ab");
        check(LogOptions { until_nanos: Some(2), tail: Some(1), ..all() }, "b");
        check(LogOptions { stdout: false, ..all() }, "");
    }

    #[test]
    fn a_follower_repeats_nothing_if_an_unfinished_entry_is_removed() {
        let directory = tempfile::tempdir().expect("temporary directory");
        let path = directory.path().join("log");
        let write = |text: &str| std::fs::write(&path, text).expect("write");
        let all = LogOptions::default();
        let unfinished = "{\"log\":\"cut";
        // The second unfinished entry ends exactly where a block ends.
        for length in [1, BLOCK_BYTES as usize - line(1, "").len() - unfinished.len()] {
            for is_read_between in [false, true] {
                let first = line(1, &"a".repeat(length));
                write(&(first.clone() + unfinished));
                let mut files = LogFiles::open(path.clone(), true).expect("open");
                assert_eq!(files.next_block().expect("read").map(|it| it.len()), Some(1));
                if is_read_between {
                    write(&first);
                }
                assert_eq!(read(&mut files, &all), "");
                write(&(first + &line(2, "b")));
                assert_eq!(read(&mut files, &all), "b");
                // A user empties the log.
                write(&line(3, "c"));
                assert_eq!(read(&mut files, &all), "c");
            }
        }
    }

    #[test]
    fn the_last_lines_are_found_from_the_end() {
        let directory = tempfile::tempdir().expect("temporary directory");
        let path = directory.path().join("log");
        let long = "x".repeat(1000);
        let lines: String = (0..1000).map(|n| line(n, &format!("{n}{long}"))).collect();
        std::fs::write(&path, lines).expect("write");
        for tail in [1, 59, 60, 61, 200, 999, 1000] {
            let seen = Cell::new(0);
            let passes = |_: &LogEntry| {
                seen.set(seen.get() + 1);
                true
            };
            let mut files = LogFiles::open(path.clone(), false).expect("open");
            files.skip_to_last(tail, passes, || true).expect("skip");
            assert_eq!(seen.get(), tail, "no more is read than asked for");
            let text = read(&mut files, &LogOptions::default());
            assert!(text.starts_with(&format!("{}x", 1000 - tail)), "{tail}");
            assert_eq!(text.matches('x').count(), tail * 1000);
        }
    }

    #[test]
    fn finds_a_time_without_reading_earlier_lines() {
        const SECOND: u64 = 1_000_000_000;
        let directory = tempfile::tempdir().expect("temporary directory");
        let path = directory.path().join("log");
        // Five hours in three files, with a line each second. Now and then the clock is set back by half a minute.
        let time = |n: u64| (100_000 + n - if n % 1000 < 30 { 30 } else { 0 }) * SECOND;
        let text = "x".repeat(100);
        for (file, lines) in [("log.2", 0..6000), ("log.1", 6000..12_000), ("log", 12_000..18_000)]
        {
            let lines: String = lines.map(|n| line(time(n), &format!("{n},{text}"))).collect();
            std::fs::write(directory.path().join(file), lines).expect("write");
        }
        for n in [0, 1, 999, 1000, 1015, 5990, 6000, 6010, 9000, 11_999, 12_000, 17_999, 18_100] {
            let since = (100_000 + n) * SECOND;
            let expect: Vec<u64> = (0..18_000).filter(|n| time(*n) >= since).collect();
            let mut files = LogFiles::open(path.clone(), false).expect("open");
            files.skip_to_time(since).expect("skip");
            let length = files.length().expect("length");
            let mut found: Vec<u64> = Vec::new();
            while let Some(entries) = files.next_block().expect("read") {
                let text = entries.iter().map(|entry| String::from_utf8_lossy(&entry.line));
                found.extend(text.filter_map(|line| line.split(',').next()?.parse::<u64>().ok()));
            }
            assert_eq!(found, expect, "since {n}");
            // A line has about 170 bytes.
            let limit = (expect.len() as u64 + 120) * 200 + 2 * BLOCK_BYTES;
            assert!(length < limit, "since {n}: {length} bytes are left to read");
        }
    }

    #[test]
    fn follows_through_rotation() {
        let directory = tempfile::tempdir().expect("temporary directory");
        let path = directory.path().join("log");
        let rotated = |number: u32| directory.path().join(format!("log.{number}"));
        let whole = line(1, "a");
        let mut files = LogFiles::open(path.clone(), true).expect("open");
        let mut check = |expect: &str| {
            assert_eq!(read(&mut files, &LogOptions::default()), expect);
        };
        check("");
        std::fs::write(&path, &whole[..10]).expect("write");
        check("");
        std::fs::write(&path, &whole).expect("write");
        check("a");
        // The reader is behind by more than one file.
        std::fs::write(&path, whole + &line(2, "b")).expect("write");
        std::fs::rename(&path, rotated(2)).expect("rename");
        std::fs::write(rotated(1), line(3, "c")).expect("write");
        std::fs::write(&path, line(4, "d")).expect("write");
        check("bcd");
        check("");
    }

    #[test]
    fn follows_through_files_that_were_compressed_meanwhile() -> io::Result<()> {
        let directory = tempfile::tempdir()?;
        let path = directory.path().join("log");
        std::fs::write(&path, line(2, "b"))?;
        let mut files = LogFiles::open(path.clone(), true)?;
        assert_eq!(read(&mut files, &LogOptions::default()), "b");
        std::fs::remove_file(&path)?;
        for (time, text) in [(1, "a"), (2, "b"), (3, "c"), (4, "d")] {
            let mut archive = File::create(path.with_extension(format!("{}.gz", 5 - time)))?;
            let text = line(time, text);
            io::copy(
                &mut flate2::read::GzEncoder::new(text.as_bytes(), Default::default()),
                &mut archive,
            )?;
        }
        std::fs::write(&path, line(5, "e"))?;
        assert_eq!(read(&mut files, &LogOptions::default()), "cde");
        Ok(())
    }

    #[test]
    fn lines_added_after_opening_are_not_read() {
        let directory = tempfile::tempdir().expect("temporary directory");
        let path = directory.path().join("log");
        std::fs::write(&path, line(1, "a")).expect("write");
        let mut files = LogFiles::open(path.clone(), false).expect("open");
        std::fs::write(&path, line(1, "a") + &line(2, "b")).expect("write");
        assert_eq!(read(&mut files, &LogOptions::default()), "a");
    }
}
