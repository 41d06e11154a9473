//! The extended attributes of a file that is being packed: those for the archive, and overlayfs' own.

use std::fs::File;
use std::io;

use rustix::fs::{fgetxattr, flistxattr};
use rustix::io::Errno;

use super::Source;

const OVERLAY: &str = "trusted.overlay.";
/// The only attribute that Docker puts into archives.
const CAPABILITY: &str = "security.capability";
/// The label belongs to the machine, not to the image.
const LABEL: &str = "security.selinux";

/// What a file's extended attributes say.
#[derive(Debug, Default)]
pub(super) struct Marks {
    /// The attributes for the archive, as PAX records.
    pub(super) records: Vec<(String, Vec<u8>)>,
    /// The directory hides what lower layers have in it.
    pub(super) is_opaque: bool,
    /// The content is in a lower layer. Depending on the kernel's defaults, overlayfs renames directories
    /// (`redirect_dir`) and changes attributes (`metacopy`) without copying it.
    pub(super) is_elsewhere: bool,
}

impl Marks {
    /// `buffer` has room for the kernel's longest list of names, and for its longest value: 64 KiB each.
    pub(super) fn read(file: &File, source: Source<'_>, buffer: &mut [u8]) -> io::Result<Self> {
        let mut marks = Self::default();
        let (names, room) = buffer.split_at_mut(buffer.len() / 2);
        let listed = length(flistxattr(file, &mut *names))?;
        let mut names: Vec<&str> = names[..listed]
            .split(|byte| *byte == 0)
            .filter_map(|name| str::from_utf8(name).ok())
            .collect();
        // The same files must always give the same archive.
        names.sort_unstable();

        for name in names.into_iter().filter(|name| !name.is_empty()) {
            let mut value =
                || length(fgetxattr(file, name, &mut *room)).map(|end| room[..end].to_vec());
            match (name.strip_prefix(OVERLAY), source) {
                (Some("opaque"), Source::Upper(_) | Source::Layer) => {
                    marks.is_opaque = value()? == b"y";
                }
                (Some("redirect" | "metacopy"), Source::Upper(_)) => marks.is_elsewhere = true,
                (Some(_), _) => {}
                (None, Source::Files | Source::Upper(_)) if name != CAPABILITY => {}
                (None, _) if name == LABEL => {}
                (None, _) => marks.records.push((format!("SCHILY.xattr.{name}"), value()?)),
            }
        }
        Ok(marks)
    }
}

/// The length of a list or a value. It is empty if the file system has no attributes, or if the attribute was removed in
/// the meantime.
fn length(result: Result<usize, Errno>) -> io::Result<usize> {
    match result {
        Err(Errno::OPNOTSUPP | Errno::NODATA) => Ok(0),
        result => Ok(result?),
    }
}
