//! Unpacks a tar stream into a folder and preserves everything that a root file system needs.
//!
//! Owners, modes, times, extended attributes, hard links and devices come out as archived. Deletions become overlayfs
//! whiteouts (see `whiteout`). Nothing lands outside the folder (see `beneath`), which is the archive's root: absolute
//! names and links, and those with too many `..`, start there, as in Docker.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use nix::fcntl::{AtFlags, OFlag, openat};
use nix::sys::stat::{Mode, SFlag, makedev, mkdirat, mknodat};
use nix::unistd::{linkat, symlinkat};
use tar::EntryType;

use super::attributes;
use super::beneath::{Place, Root, is_folder, is_whiteout};
use super::whiteout::{self, Marker};
use crate::image::tarball::{Member, Tarball, inside};

/// How much of a member's name an error message shows.
const SHOWN_CHARACTERS_MAX: usize = 256;

/// The result of unpacking an archive.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Unpacked {
    /// Bytes of all regular files; hard links are counted once, holes of sparse files not at all.
    pub(crate) size_bytes: u64,
}

/// Unpacks `source`, an uncompressed tar stream, into `folder`.
pub(crate) fn unpack(source: impl Read, folder: &Path) -> io::Result<Unpacked> {
    let mut unpacker = Unpacker::new(source, folder)?;
    while let Some(member) = unpacker.tarball.next()? {
        unpacker.member(&member).map_err(|error| {
            io::Error::new(error.kind(), format!("{}: {error}", shown(&member)))
        })?;
    }
    Ok(unpacker.done)
}

/// A member's path, for an error message.
pub(crate) fn shown(member: &Member) -> String {
    let path = member.path.to_string_lossy();
    std::iter::once('/').chain(path.chars().take(SHOWN_CHARACTERS_MAX)).collect()
}

/// An archive, and the root below which its members are created.
pub(crate) struct Unpacker<R> {
    root: Root,
    pub(crate) tarball: Tarball<R>,
    done: Unpacked,
}

impl<R: Read> Unpacker<R> {
    pub(crate) fn new(source: R, root: &Path) -> io::Result<Self> {
        Ok(Self {
            root: Root::open(root)?,
            tarball: Tarball::new(source),
            done: Unpacked::default(),
        })
    }

    /// Finds the place of a member, and creates the folders above it.
    pub(crate) fn locate(&self, path: &Path) -> io::Result<Place> {
        self.parents(path)?;
        self.root.place(path)
    }

    fn member(&mut self, member: &Member) -> io::Result<()> {
        if member.path.as_os_str().is_empty() {
            return self.root_folder(member);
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
        let was_deleted = clear(place, member.kind)?;
        self.create(member, place)?;
        if member.kind == EntryType::Link {
            return Ok(());
        }
        attributes::apply(member, place)?;
        if member.kind.is_dir() && was_deleted {
            whiteout::make_opaque(place)?;
        }
        Ok(())
    }

    /// Creates the archive's current member, without its attributes.
    pub(crate) fn create(&mut self, member: &Member, place: &Place) -> io::Result<()> {
        let name = place.name();
        let private = Mode::from_bits_truncate(0o600);
        let node = |kind, device| mknodat(place.folder(), name, kind, private, device);
        let device = makedev(member.device.0, member.device.1);
        match member.kind {
            EntryType::Directory => {
                if place.status()?.is_none() {
                    mkdirat(place.folder(), name, Mode::from_bits_truncate(0o700))?;
                }
            }
            EntryType::Symlink => symlinkat(target(member)?, place.folder(), name)?,
            EntryType::Link => self.hard_link(target(member)?, place)?,
            EntryType::Char => node(SFlag::S_IFCHR, device)?,
            EntryType::Block => node(SFlag::S_IFBLK, device)?,
            EntryType::Fifo => node(SFlag::S_IFIFO, 0)?,
            EntryType::Regular | EntryType::Continuous => {
                let flags = OFlag::O_WRONLY
                    | OFlag::O_CREAT
                    | OFlag::O_EXCL
                    | OFlag::O_NOFOLLOW
                    | OFlag::O_CLOEXEC;
                let mut file = File::from(openat(place.folder(), name, flags, private)?);
                self.done.size_bytes += self.tarball.write_content(member, &mut file)?;
            }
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
        Ok(linkat(target.folder(), target.name(), place.folder(), place.name(), AtFlags::empty())?)
    }

    fn parents(&self, path: &Path) -> io::Result<()> {
        let parent = path.parent().unwrap_or(Path::new(""));
        match self.root.folder(parent) {
            Ok(_) => Ok(()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                self.root.create_folders(parent)
            }
            Err(error) => Err(error),
        }
    }

    fn root_folder(&self, member: &Member) -> io::Result<()> {
        if !member.kind.is_dir() {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "the archive's root is not a folder",
            ));
        }
        attributes::apply(member, &self.root.itself()?)
    }
}

/// Removes the existing entry to make way for a new one; a folder may stay for a folder. Returns whether the entry was
/// a whiteout.
fn clear(place: &Place, kind: EntryType) -> io::Result<bool> {
    let Some(status) = place.status()? else { return Ok(false) };
    if kind.is_dir() && is_folder(&status) {
        return Ok(false);
    }
    place.remove()?;
    Ok(is_whiteout(&status))
}

/// A link's target. A symlink may point anywhere, since it is resolved in the root of the process that follows it.
fn target(member: &Member) -> io::Result<&Path> {
    if member.target.as_os_str().is_empty() {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "link without a target"));
    }
    Ok(&member.target)
}
