//! Writes a tar archive of files that a container may be changing.
//!
//! Each entry is opened once, relative to its folder and without following a link. Everything else goes through that
//! descriptor, so nothing can be swapped for a link or a device between the check and the read.

use std::collections::HashMap;
use std::fs::{self, File, Metadata};
use std::io::{self, Read, Write};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::MetadataExt;

use nix::errno::Errno;
use nix::fcntl::{OFlag, openat, readlinkat};
use nix::sys::stat::Mode;
use tar::{EntryType, Header};

use crate::error::{Error, Result, io as io_error};
use crate::image::layer::file_capabilities;
use crate::rootfs::through_proc;

const BLOCK: u64 = 512;
/// No client can unpack longer names (PATH_MAX). This also limits the depth of the recursion.
const NAME_BYTES_MAX: usize = 4096;
/// How many names of the folders being read are held for sorting. Larger folders are sorted in parts.
const SORTED_NAMES_MAX: usize = 128 * 1024;
/// The memory for names of files with several links. Beyond it, further links are packed as files of their own.
const LINK_BYTES_MAX: usize = 32 << 20;
/// What the table of those names takes for each of them.
const LINK_OVERHEAD_BYTES: usize = 96;

/// An archive that is being written. Unlike `tar::Builder`, it does not mark the end after an error, which would make
/// the archive look complete.
pub(super) struct Packer<W> {
    output: W,
    /// The first names of files with several links, by device and inode.
    links: HashMap<(u64, u64), Vec<u8>>,
    link_bytes: usize,
    sorted_names: usize,
}

impl<W: Write> Packer<W> {
    pub(super) fn new(output: W) -> Self {
        Self { output, links: HashMap::new(), link_bytes: 0, sorted_names: 0 }
    }

    /// Adds a file that was opened with `O_PATH`, and everything below it.
    pub(super) fn add(&mut self, file: &File, name: &[u8]) -> Result<()> {
        let status = file.metadata().map_err(failed(name))?;
        if !status.is_dir() {
            return self.entry(file, &status, name).map_err(failed(name));
        }
        let name = [name, b"/"].concat();
        self.entry(file, &status, &name).map_err(failed(&name))?;
        self.add_children(file, &name)
    }

    /// Adds the content of a folder. What disappears in the meantime is left out.
    pub(super) fn add_children(&mut self, folder: &File, prefix: &[u8]) -> Result<()> {
        let mut entries = match fs::read_dir(through_proc(folder)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            entries => entries.map_err(failed(prefix))?,
        };
        loop {
            let room = (SORTED_NAMES_MAX.saturating_sub(self.sorted_names) / 2).max(1);
            let names = entries.by_ref().take(room).map(|entry| Ok(entry?.file_name()));
            let mut names = names.collect::<io::Result<Vec<_>>>().map_err(failed(prefix))?;
            if names.is_empty() {
                return Ok(());
            }
            names.sort();
            self.sorted_names += names.len();
            for name in &names {
                let path = [prefix, name.as_bytes()].concat();
                let flags = OFlag::O_PATH | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
                match openat(folder, name.as_os_str(), flags, Mode::empty()) {
                    Ok(file) => self.add(&file.into(), &path)?,
                    Err(Errno::ENOENT) => {}
                    Err(error) => return Err(failed(&path)(error.into())),
                }
            }
            self.sorted_names -= names.len();
        }
    }

    /// Marks the end of the archive.
    pub(super) fn finish(mut self) -> io::Result<()> {
        self.zeros(2 * BLOCK)
    }

    fn entry(&mut self, file: &File, status: &Metadata, name: &[u8]) -> io::Result<()> {
        if name.len() > NAME_BYTES_MAX {
            return Err(Errno::ENAMETOOLONG.into());
        }
        let (kind, target) = match status.mode() & libc::S_IFMT {
            libc::S_IFREG => match self.earlier_name(status, name) {
                Some(earlier) => (EntryType::Link, earlier),
                None => return self.regular(file, status, name),
            },
            libc::S_IFLNK => (EntryType::Symlink, readlinkat(file, "")?.into_vec()),
            libc::S_IFDIR => (EntryType::Directory, Vec::new()),
            libc::S_IFCHR => (EntryType::Char, Vec::new()),
            libc::S_IFBLK => (EntryType::Block, Vec::new()),
            libc::S_IFIFO => (EntryType::Fifo, Vec::new()),
            // The format has no sockets.
            _ => return Ok(()),
        };
        self.header(header(kind, status)?, name, &target, None)
    }

    fn regular(&mut self, file: &File, status: &Metadata, name: &[u8]) -> io::Result<()> {
        let content = File::open(through_proc(file))?;
        let capabilities = file_capabilities(&content);
        self.header(header(EntryType::Regular, status)?, name, b"", capabilities.as_deref())?;
        let copied = io::copy(&mut content.take(status.len()), &mut self.output)?;
        // The size is in the header, so a file that has shrunk is filled up, as GNU tar does.
        self.zeros(status.len().next_multiple_of(BLOCK) - copied)
    }

    fn earlier_name(&mut self, status: &Metadata, name: &[u8]) -> Option<Vec<u8>> {
        if status.nlink() < 2 {
            return None;
        }
        let inode = (status.dev(), status.ino());
        let earlier = self.links.get(&inode).cloned();
        if earlier.is_none() && self.link_bytes < LINK_BYTES_MAX {
            self.link_bytes += name.len() + LINK_OVERHEAD_BYTES;
            self.links.insert(inode, name.to_vec());
        }
        earlier
    }

    /// Writes a header, after PAX records for what does not fit in it. Names stay as they are, since clients expect
    /// `./` and `/` where they asked for them.
    fn header(
        &mut self,
        mut header: Header,
        name: &[u8],
        target: &[u8],
        capabilities: Option<&[u8]>,
    ) -> io::Result<()> {
        let mut records = Vec::new();
        let fields = header.as_old_mut();
        for (key, field, text) in
            [("path", &mut fields.name, name), ("linkpath", &mut fields.linkname, target)]
        {
            let length = text.len().min(field.len());
            field[..length].copy_from_slice(&text[..length]);
            records.extend((length < text.len()).then_some((key, text)));
        }
        records.extend(capabilities.map(|value| ("SCHILY.xattr.security.capability", value)));
        if !records.is_empty() {
            let mut extension = tar::Builder::new(Vec::new());
            extension.append_pax_extensions(records)?;
            self.output.write_all(extension.get_ref())?;
        }
        header.set_cksum();
        self.output.write_all(header.as_bytes())
    }

    fn zeros(&mut self, count: u64) -> io::Result<()> {
        io::copy(&mut io::repeat(0).take(count), &mut self.output).map(drop)
    }
}

fn header(kind: EntryType, status: &Metadata) -> io::Result<Header> {
    let mut header = Header::new_ustar();
    header.set_entry_type(kind);
    header.set_size(if kind.is_file() { status.len() } else { 0 });
    header.set_mode(status.mode() & 0o7777);
    header.set_uid(status.uid().into());
    header.set_gid(status.gid().into());
    header.set_mtime(status.mtime().try_into().unwrap_or(0));
    header.set_device_major(libc::major(status.rdev()))?;
    header.set_device_minor(libc::minor(status.rdev()))?;
    Ok(header)
}

fn failed(name: &[u8]) -> impl FnOnce(io::Error) -> Error {
    move |error| io_error(format!("packing {}", String::from_utf8_lossy(name)))(error)
}
