//! The node's task records, one file per task, so that a restarted daemon resumes them.
//!
//! A file contains a version byte and the encoded task with its last status. Files are replaced atomically but not
//! synced: they only need to survive the daemon. If the machine fails, its containers fail too, and the manager assigns
//! new tasks.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use prost::Message as _;
use swarm_base::file::{self, Durability};
use swarm_proto::v1::Task;
use tracing::warn;

/// The first byte of every file. Files with any other value are refused.
const FORMAT_VERSION: u8 = 1;

/// The environment of a task may contain passwords, so only the owner may read the file.
const MODE: u32 = 0o600;
/// The probation ends by itself, in case the command is killed and never repeated.
const PROBATION_MAX: Duration = Duration::from_hours(1);

/// The task records on disk.
#[derive(Debug, Clone)]
pub(crate) struct Database {
    directory: PathBuf,
}

impl Database {
    pub(crate) fn open(directory: &Path) -> io::Result<Self> {
        DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        Ok(Self { directory: directory.to_owned() })
    }

    /// All readable tasks. An unreadable file is logged and removed, and the manager sends the task again.
    pub(crate) fn load(&self) -> io::Result<Vec<Task>> {
        let mut tasks = Vec::new();
        for entry in fs::read_dir(&self.directory)? {
            let path = entry?.path();
            match decode(&fs::read(&path)?) {
                Some(task) => tasks.push(task),
                None => {
                    warn!(path = %path.display(), "removing an unreadable task record");
                    fs::remove_file(&path)?;
                }
            }
        }
        Ok(tasks)
    }

    /// See [`crate::offline`].
    pub(crate) fn is_on_probation(&self, id: &str) -> bool {
        let began = fs::metadata(probation_directory(&self.directory).join(id))
            .and_then(|mark| mark.modified());
        began.is_ok_and(|began| began.elapsed().unwrap_or_default() < PROBATION_MAX)
    }

    pub(crate) fn write(&self, task: &Task) -> io::Result<()> {
        let mut body = vec![FORMAT_VERSION];
        // Encoding into a vector cannot fail, since it grows as needed.
        let _ = task.encode(&mut body);
        file::replace(&self.directory.join(&task.id), &body, MODE, Durability::ProcessCrash)
    }

    pub(crate) fn put(&self, task: &Task) {
        if let Err(error) = self.write(task) {
            // The task keeps running. The record only matters when the daemon restarts.
            warn!(task.id, %error, "failed to record a task");
        }
    }

    pub(crate) fn delete(&self, id: &str) {
        if let Err(error) = fs::remove_file(self.directory.join(id))
            && error.kind() != io::ErrorKind::NotFound
        {
            warn!(task.id = id, %error, "failed to remove a task record");
        }
    }
}

pub(crate) fn decode(record: &[u8]) -> Option<Task> {
    Task::decode(record.strip_prefix(&[FORMAT_VERSION])?).ok()
}

/// Beside the records, with an empty file for each task on probation.
pub(crate) fn probation_directory(records: &Path) -> PathBuf {
    records.with_file_name("probation")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_tasks_and_removes_unreadable_files() {
        let directory = std::env::temp_dir().join(format!("swarm-agent-{}", std::process::id()));
        let database = Database::open(&directory).expect("a temporary directory");
        let task = Task { id: "one".into(), slot: 3, ..Task::default() };
        database.put(&task);
        database.put(&Task { id: "two".into(), ..Task::default() });
        database.delete("two");
        database.delete("never");
        fs::write(directory.join("torn"), [FORMAT_VERSION, 0xff]).expect("a file");
        fs::write(directory.join("newer"), [9, 1]).expect("a file");
        assert_eq!(database.load().expect("readable"), [task]);
        assert_eq!(fs::read_dir(&directory).expect("there").count(), 1);
        fs::remove_dir_all(directory).expect("removed");
    }
}
