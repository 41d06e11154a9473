//! The origin of a pass over a directory of this machine. It needs no digests, since it can read both versions of a file.

use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileExt as _;

use crate::attributes;
use crate::content::{BLOCK_BYTES, check_space, next_data, parts, punch_hole, read_into};
use crate::error::{CopyError, Result, at, shown};
use crate::frame::{Attributes, Entry, Range, Time, Want};
use crate::receive::Origin;
use crate::send::{LISTING_ENTRIES_MAX, Pass, list, open, reopen, settle, status};
use crate::tree::Tree;
use crate::walk::Walk;

/// The unit in which a changed file is written. Databases change single pages of 4 to 16 KiB.
const PAGE_BYTES: usize = 16 << 10;

pub(crate) struct Local<'a> {
    tree: &'a Tree,
    walk: Walk<'a>,
    pass: Pass,
    settled_before: Time,
    is_cancelled: &'a dyn Fn() -> bool,
    /// The file that is being fetched.
    handle: Option<OwnedFd>,
    /// For a block of the original, and one of the copy.
    buffers: [Vec<u8>; 2],
}

impl<'a> Local<'a> {
    pub(crate) fn new(
        tree: &'a Tree,
        pass: Pass,
        is_cancelled: &'a dyn Fn() -> bool,
    ) -> Result<Self> {
        Ok(Self {
            tree,
            walk: Walk::new(tree),
            pass,
            settled_before: settle(tree, pass).map_err(at(b""))?,
            is_cancelled,
            handle: None,
            buffers: [(); 2].map(|()| vec![0; BLOCK_BYTES as usize]),
        })
    }

    fn check_cancelled(&self) -> io::Result<()> {
        if (self.is_cancelled)() { Err(io::ErrorKind::Interrupted.into()) } else { Ok(()) }
    }

    fn copy(&mut self, source: &File, target: &File, size: u64) -> io::Result<()> {
        check_space(target)?;
        let has_base = target.metadata()?.len() > 0;
        target.set_len(size)?;
        // A clone leaves alone what the files share already. It fails at once on a file system without reflinks.
        if rustix::fs::ioctl_ficlone(target, source).is_ok() {
            return Ok(());
        }
        let mut position = 0;
        while position < size {
            let data = next_data(source, position, size)?;
            if has_base && data.start > position {
                punch_hole(target, Range { start: position, end: data.start })?;
            }
            for block in parts(data, BLOCK_BYTES) {
                self.check_cancelled()?;
                self.copy_block(source, target, block, has_base)?;
            }
            position = data.end;
        }
        Ok(())
    }

    fn copy_block(
        &mut self,
        source: &File,
        target: &File,
        block: Range,
        has_base: bool,
    ) -> io::Result<()> {
        let [new, old] = &mut self.buffers;
        let new = read_into(source, block, new)?;
        if !has_base {
            check_space(target)?;
            return target.write_all_at(new, block.start);
        }
        let old = read_into(target, block, old)?;
        let offsets = (block.start..).step_by(PAGE_BYTES);
        for ((new, old), offset) in new.chunks(PAGE_BYTES).zip(old.chunks(PAGE_BYTES)).zip(offsets)
        {
            if new != old {
                check_space(target)?;
                target.write_all_at(new, offset)?;
            }
        }
        Ok(())
    }
}

impl Origin for Local<'_> {
    fn listing(&mut self) -> Result<Vec<Entry>> {
        self.check_cancelled().map_err(at(b""))?;
        list(&mut self.walk, LISTING_ENTRIES_MAX, self.settled_before)
    }

    fn request(&mut self, _entries: &[Entry], _wants: Vec<Want>) -> Result<()> {
        Ok(())
    }

    fn attributes(&mut self, entry: &Entry, _tree: &Tree) -> Result<Option<Attributes>> {
        let path = &entry.path;
        self.check_cancelled().map_err(at(path))?;
        self.handle = reopen(self.tree, entry).map_err(at(path))?;
        match &self.handle {
            Some(handle) => attributes::read(handle, entry).map(Some).map_err(at(path)),
            None if self.pass == Pass::Final => Err(CopyError::Changed(shown(path))),
            None => Ok(None),
        }
    }

    fn content(&mut self, entry: &Entry, file: Option<&File>) -> Result<()> {
        let path = &entry.path;
        let Some(handle) = self.handle.take() else { return Ok(()) };
        if let Some(target) = file {
            open(&handle)
                .and_then(|source| self.copy(&source, target, entry.size))
                .map_err(at(path))?;
        }
        if self.pass == Pass::Final && status(&handle).map_err(at(path))?.version != entry.version {
            return Err(CopyError::Changed(shown(path)));
        }
        Ok(())
    }
}
