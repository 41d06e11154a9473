//! The changes that extension headers make to the member after them.

use std::ffi::OsString;
use std::io;
use std::os::unix::ffi::OsStringExt;
use std::path::Path;

use nix::sys::time::TimeSpec;
use tar::{EntryType, Header};

use super::error::invalid;
use super::header::{device, has_content, number, size_field, text};
use super::member::{Member, inside};
use super::records::Records;

/// What extension headers specify for the next member.
#[derive(Default)]
pub(super) struct Extensions {
    pub(super) name: Vec<u8>,
    pub(super) target: Vec<u8>,
    pub(super) records: Records,
}

impl Extensions {
    pub(super) fn is_empty(&self) -> bool {
        self.name.is_empty() && self.target.is_empty() && self.records.is_empty()
    }

    /// Returns the member that `header` introduces, and the size of its content in the archive.
    pub(super) fn member(&mut self, header: &Header) -> io::Result<(Member, u64)> {
        let old = header.as_old();
        let records = &mut self.records;
        let name = first([&records.sparse.name, &self.name, &records.path, &header.path_bytes()]);
        let target = first([&self.target, &records.target, text(&old.linkname)]);

        // Before directories had a type of their own, their names ended in a slash.
        let is_old_directory = old.linkflag == [0] && name.as_encoded_bytes().ends_with(b"/");
        let kind = if is_old_directory { EntryType::Directory } else { header.entry_type() };
        let size = match records.size {
            Some(size) if has_content(kind) => size,
            None if has_content(kind) => size_field(header)?,
            _ => 0,
        };

        let member = Member {
            kind,
            path: inside(Path::new(&name)),
            target: target.into(),
            uid: owner(records.uid, &old.uid)?,
            gid: owner(records.gid, &old.gid)?,
            mode: u32::try_from(number(&old.mode)? & 0o7777).unwrap_or_default(),
            modified: match records.modified {
                Some(modified) => modified,
                None => TimeSpec::new(number(&old.mtime)?, 0),
            },
            device: device(header)?,
            xattrs: std::mem::take(&mut records.xattrs),
            sparse: None,
        };
        Ok((member, size))
    }
}

/// The ID of a user or a group. Some systems write the highest IDs as negative numbers, such as -2 for `nobody`.
fn owner(record: Option<i64>, field: &[u8]) -> io::Result<u32> {
    let id = record.map_or_else(|| number(field), Ok)?;
    let fitting = u32::try_from(id).or_else(|_| i32::try_from(id).map(i32::cast_unsigned));
    fitting.map_err(|_| invalid(format!("invalid owner {id}")))
}

/// The first text that is not empty.
fn first<const N: usize>(texts: [&[u8]; N]) -> OsString {
    let given = texts.into_iter().find(|text| !text.is_empty());
    OsString::from_vec(given.unwrap_or_default().to_vec())
}
