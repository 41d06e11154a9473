//! fsutil's protocol, with which BuildKit copies a directory in either direction.
//!
//! The sender describes each entry in a `Stat` packet, depth first and sorted by name. The receiver asks for the files
//! that it lacks by their position in that list, and gets `Data` packets, the last of them empty. `Finish` goes both
//! ways. The messages are defined here, since the generated ones refuse names that are not UTF-8.

mod backlog;
mod incoming;
mod mirror;
pub(crate) mod receive;
pub(crate) mod send;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use bytes::Bytes;
use nix::sys::stat::SFlag;

/// The only extended attribute that images keep. Others could mislead overlayfs or the cache.
const CAPABILITY: &str = "security.capability";
const NANOS_PER_SECOND: i64 = 1_000_000_000;

/// The types in Go's `FileMode`. A character device has two bits, and a regular file has none.
const TYPES: [(u32, SFlag); 5] = [
    (1 << 31, SFlag::S_IFDIR),
    (1 << 27, SFlag::S_IFLNK),
    (1 << 26 | 1 << 21, SFlag::S_IFCHR),
    (1 << 26, SFlag::S_IFBLK),
    (1 << 25, SFlag::S_IFIFO),
];
/// Setuid, setgid and sticky in Go's `FileMode` and in the kernel's.
const SPECIAL_BITS: [(u32, u32); 3] = [(1 << 23, 0o4000), (1 << 22, 0o2000), (1 << 20, 0o1000)];

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Packet {
    #[prost(enumeration = "Kind", tag = "1")]
    kind: i32,
    /// A `Stat` packet without it ends the list.
    #[prost(message, optional, tag = "2")]
    stat: Option<Stat>,
    #[prost(uint32, tag = "3")]
    id: u32,
    #[prost(bytes = "bytes", tag = "4")]
    data: Bytes,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
enum Kind {
    Stat = 0,
    Request = 1,
    Data = 2,
    Finish = 3,
    Failure = 4,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Stat {
    #[prost(bytes = "vec", tag = "1")]
    path: Vec<u8>,
    /// Go's `FileMode`.
    #[prost(uint32, tag = "2")]
    mode: u32,
    #[prost(uint32, tag = "3")]
    uid: u32,
    #[prost(uint32, tag = "4")]
    gid: u32,
    #[prost(int64, tag = "5")]
    size: i64,
    #[prost(int64, tag = "6")]
    modified_nanos: i64,
    /// The target of a symbolic link. For a regular file, an earlier one that it is a hard link to.
    #[prost(bytes = "vec", tag = "7")]
    link: Vec<u8>,
    #[prost(int64, tag = "8")]
    major: i64,
    #[prost(int64, tag = "9")]
    minor: i64,
    #[prost(btree_map = "string, bytes", tag = "10")]
    attributes: BTreeMap<String, Vec<u8>>,
}

impl Packet {
    fn new(kind: Kind, id: u32, data: Bytes) -> Self {
        Self { kind: kind as i32, stat: None, id, data }
    }
}

impl Stat {
    /// A socket counts as a regular file, as in BuildKit.
    fn file_type(&self) -> SFlag {
        let found = TYPES.iter().find(|(bits, _)| self.mode & bits == *bits);
        found.map_or(SFlag::S_IFREG, |(_, file_type)| *file_type)
    }

    fn permissions(&self) -> u32 {
        let special = SPECIAL_BITS.iter().filter(|(go, _)| self.mode & go != 0);
        special.fold(self.mode & 0o777, |mode, (_, bit)| mode | bit)
    }
}

/// Converts the kernel's mode.
fn go_mode(mode: u32) -> u32 {
    let file_type =
        TYPES.iter().find(|(_, file_type)| *file_type == SFlag::from_bits_truncate(mode));
    let special = SPECIAL_BITS.iter().filter(|(_, bit)| mode & bit != 0);
    special.fold(mode & 0o777 | file_type.map_or(0, |(bits, _)| *bits), |mode, (go, _)| mode | go)
}
