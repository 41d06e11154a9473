//! Sends a directory, for `--output type=local`. It follows no links and opens only regular files.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::fs::{self, File, Metadata};
use std::io::{self, Read as _};
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use nix::sys::stat::{SFlag, major, minor};
use tokio::sync::mpsc;

use super::{Kind, NANOS_PER_SECOND, Packet, Stat, go_mode};

/// The content in one packet. Receivers accept 4 MiB.
const DATA_BYTES: u64 = 256 << 10;

struct Sender<'a> {
    root: &'a Path,
    packets: &'a mpsc::Sender<Packet>,
    /// The files that were listed and not yet asked for.
    files: HashMap<u32, PathBuf>,
    /// The first paths of files with several links, by device and inode.
    linked: HashMap<(u64, u64), PathBuf>,
    sent_bytes: u64,
}

/// Sends the content of `root` until the receiver has all that it wants. Returns the bytes of the files.
pub(crate) fn send(
    root: &Path,
    packets: &mpsc::Sender<Packet>,
    replies: &mut mpsc::Receiver<Packet>,
) -> io::Result<u64> {
    let mut sender =
        Sender { root, packets, files: HashMap::new(), linked: HashMap::new(), sent_bytes: 0 };
    let mut pending = sender.children(Path::new(""))?;
    let mut id = 0;
    while let Some(path) = pending.pop() {
        let metadata = root.join(&path).symlink_metadata()?;
        let stat = sender.describe(&path, &metadata)?;
        match stat.file_type() {
            SFlag::S_IFDIR => pending.extend(sender.children(&path)?),
            SFlag::S_IFREG => drop(sender.files.insert(id, path)),
            _ => {}
        }
        id += 1;
        sender.send(Packet { stat: Some(stat), ..Packet::default() })?;
        // Serving requests early keeps the table of files small.
        while let Ok(reply) = replies.try_recv() {
            sender.answer(&reply)?;
        }
    }
    sender.send(Packet::default())?;
    loop {
        let reply = replies.blocking_recv().ok_or_else(gone)?;
        if reply.kind == Kind::Finish as i32 {
            sender.send(reply)?;
            return Ok(sender.sent_bytes);
        }
        sender.answer(&reply)?;
    }
}

impl Sender<'_> {
    /// The last name comes first.
    fn children(&self, directory: &Path) -> io::Result<Vec<PathBuf>> {
        let entries = fs::read_dir(self.root.join(directory))?;
        let mut paths: Vec<_> = entries
            .map(|entry| Ok(directory.join(entry?.file_name())))
            .collect::<io::Result<_>>()?;
        paths.sort_unstable_by(|a, b| b.as_os_str().cmp(a.as_os_str()));
        Ok(paths)
    }

    fn describe(&mut self, path: &Path, metadata: &Metadata) -> io::Result<Stat> {
        let mut link = PathBuf::new();
        if metadata.is_symlink() {
            link = self.root.join(path).read_link()?;
        } else if metadata.is_file() && metadata.nlink() > 1 {
            match self.linked.entry((metadata.dev(), metadata.ino())) {
                Entry::Occupied(first) => link.clone_from(first.get()),
                Entry::Vacant(first) => drop(first.insert(path.to_owned())),
            }
        }
        let seconds = metadata.mtime().saturating_mul(NANOS_PER_SECOND);
        Ok(Stat {
            path: path.as_os_str().as_bytes().to_vec(),
            mode: go_mode(metadata.mode()),
            uid: metadata.uid(),
            gid: metadata.gid(),
            size: if metadata.is_dir() { 0 } else { metadata.len() as i64 },
            modified_nanos: seconds.saturating_add(metadata.mtime_nsec()),
            link: link.into_os_string().into_vec(),
            major: major(metadata.rdev()).cast_signed(),
            minor: minor(metadata.rdev()).cast_signed(),
            ..Stat::default()
        })
    }

    fn answer(&mut self, reply: &Packet) -> io::Result<()> {
        if reply.kind != Kind::Request as i32 {
            let message = String::from_utf8_lossy(&reply.data);
            return Err(io::Error::other(format!("error from receiver: {message}")));
        }
        let unknown = || io::Error::other(format!("invalid file id {}", reply.id));
        let path = self.root.join(self.files.remove(&reply.id).ok_or_else(unknown)?);
        // A socket is listed as an empty file.
        let metadata = path.symlink_metadata()?;
        if metadata.is_file() {
            let file = File::open(path)?;
            loop {
                let mut data = Vec::with_capacity(metadata.len().min(DATA_BYTES) as usize);
                if (&file).take(DATA_BYTES).read_to_end(&mut data)? == 0 {
                    break;
                }
                self.sent_bytes += data.len() as u64;
                self.send(Packet::new(Kind::Data, reply.id, data.into()))?;
            }
        }
        self.send(Packet::new(Kind::Data, reply.id, Bytes::new()))
    }

    fn send(&self, packet: Packet) -> io::Result<()> {
        self.packets.blocking_send(packet).map_err(|_| gone())
    }
}

fn gone() -> io::Error {
    io::Error::new(io::ErrorKind::BrokenPipe, "the receiver ended the transfer early")
}
