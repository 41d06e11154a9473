//! The node's task records for `swarm takeover --swarm`, which carries the tasks from one daemon to the other.
//!
//! A task that ran under the other daemon is *on probation* while it starts again. The managers keep seeing it as
//! running, and if it fails, for example because its database is not back yet, the node starts it once more. Otherwise
//! the managers would replace it, perhaps with another version or on a node without its data.

use std::path::Path;
use std::{fs, io};

use swarm_proto::v1::Task;

use crate::database::{Database, decode, probation_directory};

/// The recorded tasks. The daemon may run.
pub fn read_tasks(directory: &Path) -> Vec<Task> {
    let files = fs::read_dir(directory).into_iter().flatten().flatten();
    files.filter_map(|file| decode(&fs::read(file.path()).ok()?)).collect()
}

/// Records the tasks for the next daemon.
pub fn write_tasks(
    directory: &Path,
    tasks: &[Task],
    is_on_probation: impl Fn(&Task) -> bool,
) -> io::Result<()> {
    let database = Database::open(directory)?;
    let marks = probation_directory(directory);
    fs::create_dir_all(&marks)?;
    for task in tasks {
        database.write(task)?;
        if is_on_probation(task) {
            fs::write(marks.join(&task.id), "")?;
        }
    }
    Ok(())
}

/// From now on, the node reports the failures of all tasks.
pub fn end_probation(directory: &Path) -> io::Result<()> {
    match fs::remove_dir_all(probation_directory(directory)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}
