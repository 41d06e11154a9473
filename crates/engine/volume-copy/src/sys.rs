//! The system calls that no dependency wraps.
#![expect(unsafe_code, reason = "raw system calls; each block states why it is sound")]

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;

use nix::errno::Errno;
use nix::libc;

use crate::frame::Range;

/// The same number on all architectures, since Linux 6.5.
const SYS_CACHESTAT: libc::c_long = 451;
const FS_IOC_FIEMAP: libc::Ioctl = 0xC020_660B_u32 as libc::Ioctl;
const FIEMAP_FLAG_SYNC: u32 = 1;

/// `struct fiemap`, without room for extents.
#[repr(C)]
#[derive(Default)]
struct ExtentQuery {
    start: u64,
    length: u64,
    flags: u32,
    mapped_extents: u32,
    extent_count: u32,
    reserved: u32,
}

/// Writes all dirty pages of a file, and waits for them. Not every file system can.
///
/// Unlike `fsync`, a query for extents commits no journal, and leaves an I/O error for the file's owner to find.
pub(crate) fn write_back(file: &File) -> io::Result<()> {
    let mut query = ExtentQuery { length: 1, flags: FIEMAP_FLAG_SYNC, ..ExtentQuery::default() };
    // SAFETY: with an `extent_count` of zero, the kernel writes only to the structure itself.
    Errno::result(unsafe { libc::ioctl(file.as_raw_fd(), FS_IOC_FIEMAP, &raw mut query) })?;
    Ok(())
}

/// Makes `target` share the blocks of `source` from `start` on. A `length` of zero means up to the end.
pub(crate) fn clone_range(source: &File, target: &File, start: u64, length: u64) -> io::Result<()> {
    let range = libc::file_clone_range {
        src_fd: source.as_raw_fd().into(),
        src_offset: start,
        src_length: length,
        dest_offset: start,
    };
    // SAFETY: the kernel only reads the structure.
    Errno::result(unsafe {
        libc::ioctl(target.as_raw_fd(), libc::FICLONERANGE, &raw const range)
    })?;
    Ok(())
}

/// How many pages of a range are not on the disk yet; zero if the kernel can't say.
pub(crate) fn unwritten_pages(file: &File, range: Range) -> u64 {
    let range = [range.start, range.end - range.start];
    let mut counts = [0_u64; 5];
    // SAFETY: the arrays have the layouts of `struct cachestat_range` and `struct cachestat`.
    unsafe { libc::syscall(SYS_CACHESTAT, file.as_raw_fd(), &raw const range, &raw mut counts, 0) };
    let [_, dirty, under_writeback, ..] = counts;
    dirty + under_writeback
}
