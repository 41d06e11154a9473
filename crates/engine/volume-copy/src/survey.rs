//! Compares several files with the receiver's versions in one round trip, before the sender gets to them.
//!
//! A survey only saves time. The sender compares whatever it has left out when it sends the file.

use std::collections::HashMap;
use std::fs::File;
use std::io::{Read, Write};

use crate::content::{Compared, WINDOW_BYTES, differences, digests, next_data};
use crate::error::{Result, at};
use crate::frame::{Entry, Frame, Part, Range, Survey};
use crate::wire::Wire;

/// A sparse file has a part for each of its extents.
pub(crate) const PARTS_MAX: usize = 4096;
/// The files of a survey are open at the same time.
const FILES_MAX: usize = 64;

/// A file of which the receiver has an earlier version.
pub(crate) struct Candidate<'a> {
    /// Its position in the listing.
    pub(crate) index: u64,
    pub(crate) entry: &'a Entry,
    pub(crate) file: File,
}

/// Compares the first candidates, up to about a window of data. Returns the results by position in the listing.
pub(crate) fn survey<'a>(
    wire: &mut Wire<impl Read + Write>,
    candidates: impl Iterator<Item = Candidate<'a>>,
) -> Result<HashMap<u64, Compared>> {
    let mut files = HashMap::new();
    let mut parts = Vec::new();
    let mut bytes = 0;
    for candidate in candidates.take(FILES_MAX) {
        let Candidate { index, entry, ref file } = candidate;
        let mut position = 0;
        while bytes < WINDOW_BYTES && parts.len() < PARTS_MAX {
            let data = next_data(file, position, entry.size).map_err(at(&entry.path))?;
            if data.start == data.end {
                break;
            }
            position = data.end.min(data.start + WINDOW_BYTES);
            bytes += position - data.start;
            parts.push(Part { index, range: Range { start: data.start, end: position } });
        }
        files.insert(index, candidate);
    }
    // Both sides compute their digests at the same time.
    wire.send(Frame::Survey(Survey { parts: parts.clone() }))?;
    wire.flush()?;
    let own_digests = |part: &Part| {
        let Candidate { entry, file, .. } = &files[&part.index];
        digests(file, part.range).map_err(at(&entry.path))
    };
    let own: Vec<_> = parts.iter().map(own_digests).collect::<Result<_>>()?;
    let mut results = HashMap::<u64, Compared>::new();
    for (part, own) in parts.iter().zip(own) {
        let blocks = differences(wire, part.range, &own)?;
        results.entry(part.index).or_default().insert(part.range, blocks);
    }
    Ok(results)
}
