//! Splits a container's output into lines, and long lines into pieces.

/// The longest piece of a line, as in moby's log copier.
pub(super) const LINE_BYTES_MAX: usize = 16 * 1024;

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
            let newline = memchr::memchr(b'\n', &bytes[..space.min(bytes.len())]);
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
}
