//! The messages of the protocol, as protocol buffers. Never reuse a field number.

use std::cmp::Ordering;
use std::collections::HashMap;

use nix::sys::stat::{FileStat, SFlag};
use prost::{Message, Oneof};

#[derive(Clone, PartialEq, Oneof)]
pub(crate) enum Frame {
    /// The sender's first frame. One pass over each of these volumes follows.
    #[prost(message, tag = "1")]
    Volumes(Volumes),
    #[prost(message, tag = "2")]
    Listing(Listing),
    #[prost(message, tag = "3")]
    Wants(Wants),
    /// Begins the answer to a want.
    #[prost(message, tag = "4")]
    Attributes(Attributes),
    /// The whole answer to a want, if the entry was removed or replaced since it was listed.
    #[prost(message, tag = "5")]
    Gone(()),
    #[prost(message, tag = "6")]
    Data(Data),
    #[prost(message, tag = "7")]
    Hole(Range),
    /// Asks for the digests of the blocks in this range.
    #[prost(message, tag = "8")]
    Compare(Range),
    #[prost(bytes, tag = "9")]
    Digests(Vec<u8>),
    /// Ends the answer to a want.
    #[prost(message, tag = "10")]
    End(()),
    /// Why the sender gives up.
    #[prost(string, tag = "11")]
    Refusal(String),
    /// Comes before the answer to a want, and asks for the digests of several wanted files at once.
    #[prost(message, tag = "12")]
    Survey(Survey),
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Envelope {
    #[prost(oneof = "Frame", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12")]
    pub(crate) frame: Option<Frame>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Volumes {
    #[prost(message, repeated, tag = "1")]
    pub(crate) headers: Vec<VolumeHeader>,
    #[prost(bool, tag = "2")]
    pub(crate) is_final: bool,
}

/// What a volume has besides its files.
#[derive(Clone, PartialEq, Message)]
pub struct VolumeHeader {
    /// The name under which tasks mount it.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Its labels.
    #[prost(map = "string, string", tag = "2")]
    pub labels: HashMap<String, String>,
}

/// The next entries, in the order of [`compare`]. A listing without entries ends the pass.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Listing {
    #[prost(message, repeated, tag = "1")]
    pub(crate) entries: Vec<Entry>,
}

/// A file of any type.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Entry {
    /// Relative to the volume; empty for its root.
    #[prost(bytes, tag = "1")]
    pub(crate) path: Vec<u8>,
    /// The type and the permissions.
    #[prost(uint32, tag = "2")]
    pub(crate) mode: u32,
    #[prost(uint32, tag = "3")]
    pub(crate) uid: u32,
    #[prost(uint32, tag = "4")]
    pub(crate) gid: u32,
    /// Zero unless the file is a regular one.
    #[prost(uint64, tag = "5")]
    pub(crate) size: u64,
    /// The device that a special file stands for.
    #[prost(uint64, tag = "6")]
    pub(crate) device: u64,
    #[prost(message, required, tag = "7")]
    pub(crate) accessed: Time,
    #[prost(message, required, tag = "8")]
    pub(crate) modified: Time,
    #[prost(message, required, tag = "9")]
    pub(crate) version: Version,
    /// Whether the file has several names.
    #[prost(bool, tag = "10")]
    pub(crate) has_links: bool,
    /// Whether any later write is sure to change `version`.
    #[prost(bool, tag = "11")]
    pub(crate) is_settled: bool,
}

/// Identifies a file on the sender, and its state.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Message)]
pub(crate) struct Version {
    #[prost(uint64, tag = "1")]
    pub(crate) file_system: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) inode: u64,
    #[prost(message, required, tag = "3")]
    pub(crate) changed: Time,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Message)]
pub(crate) struct Time {
    #[prost(int64, tag = "1")]
    pub(crate) seconds: i64,
    #[prost(uint32, tag = "2")]
    pub(crate) nanos: u32,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Wants {
    #[prost(message, repeated, tag = "1")]
    pub(crate) wants: Vec<Want>,
    /// Older receivers don't know [`Frame::Survey`].
    #[prost(bool, tag = "2")]
    pub(crate) answers_surveys: bool,
}

/// The receiver answers with one [`Frame::Digests`] for each part.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Survey {
    #[prost(message, repeated, tag = "1")]
    pub(crate) parts: Vec<Part>,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Part {
    /// The file's position in the listing.
    #[prost(uint64, tag = "1")]
    pub(crate) index: u64,
    #[prost(message, required, tag = "2")]
    pub(crate) range: Range,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Want {
    /// The entry's position in the listing.
    #[prost(uint64, tag = "1")]
    pub(crate) index: u64,
    /// Whether the receiver has an earlier version, whose blocks are worth comparing.
    #[prost(bool, tag = "2")]
    pub(crate) has_base: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Attributes {
    #[prost(message, repeated, tag = "1")]
    pub(crate) extended: Vec<ExtendedAttribute>,
    /// The target of a symbolic link.
    #[prost(bytes, tag = "2")]
    pub(crate) target: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ExtendedAttribute {
    #[prost(bytes, tag = "1")]
    pub(crate) name: Vec<u8>,
    #[prost(bytes, tag = "2")]
    pub(crate) value: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Data {
    #[prost(uint64, tag = "1")]
    pub(crate) offset: u64,
    #[prost(bytes, tag = "2")]
    pub(crate) bytes: Vec<u8>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Message)]
pub(crate) struct Range {
    #[prost(uint64, tag = "1")]
    pub(crate) start: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) end: u64,
}

impl Entry {
    pub(crate) fn new(path: Vec<u8>, status: &FileStat) -> Self {
        let kind = kind(status.st_mode);
        let size = if kind == SFlag::S_IFREG { status.st_size.unsigned_abs() } else { 0 };
        Self {
            path,
            mode: status.st_mode,
            uid: status.st_uid,
            gid: status.st_gid,
            size,
            device: status.st_rdev,
            accessed: Time::new(status.st_atime, status.st_atime_nsec),
            modified: Time::new(status.st_mtime, status.st_mtime_nsec),
            version: Version {
                file_system: status.st_dev,
                inode: status.st_ino,
                changed: Time::new(status.st_ctime, status.st_ctime_nsec),
            },
            has_links: kind != SFlag::S_IFDIR && status.st_nlink > 1,
            is_settled: false,
        }
    }

    pub(crate) fn kind(&self) -> SFlag {
        kind(self.mode)
    }

    pub(crate) fn is_dir(&self) -> bool {
        self.kind() == SFlag::S_IFDIR
    }

    pub(crate) fn is_file(&self) -> bool {
        self.kind() == SFlag::S_IFREG
    }

    pub(crate) fn is_symlink(&self) -> bool {
        self.kind() == SFlag::S_IFLNK
    }

    pub(crate) fn has_known_kind(&self) -> bool {
        let special = [SFlag::S_IFCHR, SFlag::S_IFBLK, SFlag::S_IFIFO, SFlag::S_IFSOCK];
        self.is_dir() || self.is_file() || self.is_symlink() || special.contains(&self.kind())
    }

    /// Whether both entries are the same file of one machine, in any state.
    pub(crate) fn is_same_file(&self, other: &Self) -> bool {
        self.version.file_system == other.version.file_system
            && self.version.inode == other.version.inode
            && self.kind() == other.kind()
    }

    /// Whether this entry has the status that a copy of `original` must have. A directory gets its times last.
    pub(crate) fn mirrors(&self, original: &Self) -> bool {
        let status = |entry: &Self| (entry.mode, entry.uid, entry.gid, entry.size, entry.device);
        status(self) == status(original) && (self.is_dir() || self.modified == original.modified)
    }
}

impl Time {
    fn new(seconds: i64, nanos: i64) -> Self {
        Self { seconds, nanos: u32::try_from(nanos).unwrap_or_default() }
    }
}

fn kind(mode: u32) -> SFlag {
    SFlag::from_bits_truncate(mode)
}

/// The order of paths in a walk: a directory comes right before its content.
pub(crate) fn compare(one: &[u8], other: &[u8]) -> Ordering {
    if one == other {
        return Ordering::Equal;
    }
    let is_separator = |byte: &u8| *byte == b'/';
    one.split(is_separator).cmp(other.split(is_separator))
}
