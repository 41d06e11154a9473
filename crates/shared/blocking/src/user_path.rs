//! Calls on paths that a user has chosen, such as the source of a bind. If its file server is away, such a call never
//! returns, and nothing can cancel it.
//!
//! [`call`] gives each path at most one thread, which is not one of the runtime's, and gives its callers a time limit.
//! Code that can't await uses [`metadata`] and its like, after [`reach`] has seen the file system answer. Modules that
//! handle such paths turn on the lint `disallowed_methods`, which refuses the plain calls.

use std::collections::BTreeMap;
use std::error::Error as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak, mpsc};
use std::time::Duration;
use std::{fs, io, thread};

use nix::errno::Errno;
use nix::sys::statfs::statfs;
use swarm_base::ErrorClass;
use swarm_base::error::{Error, Result, io as io_error};
use tokio::sync::{Mutex, oneshot};

use crate::work::aside;

/// How long a file system may take to answer. A disk that sleeps needs about ten seconds.
pub const ANSWER_MAX: Duration = Duration::from_secs(15);

/// The lock of each path that has a call.
static TURNS: parking_lot::Mutex<BTreeMap<PathBuf, Weak<Mutex<()>>>> =
    parking_lot::Mutex::new(BTreeMap::new());

#[derive(Debug, thiserror::Error)]
#[error("the call has not returned")]
struct Unanswered;

/// Whether the error says that a file system has not answered in time.
pub fn is_unanswered(error: &Error) -> bool {
    error.source().is_some_and(|source| source.is::<Unanswered>())
}

/// Waits until the file system that has this path, or would have it, answers.
pub async fn reach(path: &Path) -> Result<()> {
    let own = path.to_owned();
    // Unlike `stat`, this call is never answered from a cache.
    let ask = move || own.ancestors().any(|path| !matches!(statfs(path), Err(Errno::ENOENT)));
    call(path, ANSWER_MAX, ask).await.map(drop)
}

/// Runs `work` on a thread, after the earlier calls on this path. Work that has begun goes on after the time limit.
pub async fn call<T: Send + 'static>(
    path: &Path,
    limit: Duration,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T> {
    let called = async {
        let turn = turn_of(path).lock_owned().await;
        let (report, outcome) = oneshot::channel();
        spawn(move || {
            let _turn = turn;
            let _ = report.send(work());
        })?;
        outcome.await.map_err(|_| Error::system("the work was interrupted"))
    };
    tokio::time::timeout(limit, called).await.map_err(|_| unanswered(path))?
}

/// Like [`call`], for a caller that can't await. It does not wait for earlier calls, so it must not be repeated.
pub fn call_once<T: Send + 'static>(
    path: &Path,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T> {
    let (report, outcome) = mpsc::channel();
    spawn(move || drop(report.send(work())))?;
    aside(|| outcome.recv_timeout(ANSWER_MAX)).map_err(|_| unanswered(path))
}

/// [`fs::metadata`], off the runtime's workers.
pub fn metadata(path: impl AsRef<Path>) -> io::Result<fs::Metadata> {
    aside(|| fs::metadata(path))
}

/// [`Path::exists`], off the runtime's workers.
pub fn exists(path: impl AsRef<Path>) -> bool {
    metadata(path).is_ok()
}

/// [`Path::is_dir`], off the runtime's workers.
pub fn is_dir(path: impl AsRef<Path>) -> bool {
    metadata(path).is_ok_and(|file| file.is_dir())
}

/// [`fs::canonicalize`], off the runtime's workers.
pub fn canonicalize(path: impl AsRef<Path>) -> io::Result<PathBuf> {
    aside(|| fs::canonicalize(path))
}

/// [`fs::create_dir_all`], off the runtime's workers.
pub fn create_dir_all(path: impl AsRef<Path>) -> io::Result<()> {
    aside(|| fs::create_dir_all(path))
}

/// [`fs::File::open`], off the runtime's workers.
pub fn open(path: impl AsRef<Path>) -> io::Result<fs::File> {
    aside(|| fs::File::open(path))
}

fn turn_of(path: &Path) -> Arc<Mutex<()>> {
    let mut turns = TURNS.lock();
    turns.retain(|_, turn| turn.strong_count() > 0);
    let turn = turns.get(path).and_then(Weak::upgrade).unwrap_or_default();
    turns.insert(path.to_owned(), Arc::downgrade(&turn));
    turn
}

fn spawn(work: impl FnOnce() + Send + 'static) -> Result<()> {
    let spawned = thread::Builder::new().name("user-path".to_owned()).spawn(work);
    spawned.map(drop).map_err(io_error("starting a thread"))
}

fn unanswered(path: &Path) -> Error {
    let message = format!("the file system of {} does not answer", path.display());
    Error::new(ErrorClass::Unavailable, message).with_source(Unanswered)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[tokio::test]
    async fn a_stuck_path_takes_one_thread_and_holds_up_no_other_path() {
        static BEGUN: AtomicUsize = AtomicUsize::new(0);
        static SERVER: Mutex<()> = Mutex::const_new(());
        let stuck = Path::new("/stuck");
        let ask = || {
            BEGUN.fetch_add(1, Ordering::SeqCst);
            drop(SERVER.blocking_lock());
        };
        let away = SERVER.lock().await;
        for _ in 0..20 {
            let error = call(stuck, Duration::from_millis(1), ask).await.expect_err("no answer");
            assert!(is_unanswered(&error), "{error}");
        }
        reach(Path::new("/missing/directory")).await.expect("the root answers");

        drop(away);
        call(stuck, ANSWER_MAX, ask).await.expect("the server is back");
        assert_eq!(BEGUN.load(Ordering::SeqCst), 2);
    }
}
