//! Reads tar archives member by member, in bounded memory.
//!
//! Mirrors Go's `archive/tar`, which Docker uses: supports GNU's long names, PAX records and both kinds of sparse
//! files. The `tar` crate only serves for writing archives and for the header's layout. As a reader, it keeps names and
//! records of any length in memory, can't leave holes in sparse files, and ends a record's value at a line feed.

mod error;
mod extensions;
mod header;
mod member;
mod records;
mod sparse;

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};

use tar::{EntryType, Header};

use self::error::{invalid, truncated};
use self::extensions::Extensions;
use self::header::BLOCK;
pub use self::member::{Member, inside};
use self::records::Records;

/// Long names and PAX records are read into memory, and a few compressed kilobytes can contain gigabytes of them. The
/// kernel limits paths to 4 KiB and extended attributes to 64 KiB; Go has the same limit as this one.
const EXTENSION_BYTES_MAX: u64 = 1024 * 1024;

/// The size of buffers for the content of files. Larger ones save no more system time.
pub const COPY_BYTES: usize = 128 * 1024;

/// An archive that is being read.
pub struct Tarball<R> {
    source: R,
    /// How much of the last member's content is unread.
    content: u64,
    /// The padding of that content's last block.
    padding: u64,
    buffer: Vec<u8>,
}

impl<R: Read> Tarball<R> {
    /// Begins to read an uncompressed archive.
    pub fn new(source: R) -> Self {
        Self { source, content: 0, padding: 0, buffer: vec![0; COPY_BYTES] }
    }

    /// The stream that is read. The tarball never reads ahead.
    pub(crate) fn source(&mut self) -> &mut R {
        &mut self.source
    }

    /// Where the content of `member`, which must be the last one returned, goes in its file: offsets and lengths.
    pub(crate) fn regions(&self, member: &Member) -> Vec<(u64, u64)> {
        match &member.sparse {
            Some(sparse) => sparse.regions.iter().map(|part| (part.offset, part.length)).collect(),
            None => vec![(0, self.content)],
        }
    }

    /// Returns the next member. Skips what is unread of the last member's content.
    pub fn next_member(&mut self) -> io::Result<Option<Member>> {
        let mut extensions = Extensions::default();
        loop {
            self.skip()?;
            let Some(header) = self.header()? else {
                return if extensions.is_empty() {
                    Ok(None)
                } else {
                    Err(invalid("the archive ends after an extension header"))
                };
            };
            self.expect_content(header::size(&header)?)?;
            match header.entry_type() {
                // Global records (mostly a commit's digest) don't affect members in Docker.
                EntryType::XGlobalHeader => {}
                EntryType::XHeader => extensions.records = Records::parse(&self.extension()?)?,
                EntryType::GNULongName => {
                    extensions.name = header::text(&self.extension()?).to_vec()
                }
                EntryType::GNULongLink => {
                    extensions.target = header::text(&self.extension()?).to_vec();
                }
                _ => return self.member(&header, extensions).map(Some),
            }
        }
    }

    /// Writes the content of `member`, which must be the last one returned, to an empty file and preserves holes.
    /// Returns how many bytes the archive had for it.
    pub fn write_content(&mut self, member: &Member, file: &mut File) -> io::Result<u64> {
        let stored = self.content;
        let Some(sparse) = &member.sparse else {
            self.copy(stored, file)?;
            return Ok(stored);
        };
        for region in &sparse.regions {
            file.seek(SeekFrom::Start(region.offset))?;
            self.copy(region.length, file)?;
        }
        file.set_len(sparse.size)?;
        Ok(stored)
    }

    fn member(&mut self, header: &Header, mut extensions: Extensions) -> io::Result<Member> {
        let (mut member, size) = extensions.member(header)?;
        self.expect_content(size)?;
        let sparse = if member.kind == EntryType::GNUSparse {
            member.kind = EntryType::Regular;
            Some(sparse::of_header(header, &mut self.source)?)
        } else {
            sparse::of_records(&extensions.records, |block| self.read_block(block))?
        };
        if let Some(sparse) = &sparse {
            sparse.check(self.content)?;
        }
        member.sparse = sparse.filter(|_| member.kind == EntryType::Regular);
        Ok(member)
    }

    /// Reads a header; returns none at the end of the archive, whether or not the end is marked.
    fn header(&mut self) -> io::Result<Option<Header>> {
        let mut header = Header::new_old();
        let block = header.as_mut_bytes();
        if self.source.read(&mut block[..1])? == 0 {
            return Ok(None);
        }
        self.source.read_exact(&mut block[1..]).map_err(truncated)?;
        if block.iter().all(|byte| *byte == 0) {
            return Ok(None);
        }
        header::check(&header)?;
        Ok(Some(header))
    }

    fn expect_content(&mut self, size: u64) -> io::Result<()> {
        let rounded =
            size.checked_next_multiple_of(BLOCK).ok_or_else(|| invalid("invalid size"))?;
        (self.content, self.padding) = (size, rounded - size);
        Ok(())
    }

    /// Reads the content of an extension header.
    fn extension(&mut self) -> io::Result<Vec<u8>> {
        let length = self.content;
        if length > EXTENSION_BYTES_MAX {
            return Err(invalid(format!(
                "a member's name or attributes take {length} bytes, more than {EXTENSION_BYTES_MAX}"
            )));
        }
        let mut bytes = Vec::new();
        self.copy(length, &mut bytes)?;
        Ok(bytes)
    }

    fn copy(&mut self, length: u64, to: &mut impl io::Write) -> io::Result<()> {
        let copied = copy_with(&mut self.buffer, &mut self.source.by_ref().take(length), to)?;
        self.content = self.content.saturating_sub(copied);
        if copied < length {
            return Err(truncated(io::ErrorKind::UnexpectedEof.into()));
        }
        Ok(())
    }

    /// Reads the next block of the content; returns false if less than a block is left.
    fn read_block(&mut self, block: &mut sparse::Block) -> io::Result<bool> {
        if self.content < BLOCK {
            return Ok(false);
        }
        self.copy(BLOCK, &mut block.as_mut_slice())?;
        Ok(true)
    }

    fn skip(&mut self) -> io::Result<()> {
        self.copy(self.content, &mut io::sink())?;
        let padding = std::mem::take(&mut self.padding);
        // An archive may end within the padding, as those of umoci and stacker do.
        copy_with(&mut self.buffer, &mut self.source.by_ref().take(padding), &mut io::sink())?;
        Ok(())
    }
}

/// Like [`io::copy`], whose own buffer is small.
pub(crate) fn copy_with(
    buffer: &mut [u8],
    from: &mut impl Read,
    to: &mut impl io::Write,
) -> io::Result<u64> {
    let mut copied = 0;
    loop {
        match from.read(buffer) {
            Ok(0) => return Ok(copied),
            Ok(count) => {
                to.write_all(&buffer[..count])?;
                copied += count as u64;
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}

#[cfg(test)]
mod tests;
