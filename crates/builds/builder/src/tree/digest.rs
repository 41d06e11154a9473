//! The digest of files for a cache key: names, kinds, content, hard links, modes, owners and attributes, but no times.
//!
//! A file in the copy of a client's directory carries the digest of its content, so that it is read only once.

use std::collections::HashMap;
use std::ffi::OsStr;
use std::fs::{self, File, Metadata};
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use ring::digest::{Context, SHA256, SHA256_OUTPUT_LEN};
use rustix::fs::{XattrFlags, fsetxattr, lgetxattr, llistxattr};
use rustix::io::Errno;
use tokio_util::sync::CancellationToken;

/// The attribute with the SHA-256 of a file's content. Containers can't see it.
const CONTENT: &str = "trusted.swarm.sha256";
/// Attributes that belong to this machine and not to the file.
const LOCAL: [&[u8]; 3] = [b"trusted.swarm.", b"trusted.overlay.", b"security.selinux"];
/// The kernel's limit for a list of attributes and for a value. Files are read in pieces of this size too.
const BUFFER_BYTES: usize = 64 * 1024;

/// Notes the digest of a file's content. Without the note, the file is read at each build.
pub fn remember_digest(file: &File, sha256: &[u8; 32]) {
    let _ = fsetxattr(file, CONTENT, sha256, XattrFlags::empty());
}

/// Reads extended attributes.
pub(crate) struct Attributes(Vec<u8>);

/// The digest of a sequence of files.
pub(crate) struct TreeHasher {
    hash: Context,
    attributes: Attributes,
    /// The number of each file with several names, by device and inode.
    links: HashMap<(u64, u64), usize>,
    cancel: CancellationToken,
}

impl Attributes {
    pub(crate) fn new() -> Self {
        Self(vec![0; BUFFER_BYTES])
    }

    /// The names and values of those that a copy keeps, sorted by name.
    pub(crate) fn of(&mut self, path: &Path) -> io::Result<Vec<(Vec<u8>, Vec<u8>)>> {
        let length = match llistxattr(path, &mut self.0[..]) {
            Err(Errno::OPNOTSUPP) => 0,
            length => length?,
        };
        let is_kept =
            |name: &&[u8]| !name.is_empty() && !LOCAL.iter().any(|it| name.starts_with(it));
        let names = self.0[..length].split(|byte| *byte == 0).filter(is_kept);
        let mut names: Vec<Vec<u8>> = names.map(<[u8]>::to_vec).collect();
        names.sort();
        let with_value = |name: Vec<u8>| {
            let length = lgetxattr(path, OsStr::from_bytes(&name), &mut self.0[..])?;
            Ok((name, self.0[..length].to_vec()))
        };
        names.into_iter().map(with_value).collect()
    }
}

impl TreeHasher {
    pub(crate) fn new(cancel: &CancellationToken) -> Self {
        Self {
            hash: Context::new(&SHA256),
            attributes: Attributes::new(),
            links: HashMap::new(),
            cancel: cancel.clone(),
        }
    }

    /// Adds bytes in a way that no other sequence of calls can imitate.
    pub(crate) fn add_bytes(&mut self, bytes: &[u8]) {
        self.hash.update(&(bytes.len() as u64).to_le_bytes());
        self.hash.update(bytes);
    }

    /// Adds the entry at `path` under `name`. `has_digest` says whether a noted digest can be trusted.
    pub(crate) fn add(
        &mut self,
        name: &Path,
        path: &Path,
        status: &Metadata,
        has_digest: bool,
    ) -> io::Result<()> {
        check(&self.cancel)?;
        self.add_bytes(name.as_os_str().as_bytes());
        let next = self.links.len() + 1;
        let is_linked = !status.is_dir() && status.nlink() > 1;
        let link = if is_linked {
            *self.links.entry((status.dev(), status.ino())).or_insert(next)
        } else {
            0
        };
        self.hash.update(&(link as u64).to_le_bytes());
        let attributes = self.attributes.of(path)?;
        let owner = [status.mode(), status.uid(), status.gid()].map(u64::from);
        for number in owner.into_iter().chain([status.rdev(), attributes.len() as u64]) {
            self.hash.update(&number.to_le_bytes());
        }
        for (name, value) in attributes {
            self.add_bytes(&name);
            self.add_bytes(&value);
        }
        if status.is_symlink() {
            self.add_bytes(fs::read_link(path)?.as_os_str().as_bytes());
        } else if status.is_file() {
            let mut content = [0; 32];
            if !has_digest || lgetxattr(path, CONTENT, &mut content[..]) != Ok(content.len()) {
                content = self.read(path)?;
            }
            self.hash.update(&content);
        }
        Ok(())
    }

    pub(crate) fn finish(self) -> [u8; 32] {
        finish(self.hash)
    }

    fn read(&mut self, path: &Path) -> io::Result<[u8; 32]> {
        let mut file = File::open(path)?;
        let mut hash = Context::new(&SHA256);
        let buffer = &mut self.attributes.0;
        loop {
            check(&self.cancel)?;
            match file.read(buffer)? {
                0 => return Ok(finish(hash)),
                count => hash.update(&buffer[..count]),
            }
        }
    }
}

fn finish(hash: Context) -> [u8; SHA256_OUTPUT_LEN] {
    let mut bytes = [0; SHA256_OUTPUT_LEN];
    bytes.copy_from_slice(hash.finish().as_ref());
    bytes
}

/// Fails once the build has ended.
pub(crate) fn check(cancel: &CancellationToken) -> io::Result<()> {
    if cancel.is_cancelled() { Err(io::Error::other("context canceled")) } else { Ok(()) }
}
