//! Compares several files with the receiver's versions in one round trip, before the sender gets to them.
//!
//! A survey only saves time. The sender compares whatever it has left out when it sends the file.

use std::collections::HashMap;
use std::io::{Read, Write};

use crate::content::{Compared, WINDOW_BYTES, differences, digests, next_data};
use crate::error::{Result, at};
use crate::frame::{Entry, Frame, Part, Range, Survey};
use crate::send::{open, reopen};
use crate::tree::Tree;
use crate::wire::Wire;

/// A small file has one part, and a sparse file one for each of its extents.
pub(crate) const PARTS_MAX: usize = 4096;

/// A file of which the receiver has an earlier version.
pub(crate) struct Candidate<'a> {
    /// Its position in the listing.
    pub(crate) index: u64,
    pub(crate) entry: &'a Entry,
}

/// Compares the first candidates, up to about a window of data. Returns the results by position in the listing.
pub(crate) fn survey<'a>(
    wire: &mut Wire<impl Read + Write>,
    tree: &Tree,
    mut candidates: impl Iterator<Item = Candidate<'a>>,
) -> Result<HashMap<u64, Compared>> {
    // A file that can't be opened gets its error when its turn comes. There may be too many to keep them open.
    let open = |entry: &Entry| open(&reopen(tree, entry).ok()??).ok();
    let mut entries = HashMap::new();
    let mut parts = Vec::new();
    let mut bytes = 0;
    let has_room = |bytes, parts: &[Part]| bytes < WINDOW_BYTES && parts.len() < PARTS_MAX;
    while has_room(bytes, &parts)
        && let Some(Candidate { index, entry }) = candidates.next()
    {
        entries.insert(index, entry);
        let Some(file) = open(entry) else { continue };
        let mut position = 0;
        while has_room(bytes, &parts) && position < entry.size {
            let data = next_data(&file, position, entry.size).map_err(at(&entry.path))?;
            if data.start == data.end {
                break;
            }
            position = data.end.min(data.start + WINDOW_BYTES);
            bytes += position - data.start;
            parts.push(Part { index, range: Range { start: data.start, end: position } });
        }
    }
    // Both sides compute their digests at the same time.
    wire.send(Frame::Survey(Survey { parts: parts.clone() }))?;
    wire.flush()?;
    let own_digests = |part: &Part| {
        let entry = entries[&part.index];
        let digests = open(entry).map(|file| digests(&file, part.range));
        digests.transpose().map_err(at(&entry.path))
    };
    let own: Vec<_> = parts.iter().map(own_digests).collect::<Result<_>>()?;
    let mut results: HashMap<_, _> =
        entries.keys().map(|index| (*index, Compared::new())).collect();
    for (part, own) in parts.iter().zip(own) {
        match own {
            Some(own) => {
                let blocks = differences(wire, part.range, &own)?;
                results.entry(part.index).or_default().insert(part.range, blocks);
            }
            None => drop(wire.receive()?),
        }
    }
    Ok(results)
}
