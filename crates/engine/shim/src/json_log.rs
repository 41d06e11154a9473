//! Docker's json-file log, written by the shim: one JSON object per line of output, rotated by size.
//!
//! Mirrors moby's `jsonfilelog`: `{"log":"…\n","stream":"stdout","time":"…"}`. Lines longer than 16 KiB are split into
//! pieces without a newline. Rotated files are `<name>.1`, `<name>.2`, …, newest first, with `.gz` once compressed. The
//! engine reads them.
//!
//! Lines that can't be written, such as on a full disk, are counted. Once writing works again, the log says how many
//! are missing.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use swarm_docker_values::timestamp;

/// The longest piece of a line, as in moby's log copier.
pub(super) const LINE_BYTES_MAX: usize = 16 * 1024;

/// The stream that a line came from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stream {
    Stdout,
    Stderr,
}

/// An open log with its rotation settings.
pub(super) struct JsonLog {
    path: PathBuf,
    file: File,
    size_bytes: u64,
    size_bytes_max: u64,
    files_max: u32,
    line: Vec<u8>,
    lost: Lost,
    /// The JSON object for `attrs`.
    pub(super) attributes: Option<String>,
    pub(super) compresses: bool,
    /// The process that compresses the last rotated file.
    compression: Option<std::process::Child>,
}

/// The lines that could not be written since the last successful write.
#[derive(Default)]
struct Lost {
    lines: u64,
    /// The first error.
    reason: String,
}

impl JsonLog {
    /// Opens the log for appending.
    pub(super) fn open(path: &Path, size_bytes_max: u64, files_max: u32) -> io::Result<Self> {
        let file = append(path)?;
        let size_bytes = file.metadata()?.len();
        let files_max = files_max.max(1);
        let path = path.to_owned();
        let line = Vec::new();
        let lost = Lost::default();
        Ok(Self {
            path,
            file,
            size_bytes,
            size_bytes_max,
            files_max,
            line,
            lost,
            attributes: None,
            compresses: false,
            compression: None,
        })
    }

    /// Writes one piece of output, with its newline if it ends a line. A piece that can't be written is lost, as in
    /// Docker, since logging must not stop the container.
    pub(super) fn write(&mut self, stream: Stream, piece: &[u8], nanos: u64) {
        let written = self.report_lost(nanos).and_then(|()| self.append(stream, piece, nanos));
        if let Err(error) = written {
            if self.lost.lines == 0 {
                self.lost.reason = error.to_string();
            }
            self.lost.lines += 1;
        }
    }

    /// The number of missing lines that the log does not mention yet.
    pub(super) fn lost_lines(&self) -> u64 {
        self.lost.lines
    }

    /// If lines are missing here, writes a notice to the log.
    pub(super) fn report_lost(&mut self, nanos: u64) -> io::Result<()> {
        let Lost { lines, reason } = &self.lost;
        if *lines == 0 {
            return Ok(());
        }
        let are_missing = if *lines == 1 { "line is missing" } else { "lines are missing" };
        let notice = format!("swarm: {lines} {are_missing} here: {reason}\n");
        self.append(Stream::Stderr, notice.as_bytes(), nanos)?;
        self.lost = Lost::default();
        Ok(())
    }

    fn append(&mut self, stream: Stream, piece: &[u8], nanos: u64) -> io::Result<()> {
        self.line.clear();
        self.line.extend_from_slice(b"{\"log\":\"");
        escape(piece, &mut self.line);
        let name = match stream {
            Stream::Stdout => b"stdout",
            Stream::Stderr => b"stderr",
        };
        self.line.extend_from_slice(b"\",\"stream\":\"");
        self.line.extend_from_slice(name);
        self.line.push(b'"');
        if let Some(attributes) = &self.attributes {
            self.line.extend_from_slice(b",\"attrs\":");
            self.line.extend_from_slice(attributes.as_bytes());
        }
        self.line.extend_from_slice(b",\"time\":\"");
        let mut time = [0u8; 30];
        let length = timestamp::format_into(nanos, &mut time);
        self.line.extend_from_slice(&time[..length]);
        self.line.extend_from_slice(b"\"}\n");

        let added = self.line.len() as u64;
        if self.size_bytes_max > 0 && self.size_bytes + added > self.size_bytes_max {
            self.rotate()?;
        }
        write_whole(&mut self.file, &self.line)?;
        self.size_bytes += added;
        Ok(())
    }

    fn rotate(&mut self) -> io::Result<()> {
        // Create the new file first: if the disk has no space for it, the old files must stay.
        let next = self.with_suffix("next");
        let file = append(&next)?;
        self.await_compression();
        if self.files_max > 1 {
            if self.compresses {
                self.shift_compressed();
            }
            for number in (1..self.files_max - 1).rev() {
                let _ = fs::rename(self.numbered(number), self.numbered(number + 1));
            }
            let _ = fs::rename(&self.path, self.numbered(1));
        }
        fs::rename(&next, &self.path)?;
        self.file = file;
        self.size_bytes = 0;
        if self.compresses && self.files_max > 1 {
            self.compression =
                crate::process::applet("compress").arg(self.numbered(1)).spawn().ok();
        }
        Ok(())
    }

    /// Waits until the last rotated file is compressed.
    pub(super) fn await_compression(&mut self) {
        if let Some(mut process) = self.compression.take() {
            // Fails if the monitor has reaped it already.
            let _ = process.wait();
        }
    }

    /// Removes the oldest file, whether it is compressed or not, and renames the compressed ones.
    fn shift_compressed(&self) {
        let compressed = |number: u32| self.with_suffix(&format!("{number}.gz"));
        let _ = fs::remove_file(self.numbered(self.files_max - 1));
        let _ = fs::remove_file(compressed(self.files_max - 1));
        for number in (1..self.files_max - 1).rev() {
            let _ = fs::rename(compressed(number), compressed(number + 1));
        }
    }

    fn numbered(&self, number: u32) -> PathBuf {
        self.with_suffix(&number.to_string())
    }

    fn with_suffix(&self, suffix: &str) -> PathBuf {
        let mut name = self.path.clone().into_os_string();
        name.push(format!(".{suffix}"));
        name.into()
    }
}

/// Writes a whole line to the end of a file or nothing, since the next line must not follow a partial one.
fn write_whole(file: &mut File, line: &[u8]) -> io::Result<()> {
    let mut written = 0;
    while written < line.len() {
        match file.write(&line[written..]) {
            Ok(count) if count > 0 => written += count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            failed => {
                if written > 0 {
                    // Get the current length, since users truncate the logs of running containers.
                    let length = file.metadata()?.len();
                    file.set_len(length.saturating_sub(written as u64))?;
                }
                return failed.and(Err(io::ErrorKind::WriteZero.into()));
            }
        }
    }
    Ok(())
}

fn append(path: &Path) -> io::Result<File> {
    use std::os::unix::fs::OpenOptionsExt;
    OpenOptions::new().append(true).create(true).mode(0o640).open(path)
}

/// Escapes bytes like Go's encoder for this driver. Invalid UTF-8 becomes U+FFFD.
fn escape(bytes: &[u8], out: &mut Vec<u8>) {
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '"' => out.extend_from_slice(b"\\\""),
                '\\' => out.extend_from_slice(b"\\\\"),
                '\n' => out.extend_from_slice(b"\\n"),
                '\r' => out.extend_from_slice(b"\\r"),
                '\t' => out.extend_from_slice(b"\\t"),
                '<' | '>' | '&' | '\u{0}'..='\u{1f}' | '\u{2028}' | '\u{2029}' => {
                    unicode_escape(character, out);
                }
                other => {
                    let mut buffer = [0u8; 4];
                    out.extend_from_slice(other.encode_utf8(&mut buffer).as_bytes());
                }
            }
        }
        if !chunk.invalid().is_empty() {
            out.extend_from_slice(b"\\ufffd");
        }
    }
}

fn unicode_escape(character: char, out: &mut Vec<u8>) {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    let code = u32::from(character);
    out.extend_from_slice(b"\\u");
    for shift in [12, 8, 4, 0] {
        out.push(DIGITS[((code >> shift) & 0xf) as usize]);
    }
}

/// Splits a stream of bytes into lines for the log.
pub(super) struct LineSplitter {
    pending: Vec<u8>,
}

impl LineSplitter {
    /// Returns a splitter without pending bytes.
    pub(super) fn new() -> Self {
        Self { pending: Vec::new() }
    }

    /// Adds bytes. Calls `out` for each complete line, and for each full piece of a line that is too long.
    pub(super) fn feed(&mut self, mut bytes: &[u8], mut out: impl FnMut(&[u8])) {
        while !bytes.is_empty() {
            let space = LINE_BYTES_MAX - self.pending.len();
            let newline = bytes.iter().take(space).position(|b| *b == b'\n');
            let take = newline.map_or(space.min(bytes.len()), |at| at + 1);
            let (head, tail) = bytes.split_at(take);
            bytes = tail;
            if newline.is_some() && self.pending.is_empty() {
                out(head);
                continue;
            }
            self.pending.extend_from_slice(head);
            if newline.is_some() {
                out(&self.pending);
                self.pending.clear();
            } else if self.pending.len() == LINE_BYTES_MAX {
                // JSON can't hold half a character, so that goes into the next piece.
                let end = LINE_BYTES_MAX - incomplete_character(&self.pending);
                out(&self.pending[..end]);
                self.pending.drain(..end);
            }
        }
    }

    /// Calls `out` for what is left at the end of the stream.
    pub(super) fn finish(&mut self, mut out: impl FnMut(&[u8])) {
        if !self.pending.is_empty() {
            out(&self.pending);
            self.pending = Vec::new();
        }
    }
}

/// How many bytes at the end are the beginning of a UTF-8 character that needs more.
fn incomplete_character(bytes: &[u8]) -> usize {
    let is_incomplete = |length: &usize| {
        let error = str::from_utf8(&bytes[bytes.len() - length..]).err();
        error.is_some_and(|error| error.valid_up_to() == 0 && error.error_len().is_none())
    };
    (1..=bytes.len().min(3)).find(is_incomplete).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cut(pieces: &[&[u8]]) -> Vec<Vec<u8>> {
        let mut splitter = LineSplitter::new();
        let mut lines = Vec::new();
        for piece in pieces {
            splitter.feed(piece, |line| lines.push(line.to_vec()));
        }
        splitter.finish(|line| lines.push(line.to_vec()));
        lines
    }

    #[test]
    fn splits_lines() {
        assert_eq!(cut(&[b"a\nb", b"c\n", b"d"]), [b"a\n".to_vec(), b"bc\n".into(), b"d".into()]);
        let long = vec![b'x'; LINE_BYTES_MAX + 3];
        let lengths: Vec<usize> = cut(&[&long, b"\n"]).iter().map(Vec::len).collect();
        assert_eq!(lengths, [LINE_BYTES_MAX, 4]);
    }

    #[test]
    fn splits_no_character() {
        for character in ["ü", "€", "🐝"] {
            for before in 0..4 {
                let line = "x".repeat(before) + &character.repeat(LINE_BYTES_MAX) + "\n";
                let pieces = cut(&line.as_bytes().chunks(5000).collect::<Vec<_>>());
                assert_eq!(pieces.concat(), line.as_bytes());
                assert!(pieces.iter().all(|piece| piece.len() <= LINE_BYTES_MAX));
                assert!(pieces.iter().all(|piece| str::from_utf8(piece).is_ok()), "{character}");
            }
        }
    }

    #[test]
    fn escapes_as_docker_does() {
        let mut out = Vec::new();
        escape(b"a\"\\\n\x01<\xff\xc3\xa9", &mut out);
        assert_eq!(String::from_utf8_lossy(&out), "a\\\"\\\\\\n\\u0001\\u003c\\ufffd\u{e9}");
    }

    #[test]
    fn lost_lines_are_reported_where_they_are_missing() {
        let directory = tempfile::tempdir().expect("temporary directory");
        let path = directory.path().join("c-json.log");
        let mut log = JsonLog::open(&path, 0, 1).expect("open");
        log.write(Stream::Stdout, b"one\n", 1);
        log.file = append(Path::new("/dev/full")).expect("open");
        log.write(Stream::Stdout, b"two\n", 2);
        log.write(Stream::Stdout, b"three\n", 3);
        assert_eq!(log.lost_lines(), 2);
        log.file = append(&path).expect("open");
        log.write(Stream::Stdout, b"four\n", 4);
        assert_eq!(log.lost_lines(), 0);
        let text = fs::read_to_string(&path).expect("log");
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines.len(), 3, "{text}");
        assert!(lines[1].contains("swarm: 2 lines are missing here: No space left"), "{text}");
        assert!(lines[2].contains("four"), "{text}");
    }

    #[test]
    fn rotates_by_size() {
        let directory = tempfile::tempdir().expect("temporary directory");
        let path = directory.path().join("c-json.log");
        let mut log = JsonLog::open(&path, 150, 3).expect("open");
        for n in 0..10 {
            log.write(Stream::Stdout, format!("line {n}\n").as_bytes(), n);
        }
        let names = |suffix: &str| fs::read_to_string(format!("{}{suffix}", path.display()));
        assert!(names("").expect("live").contains("line 9"));
        assert!(names(".1").is_ok() && names(".2").is_ok() && names(".3").is_err());
    }
}
