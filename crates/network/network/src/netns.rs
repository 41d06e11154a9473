//! Network namespaces that outlive processes: each is mounted on a file.
//!
//! A thread that enters a namespace never leaves it. So work in a namespace runs on a temporary thread, and no thread
//! of a runtime is ever left in the wrong namespace.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::thread;

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, setns, unshare};

use crate::netlink::Netlink;
use crate::{Error, Result};

/// The loopback link has this index in every namespace.
const LOOPBACK_INDEX: u32 = 1;

/// Creates a network namespace with its loopback link up, and mounts it on `path`. Blocks for less than a millisecond.
pub fn create(path: impl AsRef<Path>) -> Result<()> {
    let path = path.as_ref();
    touch(path).map_err(failed("create", path))?;
    let made = on_temporary_thread(|| {
        unshare(CloneFlags::CLONE_NEWNET)
            .map_err(io::Error::from)
            .map_err(failed("create", path))?;
        Netlink::open()?.link_up(LOOPBACK_INDEX)?;
        mount(Some("/proc/thread-self/ns/net"), path, None::<&str>, MsFlags::MS_BIND, None::<&str>)
            .map_err(io::Error::from)
            .map_err(failed("mount", path))
    });
    let made = made.map_err(failed("create", path)).flatten();
    if made.is_err() {
        // Nothing is mounted there, and the file would block the next attempt.
        let _ = fs::remove_file(path);
    }
    made
}

/// Like [`create`], but keeps a namespace that is mounted on `path` already.
pub fn ensure(path: &Path) -> Result<()> {
    run_in(path, || ()).or_else(|_| remove(path).and_then(|()| create(path)))
}

/// Removes the namespace mounted on `path`. Its links are removed once no process is left in it. Does nothing if it is
/// gone.
pub fn remove(path: impl AsRef<Path>) -> Result<()> {
    let path = path.as_ref();
    // EINVAL: not a mount point, because a restart or an earlier attempt removed the mount.
    match umount2(path, MntFlags::MNT_DETACH) {
        Ok(()) | Err(nix::errno::Errno::EINVAL | nix::errno::Errno::ENOENT) => {}
        Err(error) => return Err(failed("unmount", path)(error.into())),
    }
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(failed("remove", path)(error)),
        _ => Ok(()),
    }
}

/// Opens the namespace mounted on `path`, to move links into it.
pub fn open(path: &Path) -> Result<File> {
    File::open(path).map_err(failed("open", path))
}

/// Runs `work` on a temporary thread inside the namespace mounted on `path`; returns its result.
pub fn run_in<T: Send>(path: impl AsRef<Path>, work: impl FnOnce() -> T + Send) -> Result<T> {
    let path = path.as_ref();
    let namespace = open(path)?;
    let done = on_temporary_thread(|| {
        setns(&namespace, CloneFlags::CLONE_NEWNET).map_err(io::Error::from)?;
        Ok(work())
    });
    done.flatten().map_err(failed("enter", path))
}

/// Runs `work` on a temporary thread in a new namespace, which ends with it.
pub(crate) fn run_in_empty<T: Send>(work: impl FnOnce() -> T + Send) -> Result<T> {
    let done = on_temporary_thread(|| {
        unshare(CloneFlags::CLONE_NEWNET).map_err(io::Error::from)?;
        Ok(work())
    });
    done.flatten().map_err(failed("create", Path::new("/proc/thread-self/ns/net")))
}

/// Runs `work` on a separate thread. A panic in it continues in the caller.
fn on_temporary_thread<T: Send>(work: impl FnOnce() -> T + Send) -> io::Result<T> {
    thread::scope(|scope| {
        let thread = thread::Builder::new().name("netns".into()).spawn_scoped(scope, work)?;
        Ok(thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })
}

fn touch(path: &Path) -> io::Result<()> {
    if let Some(directory) = path.parent() {
        fs::create_dir_all(directory)?;
    }
    File::options().write(true).create_new(true).open(path).map(drop)
}

fn failed(operation: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Error {
    let path = path.to_owned();
    move |source| Error::Namespace { operation, path, source }
}
