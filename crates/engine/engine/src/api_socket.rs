//! Keeps a socket of the API alive for the containers that mount it, through restarts and crashes of the daemon.
//!
//! A bind mount refers to a socket's inode, which is dead for good once its listener is closed. So the shim of each
//! such container holds a copy of the listener, and a hidden hard link beside the socket keeps a name for the inode.
//! The next daemon takes both back. Connections that arrive in between wait in the listener's queue.

use std::ffi::OsString;
use std::fs;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bollard_stubs::models::MountPoint;
use swarm_blocking::user_path::{self, ANSWER_MAX};

use crate::shim_client::{fetch_socket, give_socket};

pub(crate) const KEY_PREFIX: &str = "socket-";

/// A unix socket on which the daemon serves the API.
#[derive(Debug, Clone)]
pub struct ApiSocket {
    path: PathBuf,
    pub(crate) inode: Inode,
    listener: Arc<OwnedFd>,
}

/// Identifies a file, whatever its name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Inode {
    device: u64,
    number: u64,
}

impl Inode {
    fn at(path: &Path) -> io::Result<Self> {
        let file = fs::metadata(path)?;
        Ok(Self { device: file.dev(), number: file.ino() })
    }

    /// The name under which a shim holds the listener. Its bundle has an empty file of this name.
    pub(crate) fn key(self) -> String {
        format!("{KEY_PREFIX}{}-{}", self.device, self.number)
    }
}

/// A listener that a shim has held since an earlier daemon.
#[derive(Debug)]
pub struct KeptSocket {
    /// The listener.
    pub listener: UnixListener,
    /// The path at which its file is: the socket's own after a crash, or else the hidden link.
    pub path: PathBuf,
}

impl ApiSocket {
    /// Describes a listener that is bound to `path`.
    pub fn new(path: &Path, listener: impl AsFd) -> io::Result<Self> {
        let listener = Arc::new(listener.as_fd().try_clone_to_owned()?);
        Ok(Self { path: path.to_owned(), inode: Inode::at(path)?, listener })
    }

    /// Takes back the listener that an earlier daemon with this exec root had at `path`, if a container still uses it.
    /// Blocks until its shim has answered.
    pub fn take_back(exec_root: &Path, path: &Path) -> Option<KeptSocket> {
        for path in [path.to_owned(), Self::hidden_link(path)] {
            let Ok(inode) = Inode::at(&path) else { continue };
            let bundles = fs::read_dir(exec_root.join("containers")).into_iter().flatten();
            for bundle in bundles.flatten().map(|entry| entry.path()) {
                if bundle.join(inode.key()).exists()
                    && let Ok(listener) = fetch_socket(&bundle, &inode.key())
                {
                    return Some(KeptSocket { listener: listener.into(), path });
                }
            }
        }
        None
    }

    /// The second name of the socket at `path`, which it has while containers mount it.
    pub fn hidden_link(path: &Path) -> PathBuf {
        let mut name = OsString::from(".");
        name.push(path.file_name().unwrap_or_default());
        name.push(".kept");
        path.with_file_name(name)
    }

    /// Whether this socket is the source of one of the binds. A source that does not answer is something else.
    pub(crate) async fn is_among(&self, mounts: Vec<MountPoint>) -> bool {
        for mount in mounts {
            if mount.typ.as_deref() != Some("bind") {
                continue;
            }
            let source = PathBuf::from(mount.source.unwrap_or_default());
            let own = source.clone();
            let found = user_path::call(&source, ANSWER_MAX, move || Inode::at(&own).ok()).await;
            if found.is_ok_and(|inode| inode == Some(self.inode)) {
                return true;
            }
        }
        false
    }

    pub(crate) fn give_to(&self, bundle: &Path) -> io::Result<()> {
        let link = Self::hidden_link(&self.path);
        if Inode::at(&link).ok() != Some(self.inode) {
            let _ = fs::remove_file(&link);
            // A container that starts at the same time may be faster.
            if let Err(error) = fs::hard_link(&self.path, &link)
                && error.kind() != io::ErrorKind::AlreadyExists
            {
                return Err(error);
            }
        }
        give_socket(bundle, &self.inode.key(), self.listener.as_fd())?;
        fs::write(bundle.join(self.inode.key()), "")
    }

    /// Whether a process has a mount of a deleted file with this socket's name.
    pub(crate) fn has_deleted_namesake(&self, mounts: &[swarm_base::mount_table::Mount]) -> bool {
        let name = self.path.file_name().unwrap_or_default().to_string_lossy();
        let deleted = format!("/{name}//deleted");
        mounts.iter().any(|mount| mount.root.to_string_lossy().ends_with(&deleted))
    }
}
