//! Checks whether the source of a bind supports mount propagation.
//!
//! Mirrors `ensureShared` and `ensureSharedOrSlave` in moby's `daemon/oci_linux.go`.

use std::fs;
use std::path::{Path, PathBuf};

use swarm_base::error::{Error, Result, io as io_error};

/// Rejects a propagation that the source's own mount does not support.
pub(crate) fn check(source: &Path, propagation: &str) -> Result<()> {
    let (needed, named) = match propagation {
        "shared" | "rshared" => (&["shared:"][..], "shared"),
        "slave" | "rslave" => (&["shared:", "master:"][..], "shared or slave"),
        _ => return Ok(()),
    };
    let shown = source.display();
    let real = fs::canonicalize(source).map_err(io_error(source.display()))?;
    let table = fs::read_to_string("/proc/self/mountinfo").map_err(io_error("mount table"))?;
    let (point, tags) = mount_of(&table, &real)
        .ok_or_else(|| Error::system(format!("Can't find mount point of {shown}")))?;
    if tags.iter().any(|tag| needed.iter().any(|needed| tag.starts_with(needed))) {
        return Ok(());
    }
    let point = point.display();
    Err(Error::system(format!("path {shown} is mounted on {point} but it is not a {named} mount")))
}

/// The default propagation of a bind. A private copy of the daemon's own mounts would keep them mounted after their
/// containers are gone, so such a bind is a slave (moby's `validateBindDaemonRoot`).
pub(crate) fn default_for(source: &Path, daemon_root: &Path) -> &'static str {
    let related = source.starts_with(daemon_root) || daemon_root.starts_with(source);
    if related && check(source, "rslave").is_ok() { "rslave" } else { "rprivate" }
}

/// The mount points at and below a directory, in the order in which they were mounted.
pub(crate) fn mounts_below(directory: &Path) -> Result<Vec<PathBuf>> {
    let real = fs::canonicalize(directory).map_err(io_error(directory.display()))?;
    let table = fs::read("/proc/self/mountinfo").map_err(io_error("mount table"))?;
    let table = String::from_utf8_lossy(&table);
    let points = table.lines().filter_map(|line| line.split(' ').nth(4).map(unescape));
    Ok(points.map(PathBuf::from).filter(|point| point.starts_with(&real)).collect())
}

/// The mount that contains a path, with its optional fields (proc_pid_mountinfo(5)). Of several mounts on the same
/// path, the last one counts.
fn mount_of<'a>(table: &'a str, path: &Path) -> Option<(PathBuf, Vec<&'a str>)> {
    let mounts = table.lines().filter_map(|line| {
        let mut fields = line.split(' ').skip(4);
        let point = PathBuf::from(unescape(fields.next()?));
        let tags = fields.skip(1).take_while(|field| *field != "-").collect();
        path.starts_with(&point).then_some((point, tags))
    });
    mounts.max_by_key(|(point, _)| point.components().count())
}

/// The kernel writes white space and backslashes as octal numbers.
fn unescape(text: &str) -> String {
    let codes = [("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")];
    codes.iter().fold(text.to_owned(), |text, (code, character)| text.replace(code, character))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_mount_of_a_path() {
        let table = "21 1 8:1 / / rw,relatime shared:1 - ext4 /dev/sda1 rw\n\
                     40 21 0:30 / /a\\040disk rw - tmpfs tmpfs rw\n\
                     41 40 0:31 / /a\\040disk rw shared:7 master:1 - tmpfs tmpfs rw\n\
                     42 21 0:32 / /a rw - tmpfs tmpfs rw\n";
        for (path, point, tags) in [
            ("/srv", "/", &["shared:1"][..]),
            ("/a disk/folder", "/a disk", &["shared:7", "master:1"]),
            ("/a/b", "/a", &[]),
            ("/ab", "/", &["shared:1"]),
        ] {
            let found = mount_of(table, Path::new(path));
            assert_eq!(found, Some((PathBuf::from(point), tags.to_vec())), "{path}");
        }
    }
}
