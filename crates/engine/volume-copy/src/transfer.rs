//! Gives a file the content of another one on the same machine: by sharing its blocks, or by writing those that differ.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::sync::atomic::{AtomicU64, Ordering};

use crate::content::{
    BLOCK_BYTES, COMPARED_BYTES_MIN, check_space, next_data, parts, punch_hole, read_into,
};
use crate::frame::Range;
use crate::{sys, workers};

/// The unit in which a changed file is written. Databases change single pages of 4 to 16 KiB.
const PAGE_BYTES: usize = 16 << 10;
/// A clone holds up all writes to the original, and can't be cancelled. So a large file is cloned in parts.
const CLONE_BYTES: u64 = 16 << 20;
/// The ever smaller ranges in which dirty pages are looked for.
const SEARCH_BYTES: [u64; 3] = [256 << 10, 32 << 10, 4 << 10];
/// Less than this is not worth a further thread.
const THREAD_BYTES_MIN: u64 = 4 << 20;

pub(crate) struct Transfer<'a> {
    pub(crate) source: &'a File,
    pub(crate) target: &'a File,
    pub(crate) size: u64,
    /// Whether a service waits, so that time matters more than space.
    pub(crate) is_urgent: bool,
    pub(crate) has_reflinks: bool,
    pub(crate) threads: usize,
    pub(crate) is_cancelled: &'a dyn Fn() -> bool,
}

impl Transfer<'_> {
    /// A small target that is equal already keeps its ctime, and so does a large one without reflinks.
    pub(crate) fn run(&self) -> io::Result<()> {
        let size_before = self.target.metadata()?.len();
        let has_base = size_before > 0;
        if !has_base {
            check_space(self.target)?;
        }
        if size_before != self.size {
            self.target.set_len(self.size)?;
        }
        let whole = Range { start: 0, end: self.size };
        // A clone waits for the disk if the file is dirty.
        let is_small = self.size < COMPARED_BYTES_MIN && (has_base || self.is_urgent);
        if is_small || !self.has_reflinks {
            return self.write(whole, has_base);
        }
        for part in parts(whole, CLONE_BYTES) {
            workers::check(self.is_cancelled)?;
            check_space(self.target)?;
            let dirty = if self.is_urgent { self.dirty_ranges(part)? } else { Vec::new() };
            if self.clone_around(part, &dirty).is_err() {
                return self.write(Range { start: part.start, end: self.size }, true);
            }
            self.copy(&dirty)?;
        }
        Ok(())
    }

    /// The ranges that a clone would first have to write to the disk. A wrong answer costs only time, since each range is
    /// either cloned or copied.
    fn dirty_ranges(&self, part: Range) -> io::Result<Vec<Range>> {
        let block_bytes = self.target.metadata()?.blksize();
        let count =
            |range| Some((range, sys::unwritten_pages(self.source, range))).filter(|it| it.1 > 0);
        let mut found = Vec::from_iter(count(part));
        for bytes in SEARCH_BYTES.into_iter().filter(|bytes| *bytes >= block_bytes) {
            for (range, mut pages) in std::mem::take(&mut found) {
                if pages * SEARCH_BYTES[2] >= range.end - range.start {
                    found.push((range, pages));
                    continue;
                }
                for inner in parts(range, bytes).filter_map(count) {
                    found.push(inner);
                    pages = pages.saturating_sub(inner.1);
                    if pages == 0 {
                        break;
                    }
                }
            }
        }
        let mut ranges = Vec::<Range>::new();
        for (range, _) in found {
            match ranges.last_mut() {
                Some(last) if last.end == range.start => last.end = range.end,
                _ => ranges.push(range),
            }
        }
        Ok(ranges)
    }

    /// A clone leaves alone what the files share already.
    fn clone_around(&self, part: Range, gaps: &[Range]) -> io::Result<()> {
        let mut start = part.start;
        for gap in gaps.iter().chain([&Range { start: part.end, end: part.end }]) {
            if gap.start > start {
                // Only the file's end may be within a block, and the file may have grown.
                let length = if gap.start == self.size { 0 } else { gap.start - start };
                sys::clone_range(self.source, self.target, start, length)?;
            }
            start = gap.end;
        }
        Ok(())
    }

    /// Writes ranges without reading the target, whose pages a clone has dropped from the cache.
    fn copy(&self, ranges: &[Range]) -> io::Result<()> {
        let mut buffers = Buffers::default();
        let mut blocks = ranges.iter().flat_map(|range| parts(*range, BLOCK_BYTES));
        blocks.try_for_each(|block| buffers.write(self.source, self.target, block, false))
    }

    /// Writes a range with its holes. If the target `has_base`, only the pages that differ.
    fn write(&self, range: Range, has_base: bool) -> io::Result<()> {
        let Self { source, target, .. } = *self;
        let mut position = range.start;
        while position < range.end {
            let data = next_data(source, position, range.end)?;
            let hole = Range { start: position, end: data.start };
            if has_base
                && hole.start < hole.end
                && next_data(target, hole.start, hole.end)?.start < hole.end
            {
                punch_hole(target, hole)?;
            }
            let next = AtomicU64::new(data.start);
            let threads = self.threads.min(((data.end - data.start) / THREAD_BYTES_MIN) as usize);
            workers::repeat(threads, self.is_cancelled, |buffers: &mut Buffers| {
                // Each thread reads a stretch in sequence, for the sake of the kernel's read-ahead.
                let start = next.fetch_add(THREAD_BYTES_MIN, Ordering::Relaxed);
                let stretch = Range { start, end: data.end.min(start + THREAD_BYTES_MIN) };
                parts(stretch, BLOCK_BYTES)
                    .try_for_each(|block| buffers.write(source, target, block, has_base))?;
                Ok(stretch.end < data.end)
            })?;
            position = data.end;
        }
        Ok(())
    }
}

/// For a block of the original, and one of the copy.
#[derive(Default)]
struct Buffers([Vec<u8>; 2]);

impl Buffers {
    fn write(
        &mut self,
        source: &File,
        target: &File,
        block: Range,
        compares: bool,
    ) -> io::Result<()> {
        let length = (block.end - block.start) as usize;
        if self.0[0].len() < length {
            self.0 = [vec![0; length], vec![0; length]];
        }
        let [new, old] = &mut self.0;
        let new = read_into(source, block, new)?;
        if !compares {
            check_space(target)?;
            return target.write_all_at(new, block.start);
        }
        let old = read_into(target, block, old)?;
        let offsets = (block.start..).step_by(PAGE_BYTES);
        let pages = new.chunks(PAGE_BYTES).zip(old.chunks(PAGE_BYTES)).zip(offsets);
        let mut changed = pages.filter(|((new, old), _)| new != old).peekable();
        if changed.peek().is_some() {
            check_space(target)?;
        }
        changed.try_for_each(|((new, _), offset)| target.write_all_at(new, offset))
    }
}
