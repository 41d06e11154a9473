//! The open files that one program passes to the next: the standard streams and nothing else.
//!
//! Otherwise, files that a daemon or a library has opened would be within the reach of containers.
#![expect(
    unsafe_code,
    reason = "close_range(2) has no safe wrapper; each block states why it is sound"
)]

use std::os::fd::RawFd;

/// The first descriptor after the standard streams.
const FIRST: RawFd = 3;
/// The end of the search on a kernel without `close_range`. An unlimited number of files would take minutes.
const LAST_LOOKED_AT: RawFd = 1 << 16;

/// Closes every file except the standard streams. Only for a process that has not opened any files itself.
pub(super) fn close_inherited() {
    close_all_but(&[]);
}

/// Closes every file except the standard streams and `kept`. The caller must not use or drop any other afterwards.
///
/// Close-on-exec is not enough: until the exec, a path of the container can lead through `/proc/self/fd` into any
/// directory that is open.
pub(super) fn close_all_but(kept: &[RawFd]) {
    let mut kept = kept.to_vec();
    kept.sort_unstable();
    let mut first = FIRST;
    for fd in kept.into_iter().filter(|fd| *fd >= FIRST) {
        close_range(first, fd - 1);
        first = fd + 1;
    }
    close_range(first, RawFd::MAX);
}

fn close_range(first: RawFd, last: RawFd) {
    // SAFETY: the call takes integers. Nothing in this single-threaded process uses a closed descriptor afterwards: see
    // the callers' documentation.
    if first <= last && unsafe { libc::syscall(libc::SYS_close_range, first, last, 0) } < 0 {
        for fd in first..=last.min(LAST_LOOKED_AT) {
            let _ = nix::unistd::close(fd);
        }
    }
}
