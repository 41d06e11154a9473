//! Protects the daemon's two directories from other users of the host.
//!
//! They hold the environment of services, registry logins, volumes, and the files of running containers, including
//! setuid ones. Docker restricts access to the same directories. The files inside have restrictive modes as well, in
//! case somebody opens the directories again. Files of versions that set no modes are corrected at start.

use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::Path;

use anyhow::Context as _;
use nix::sys::stat::{Mode, umask};

/// The umask, whatever the daemon inherits; same as dockerd's.
const UMASK: Mode = Mode::from_bits_truncate(0o022);
/// Docker's mode for the data root: root's group may enter it, but not list it.
const DATA_ROOT: u32 = 0o710;
/// Sockets may be in here, so everybody may enter it, but not list it.
const EXEC_ROOT: u32 = 0o711;
/// Directories below the data root that only the daemon uses, along with their contents.
const PRIVATE: [&str; 2] = ["swarm", "network"];

/// Creates the directories, or restricts access to existing ones. Stricter modes stay.
pub(crate) fn prepare(data_root: &Path, exec_root: &Path) -> anyhow::Result<()> {
    check_not_dockers(data_root)?;
    umask(UMASK);
    for (directory, mode) in [(exec_root, EXEC_ROOT), (data_root, DATA_ROOT)] {
        check_links(directory)?;
        DirBuilder::new()
            .recursive(true)
            .mode(mode)
            .create(directory)
            .with_context(|| format!("creating {}", directory.display()))?;
        restrict(directory, mode)
            .with_context(|| format!("restricting access to {}", directory.display()))?;
    }
    for name in PRIVATE {
        let directory = data_root.join(name);
        restrict_all(&directory)
            .with_context(|| format!("restricting access to {}", directory.display()))?;
    }
    Ok(())
}

/// Refuses dockerd's data root, which a copied `daemon.json` may name. Both daemons have `containers` and `volumes` in
/// theirs, and ours would set dockerd's records aside as damaged.
pub(crate) fn check_not_dockers(data_root: &Path) -> anyhow::Result<()> {
    let has = |name: &str| data_root.join(name).exists();
    anyhow::ensure!(
        !has("network/files/local-kv.db") || has(crate::root_lock::FILE),
        "{} is the data root of a dockerd: choose another --data-root, and use `swarm takeover` to move the data",
        data_root.display()
    );
    Ok(())
}

/// Refuses a path with a dangling link, such as one to a disk that is not mounted.
fn check_links(directory: &Path) -> anyhow::Result<()> {
    for path in directory.ancestors().filter(|path| matches!(path.try_exists(), Ok(false))) {
        if let Ok(target) = fs::read_link(path) {
            anyhow::bail!(
                "{} is a link to {}, which does not exist",
                path.display(),
                target.display()
            );
        }
    }
    Ok(())
}

/// Removes the mode bits that `permitted` lacks.
fn restrict(path: &Path, permitted: u32) -> io::Result<()> {
    let mode = fs::metadata(path)?.permissions().mode() & 0o7777;
    if mode & !permitted == 0 {
        return Ok(());
    }
    fs::set_permissions(path, Permissions::from_mode(mode & permitted))
}

/// Restricts a directory and its contents to its owner; does nothing if it does not exist.
fn restrict_all(directory: &Path) -> io::Result<()> {
    let entries = match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        other => other?,
    };
    restrict(directory, 0o700)?;
    for entry in entries {
        let entry = entry?;
        let kind = entry.file_type()?;
        if kind.is_dir() {
            restrict_all(&entry.path())?;
        } else if kind.is_file() {
            restrict(&entry.path(), 0o600)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dangling_link_is_named() {
        let directory = tempfile::tempdir().expect("directory");
        let [link, exec] = ["link", "exec"].map(|name| directory.path().join(name));
        std::os::unix::fs::symlink("disk", &link).expect("a link");
        for data in [link.clone(), link.join("data")] {
            let error = prepare(&data, &exec).expect_err("no target").to_string();
            assert!(error.ends_with("/link is a link to disk, which does not exist"), "{error}");
        }
        fs::create_dir(directory.path().join("disk")).expect("the target");
        prepare(&link.join("data"), &exec).expect("prepared");
    }

    #[test]
    fn restricts_access_to_existing_data() {
        let directory = tempfile::tempdir().expect("directory");
        let data = directory.path().join("data");
        let exec = directory.path().join("exec");
        let tasks = data.join("swarm/tasks");
        fs::create_dir_all(&tasks).expect("tasks");
        fs::create_dir(&exec).expect("exec");
        fs::write(tasks.join("t1"), "secret").expect("a task");
        for (path, mode) in [(&data, 0o755), (&exec, 0o700), (&tasks, 0o755)] {
            fs::set_permissions(path, Permissions::from_mode(mode)).expect("a mode");
        }
        fs::set_permissions(tasks.join("t1"), Permissions::from_mode(0o644)).expect("a mode");
        prepare(&data, &exec).expect("prepared");
        let mode = |path: &Path| fs::metadata(path).expect("there").permissions().mode() & 0o7777;
        assert_eq!([mode(&data), mode(&exec)], [0o710, 0o700]);
        assert_eq!([mode(&tasks), mode(&tasks.join("t1"))], [0o700, 0o600]);
    }
}
