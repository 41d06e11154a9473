//! Unpacks a tar stream into a directory and preserves everything that a root file system needs.
//!
//! Owners, modes, times, extended attributes, hard links and devices come out as archived. Deletions become overlayfs
//! whiteouts (see `whiteout`). Nothing lands outside the directory (see `beneath`), which is the archive's root:
//! absolute names and links, and those with too many `..`, start there, as in Docker.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::Path;

use nix::fcntl::{AtFlags, OFlag, openat};
use nix::sys::stat::{FileStat, Mode, SFlag, makedev, mkdirat, mknodat};
use nix::unistd::{linkat, symlinkat};
use tar::EntryType;

use super::attributes;
use super::beneath::{Place, Root, is_directory, is_whiteout};
use super::split::Splitter;
use super::sys::start_writeback;
use super::whiteout::{self, Marker};
use crate::tarball::{Member, Tarball, inside};

/// How much of a member's name an error message shows.
const SHOWN_CHARACTERS_MAX: usize = 256;
/// The disk writes files of this size while the next ones are unpacked. It writes smaller ones faster all together.
const WRITEBACK_BYTES_MIN: u64 = 256 * 1024;

/// The result of unpacking an archive.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Unpacked {
    /// Bytes of all regular files; hard links are counted once, holes of sparse files not at all.
    pub size_bytes: u64,
    /// A member replaced an earlier one, so the files and the split data no longer make up the archive.
    pub has_overwritten: bool,
}

/// Unpacks `source`, an uncompressed tar stream, into `directory`, and writes its split data to `split`.
pub fn unpack(source: impl Read, directory: &Path, split: impl Write) -> io::Result<Unpacked> {
    let mut splitter = Splitter::new(source, split);
    let mut unpacker = Unpacker::new(&mut splitter, directory)?;
    while let Some(member) = unpacker.tarball.next_member()? {
        note_content(&mut unpacker.tarball, &member)?;
        unpacker.member(&member).map_err(|error| {
            io::Error::new(error.kind(), format!("{}: {error}", shown(&member)))
        })?;
    }
    let done = unpacker.done;
    splitter.finish()?;
    Ok(done)
}

/// Like [`unpack`], for an archive of files that exist already.
pub fn describe(source: impl Read, split: impl Write) -> io::Result<Unpacked> {
    let mut splitter = Splitter::new(source, split);
    let mut tarball = Tarball::new(&mut splitter);
    let mut done = Unpacked::default();
    while let Some(member) = tarball.next_member()? {
        done.size_bytes += note_content(&mut tarball, &member)?;
    }
    splitter.finish()?;
    Ok(done)
}

/// Tells the splitter which of the next bytes are a file's content; returns their number.
fn note_content<R: Read, W: Write>(
    tarball: &mut Tarball<&mut Splitter<R, W>>,
    member: &Member,
) -> io::Result<u64> {
    let is_marker = |name| whiteout::marker(name) != Marker::None;
    let mut bytes = 0u64;
    if is_file(member) && !member.path.file_name().is_some_and(is_marker) {
        for (offset, size) in tarball.regions(member) {
            tarball.source().content(&member.path, offset, size)?;
            bytes = bytes.saturating_add(size);
        }
    }
    Ok(bytes)
}

/// A member's path, for an error message.
pub fn shown(member: &Member) -> String {
    let path = member.path.to_string_lossy();
    std::iter::once('/').chain(path.chars().take(SHOWN_CHARACTERS_MAX)).collect()
}

/// An archive, and the root below which its members are created.
pub struct Unpacker<R> {
    root: Root,
    /// The archive that the members come from.
    pub tarball: Tarball<R>,
    done: Unpacked,
}

impl<R: Read> Unpacker<R> {
    /// Prepares to unpack the archive in `source` below `root`.
    pub fn new(source: R, root: &Path) -> io::Result<Self> {
        Ok(Self {
            root: Root::open(root)?,
            tarball: Tarball::new(source),
            done: Unpacked::default(),
        })
    }

    /// Finds the place of a member, and creates the directories above it.
    pub fn locate(&self, path: &Path) -> io::Result<Place> {
        match self.root.place(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                self.root.create_directories(path.parent().unwrap_or(Path::new("")))?;
                self.root.place(path)
            }
            place => place,
        }
    }

    fn member(&mut self, member: &Member) -> io::Result<()> {
        if member.path.as_os_str().is_empty() {
            return self.root_directory(member);
        }
        let place = self.locate(&member.path)?;
        place.keeping_time(|| self.place(member, &place))
    }

    fn place(&mut self, member: &Member, place: &Place) -> io::Result<()> {
        match whiteout::marker(place.name()) {
            Marker::Ignored => return Ok(()),
            Marker::Opaque => return whiteout::make_opaque(&place.sibling(OsStr::new("."))?),
            Marker::Deleted(name) => return whiteout::delete(&place.sibling(name)?),
            Marker::None => {}
        }

        let removed = clear(place, member.kind)?;
        let was_deleted = removed.as_ref().is_some_and(is_whiteout);
        self.done.has_overwritten |= removed.is_some() && !was_deleted;

        if is_file(member) {
            let before = self.done.size_bytes;
            let file = self.create_file(member, place)?;
            if self.done.size_bytes - before >= WRITEBACK_BYTES_MIN {
                start_writeback(&file);
            }
            return attributes::apply_to_file(member, place, &file);
        }

        self.create(member, place)?;
        // A hard link shares the attributes of its target, which has them already.
        if member.kind == EntryType::Link {
            return Ok(());
        }
        attributes::apply(member, place)?;
        // The directory has replaced a whiteout, so it must hide the lower layers in its place.
        if member.kind.is_dir() && was_deleted {
            whiteout::make_opaque(place)?;
        }
        Ok(())
    }

    /// Creates the archive's current member, without its attributes.
    pub fn create(&mut self, member: &Member, place: &Place) -> io::Result<()> {
        let name = place.name();
        let private = Mode::from_bits_truncate(0o600);
        let node = |kind, device| mknodat(place.directory(), name, kind, private, device);
        let device = makedev(member.device.0, member.device.1);
        match member.kind {
            EntryType::Directory => {
                if place.status()?.is_none() {
                    mkdirat(place.directory(), name, Mode::from_bits_truncate(0o700))?;
                }
            }
            EntryType::Symlink => symlinkat(target(member)?, place.directory(), name)?,
            EntryType::Link => self.hard_link(target(member)?, place)?,
            EntryType::Char => node(SFlag::S_IFCHR, device)?,
            EntryType::Block => node(SFlag::S_IFBLK, device)?,
            EntryType::Fifo => node(SFlag::S_IFIFO, 0)?,
            EntryType::Regular | EntryType::Continuous => drop(self.create_file(member, place)?),
            other => {
                let message = format!("unhandled tar entry type {:?}", char::from(other.as_byte()));
                return Err(io::Error::new(io::ErrorKind::InvalidData, message));
            }
        }
        Ok(())
    }

    /// Links to an entry of the same archive.
    fn hard_link(&self, target: &Path, place: &Place) -> io::Result<()> {
        let target = self.root.place(&inside(target))?;
        Ok(linkat(
            target.directory(),
            target.name(),
            place.directory(),
            place.name(),
            AtFlags::empty(),
        )?)
    }

    fn create_file(&mut self, member: &Member, place: &Place) -> io::Result<File> {
        let flags =
            OFlag::O_WRONLY | OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
        let private = Mode::from_bits_truncate(0o600);
        let mut file = File::from(openat(place.directory(), place.name(), flags, private)?);
        self.done.size_bytes += self.tarball.write_content(member, &mut file)?;
        Ok(file)
    }

    fn root_directory(&self, member: &Member) -> io::Result<()> {
        if !member.kind.is_dir() {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "the archive's root is not a folder",
            ));
        }
        attributes::apply(member, &self.root.itself()?)
    }
}

fn is_file(member: &Member) -> bool {
    matches!(member.kind, EntryType::Regular | EntryType::Continuous)
}

/// Removes the existing entry to make way for a new one; a directory may stay for a directory. Returns the status of
/// what was removed.
fn clear(place: &Place, kind: EntryType) -> io::Result<Option<FileStat>> {
    let status = place.status()?.filter(|status| !(kind.is_dir() && is_directory(status)));
    if status.is_some() {
        place.remove()?;
    }
    Ok(status)
}

/// A link's target. A symlink may point anywhere, since it is resolved in the root of the process that follows it.
fn target(member: &Member) -> io::Result<&Path> {
    if member.target.as_os_str().is_empty() {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "link without a target"));
    }
    Ok(&member.target)
}
