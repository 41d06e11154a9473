//! The execs whose stream was cut. Docker's client can't tell that from the end of the output, and would report success.
//! So the next request for the exit code fails instead.
//!
//! Each open stream has an empty file with the exec's ID as its name. The files that a new daemon finds are those of the
//! streams that ended with its predecessor.

use std::collections::VecDeque;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

/// Clients ask for the exit code at once, so only the newest interruptions matter.
const INTERRUPTIONS_MAX: usize = 1024;

/// What has cut a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Interruption {
    #[error("the connection to the task's node was lost; the command may still be running")]
    LostTunnel,
    #[error("the connection was lost when the daemon restarted; the command may still be running")]
    Restart,
}

/// The interruptions of which no client has learnt yet. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct ExecInterruptions {
    directory: Option<Arc<Path>>,
    unreported: Arc<Mutex<VecDeque<(String, Interruption)>>>,
}

/// The stream of one exec.
pub(crate) struct ExecStream {
    file: Option<PathBuf>,
}

impl ExecInterruptions {
    /// Takes over what an earlier daemon has left in the directory, which need not survive a reboot.
    pub fn open(directory: &Path) -> Self {
        let interruptions = Self { directory: Some(directory.into()), ..Self::default() };
        if let Err(error) = interruptions.inherit(directory) {
            tracing::warn!(%error, "an exec that a restart interrupts may look successful");
        }
        interruptions
    }

    fn inherit(&self, directory: &Path) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            self.add(entry.file_name().display().to_string(), Interruption::Restart);
            fs::remove_file(entry.path())?;
        }
        Ok(())
    }

    pub(crate) fn add(&self, id: String, interruption: Interruption) {
        let mut unreported = self.unreported.lock();
        unreported.truncate(INTERRUPTIONS_MAX - 1);
        unreported.push_front((id, interruption));
    }

    /// What has cut the exec's stream. Later calls return `None`, so that a program can still get the exit code.
    pub(crate) fn take(&self, id: &str) -> Option<Interruption> {
        let mut unreported = self.unreported.lock();
        let position = unreported.iter().position(|(interrupted, _)| interrupted == id)?;
        unreported.remove(position).map(|(_, interruption)| interruption)
    }

    /// The ID must be that of an existing exec, since it becomes the name of a file.
    pub(crate) fn stream(&self, id: &str) -> ExecStream {
        ExecStream { file: self.directory.as_ref().map(|directory| directory.join(id)) }
    }
}

impl ExecStream {
    /// Awaits the work that serves the stream. If the daemon ends first, the file stays, so this is no job for `Drop`.
    pub(crate) async fn during<T>(self, serving: impl Future<Output = T>) -> T {
        // An exec must work on a full disk too. The file of a repeated start belongs to the first one.
        let create = |file| File::options().write(true).create_new(true).mode(0o600).open(file);
        let created = self.file.as_ref().filter(|file| create(*file).is_ok());
        let outcome = serving.await;
        if let Some(file) = created {
            let _ = fs::remove_file(file);
        }
        outcome
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn only_an_open_stream_counts_as_cut_by_a_restart_and_only_once() -> io::Result<()> {
        let directory = tempfile::tempdir()?;
        let earlier = ExecInterruptions::open(directory.path());
        earlier.stream("ended").during(async {}).now_or_never();
        earlier.stream("open").during(std::future::pending::<()>()).now_or_never();
        earlier.stream("open").during(async {}).now_or_never();
        assert_eq!(earlier.take("open"), None);

        let later = ExecInterruptions::open(directory.path());
        let taken = ["ended", "open", "open"].map(|id| later.take(id));
        assert_eq!(taken, [None, Some(Interruption::Restart), None]);
        assert_eq!(fs::read_dir(directory.path())?.count(), 0);
        Ok(())
    }
}
