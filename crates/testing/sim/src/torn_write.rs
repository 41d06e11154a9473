//! What a power cut leaves of one write: the directory's state before it, after it, or something in between.
//!
//! The log's order of operations limits the states in between: a snapshot is complete before a batch refers to it, a
//! segment gets its header before its final name, and files are removed only after the batch that made them obsolete is
//! flushed.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::Path;

use crate::random::Random;

/// The unit that a disk writes atomically.
const SECTOR_BYTES: usize = 512;
/// The size of a segment's header, which is written before the segment gets its final name (`swarm_raft::log`).
const HEADER_BYTES: usize = 64;
/// The suffix of unfinished files.
const UNFINISHED: &str = ".tmp";

/// Copies a directory's files. Files that disappear meanwhile were no longer needed. The log removes its oldest
/// segments first, on another thread, so the copy begins with the newest and has no gap.
pub(crate) fn copy(from: &Path, to: &Path) -> io::Result<()> {
    names(from)?.iter().rev().try_for_each(|name| match fs::copy(from.join(name), to.join(name)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    })
}

/// Turns `dir`, which contains a completed write, into what an interrupted one could have left. `before` has the
/// previous state.
pub(crate) fn tear(before: &Path, dir: &Path, random: &mut Random) -> io::Result<()> {
    // Use a fork, because the number of random numbers depends on how much was written.
    let mut random = random.fork();
    match random.below(3) {
        // Everything was written, but the write was not acknowledged.
        0 => return Ok(()),
        1 => tear_snapshot(before, dir, &mut random)?,
        _ => tear_segments(before, dir, &mut random)?,
    }
    // The files that the batch made obsolete still exist.
    for name in &names(before)? - &names(dir)? {
        if !name.ends_with(UNFINISHED) {
            fs::copy(before.join(&name), dir.join(&name))?;
        }
    }
    Ok(())
}

/// The power cut happened while the batch's snapshot was being written: a part of it exists, but nothing of the batch.
fn tear_snapshot(before: &Path, dir: &Path, random: &mut Random) -> io::Result<()> {
    for name in names(dir)? {
        let path = dir.join(&name);
        match fs::read(before.join(&name)) {
            Ok(old) => fs::write(path, old)?,
            Err(_) => {
                let bytes = fs::read(&path)?;
                fs::remove_file(path)?;
                let part = &bytes[..random.below(bytes.len() + 1)];
                fs::write(dir.join(format!("{name}{UNFINISHED}")), part)?;
            }
        }
    }
    Ok(())
}

/// Each sector of the batch may have reached the disk or not.
fn tear_segments(before: &Path, dir: &Path, random: &mut Random) -> io::Result<()> {
    for name in names(dir)?.iter().filter(|name| name.ends_with(".wal")) {
        let old = fs::read(before.join(name)).unwrap_or_default();
        let mut found = fs::read(dir.join(name))?;
        if found == old {
            continue;
        }
        for begin in (0..found.len()).step_by(SECTOR_BYTES) {
            if random.chance(500) {
                let end = found.len().min(begin + SECTOR_BYTES);
                for (at, byte) in
                    found.iter_mut().enumerate().take(end).skip(begin.max(HEADER_BYTES))
                {
                    *byte = old.get(at).copied().unwrap_or_default();
                }
            }
        }
        fs::write(dir.join(name), found)?;
    }
    Ok(())
}

fn names(dir: &Path) -> io::Result<BTreeSet<String>> {
    fs::read_dir(dir)?
        .filter_map(|entry| entry.map(|entry| entry.file_name().into_string().ok()).transpose())
        .collect()
}
