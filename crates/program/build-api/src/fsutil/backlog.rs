//! A queue of packets that overflows into a temporary file.
//!
//! A sender lists its files as fast as it can, on the same stream as their content. So the receiver can't slow the list
//! down, and may have to remember a million entries.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use prost::Message as _;

use super::Packet;

/// The size of the parts in which the queue is written and read: a few thousand entries.
const PART_BYTES: usize = 256 << 10;

pub(super) struct Backlog {
    /// Where the file is made. It has no name.
    directory: PathBuf,
    file: Option<File>,
    oldest: Bytes,
    /// The lengths of the parts in the file that follow `offset`.
    parts: VecDeque<usize>,
    offset: u64,
    newest: Vec<u8>,
}

impl Backlog {
    pub(super) fn new(directory: &Path) -> Self {
        Self {
            directory: directory.to_owned(),
            file: None,
            oldest: Bytes::new(),
            parts: VecDeque::new(),
            offset: 0,
            newest: Vec::new(),
        }
    }

    pub(super) fn push(&mut self, packet: &Packet) -> io::Result<()> {
        packet.encode_length_delimited(&mut self.newest)?;
        if self.newest.len() >= PART_BYTES {
            let file = match &mut self.file {
                Some(file) => file,
                none => none.insert(tempfile::tempfile_in(&self.directory)?),
            };
            file.write_all(&self.newest)?;
            self.parts.push_back(self.newest.len());
            self.newest.clear();
        }
        Ok(())
    }

    pub(super) fn pop(&mut self) -> io::Result<Option<Packet>> {
        if self.oldest.is_empty() {
            self.oldest = match (&self.file, self.parts.pop_front()) {
                (Some(file), Some(length)) => {
                    let mut part = vec![0; length];
                    file.read_exact_at(&mut part, self.offset)?;
                    self.offset += length as u64;
                    part.into()
                }
                _ if self.newest.is_empty() => return Ok(None),
                _ => std::mem::take(&mut self.newest).into(),
            };
        }
        Ok(Some(Packet::decode_length_delimited(&mut self.oldest)?))
    }
}
