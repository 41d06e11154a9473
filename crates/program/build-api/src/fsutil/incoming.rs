//! A file whose content is arriving. If the copy has a file in its place, nothing is written until the two differ.

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::FileExt as _;

use ring::digest::{Context, SHA256};

use super::Stat;
use super::mirror::{Mirror, about, complete};

/// The equal start of a file that has changed is copied in pieces of this size.
const PIECE_BYTES: usize = 64 << 10;

/// A file that was asked for.
pub(super) struct IncomingFile {
    stat: Stat,
    /// Opened by the first packet.
    target: Option<Target>,
}

enum Target {
    /// The copy's file, and how many of its bytes have arrived unchanged.
    Kept(File, u64),
    New(Box<NewFile>),
}

struct NewFile {
    file: File,
    hash: Context,
}

impl IncomingFile {
    pub(super) fn new(stat: Stat) -> Self {
        Self { stat, target: None }
    }

    /// Empty data ends the file.
    pub(super) fn write(&mut self, mirror: &Mirror, data: &[u8]) -> io::Result<()> {
        self.take(mirror, data).map_err(about(&self.stat.path))
    }

    fn take(&mut self, mirror: &Mirror, data: &[u8]) -> io::Result<()> {
        let target = match self.target.take() {
            Some(target) => target,
            None => Target::open(mirror, &self.stat)?,
        };
        let mut new = match target {
            Target::Kept(file, offset) if continues_with(&file, offset, data)? => {
                self.target = Some(Target::Kept(file, offset + data.len() as u64));
                return Ok(());
            }
            Target::Kept(file, equal_bytes) => {
                let mut new = NewFile::new(mirror.replace(&self.stat)?);
                new.copy_start(file, equal_bytes)?;
                new
            }
            Target::New(new) => new,
        };
        if data.is_empty() {
            let mut digest = [0; 32];
            digest.copy_from_slice(new.hash.finish().as_ref());
            return complete(&new.file, &self.stat, &digest);
        }
        new.append(data)?;
        self.target = Some(Target::New(new));
        Ok(())
    }
}

impl Target {
    fn open(mirror: &Mirror, stat: &Stat) -> io::Result<Self> {
        match mirror.create(stat) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                Ok(Self::Kept(mirror.open_kept(stat)?, 0))
            }
            created => Ok(Self::New(NewFile::new(created?))),
        }
    }
}

impl NewFile {
    fn new(file: File) -> Box<Self> {
        Box::new(Self { file, hash: Context::new(&SHA256) })
    }

    fn append(&mut self, data: &[u8]) -> io::Result<()> {
        self.hash.update(data);
        self.file.write_all(data)
    }

    fn copy_start(&mut self, old: File, bytes: u64) -> io::Result<()> {
        let mut start = old.take(bytes);
        let mut piece = vec![0; PIECE_BYTES];
        loop {
            match start.read(&mut piece)? {
                0 => return Ok(()),
                count => self.append(&piece[..count])?,
            }
        }
    }
}

/// Whether the file has `data` at `offset`, or ends there if `data` is empty.
fn continues_with(file: &File, offset: u64, data: &[u8]) -> io::Result<bool> {
    if data.is_empty() {
        return Ok(file.metadata()?.len() == offset);
    }
    let mut own = vec![0; data.len()];
    match file.read_exact_at(&mut own, offset) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(false),
        read => read.map(|()| own == data),
    }
}
