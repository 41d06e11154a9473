//! Finds the real destination of a mount by following links in the image and in earlier mounts.
//!
//! Links are followed as a process in the container would follow them. They may lead to a path that does not exist yet,
//! which Docker creates. The result is a path without links. Where another container could add one before the mount is
//! made, the shim follows none (`create::mount_point` in the crate `shim`).

use std::collections::VecDeque;
use std::ffi::OsString;
use std::io;
use std::path::{Component, Path, PathBuf};

use nix::sys::statfs::{PROC_SUPER_MAGIC, statfs};
use swarm_blocking::user_path;
use swarm_files::root::Root;

/// The kernel's limit on links in a path.
const LINKS_MAX: usize = 40;

/// Files in `/proc` that may be mounted over, since some programs show a container its own limits this way (runc
/// permits the same).
const REPLACEABLE_IN_PROC: [&str; 11] = [
    "/proc/cpuinfo",
    "/proc/diskstats",
    "/proc/meminfo",
    "/proc/stat",
    "/proc/swaps",
    "/proc/uptime",
    "/proc/loadavg",
    "/proc/slabinfo",
    "/proc/net/dev",
    "/proc/sys/kernel/ns_last_pid",
    "/proc/sys/crypto/fips_enabled",
];

/// The container's file system with the mounts that are known so far.
pub(crate) struct Destinations<'a> {
    root: &'a Root,
    /// Destinations, each with the host directory that is mounted there; `None` for a tmpfs or a file.
    mounts: Vec<(PathBuf, Option<Root>)>,
}

impl<'a> Destinations<'a> {
    /// Starts without mounts.
    pub(crate) fn new(root: &'a Root) -> Self {
        Self { root, mounts: Vec::new() }
    }

    /// Adds a mount (of a path on the host, or a tmpfs) and returns its real destination.
    pub(super) fn add(&mut self, destination: &Path, source: Option<&Path>) -> io::Result<PathBuf> {
        let resolved = self.resolve(destination)?;
        let source =
            source.filter(|source| user_path::is_dir(source)).map(Root::open).transpose()?;
        self.mounts.push((resolved.clone(), source));
        Ok(resolved)
    }

    /// Follows the links in a path.
    pub(crate) fn resolve(&self, path: &Path) -> io::Result<PathBuf> {
        let mut resolved = PathBuf::from("/");
        let mut remaining: VecDeque<OsString> = names(path).collect();
        let mut links = 0;
        while let Some(name) = remaining.pop_front() {
            if name == ".." {
                resolved.pop();
                continue;
            }
            let next = resolved.join(&name);
            let Some(target) = self.link(&next)? else {
                resolved = next;
                continue;
            };

            // The link's target takes its place in the path, and may contain links itself.
            links += 1;
            if links > LINKS_MAX {
                return Err(nix::errno::Errno::ELOOP.into());
            }
            if target.is_absolute() {
                resolved = PathBuf::from("/");
            }
            for name in names(&target).collect::<Vec<_>>().into_iter().rev() {
                remaining.push_front(name);
            }
        }
        Ok(resolved)
    }

    /// Whether something other than a directory is at this path, before anything is mounted there.
    pub(super) fn is_file(&self, path: &Path) -> io::Result<bool> {
        let path = self.resolve(path)?;
        Ok(self.locate(&path).is_some_and(|(root, inside)| root.is_file(inside)))
    }

    /// The target of the link at this path; `None` if it is not a link.
    fn link(&self, path: &Path) -> io::Result<Option<PathBuf>> {
        self.locate(path).map_or(Ok(None), |(root, inside)| root.read_link(inside))
    }

    /// The directory of the host that has a path without links, and the path in it; `None` in a tmpfs or a file.
    fn locate<'p>(&self, path: &'p Path) -> Option<(&Root, &'p Path)> {
        let covering = self.mounts.iter().rev().filter(|(mount, _)| path.starts_with(mount));
        match covering.max_by_key(|(mount, _)| mount.components().count()) {
            Some((mount, source)) => Some((source.as_ref()?, path.trim_prefix(mount))),
            None => Some((self.root, path)),
        }
    }
}

/// The names in a path, including `..`.
fn names(path: &Path) -> impl Iterator<Item = OsString> + '_ {
    path.components().filter_map(|component| match component {
        Component::Normal(name) => Some(name.to_owned()),
        Component::ParentDir => Some("..".into()),
        _ => None,
    })
}

/// Why a mount may not have this real destination, in runc's words. A container that replaces `/proc` or a part of it
/// could make the runtime believe that its confinement is in force. A mount on the root would replace `/dev` too.
pub(super) fn refusal(destination: &Path, is_procfs: impl FnOnce() -> bool) -> Option<String> {
    let why = if destination == Path::new("/") {
        "it is the container's root"
    } else if destination == Path::new("/proc") {
        (!is_procfs()).then_some("it is not of type proc")?
    } else {
        let is_replaceable = REPLACEABLE_IN_PROC.iter().any(|path| destination == Path::new(path));
        (destination.starts_with("/proc") && !is_replaceable).then_some("it is inside /proc")?
    };
    Some(format!("\"{}\" cannot be mounted because {why}", destination.display()))
}

/// Whether a path of the host is in a procfs.
pub(super) fn is_procfs(path: &Path) -> bool {
    statfs(path).is_ok_and(|status| status.filesystem_type() == PROC_SUPER_MAGIC)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn follows_links_within_the_container() {
        let directory = tempfile::tempdir().expect("directory");
        let root = directory.path().join("root");
        let source = directory.path().join("source");
        fs::create_dir_all(root.join("etc")).expect("etc");
        fs::create_dir_all(&source).expect("source");
        symlink("/run/resolve/stub.conf", root.join("etc/resolv.conf")).expect("link");
        symlink("../../../../etc", root.join("up")).expect("link");
        symlink("loop", root.join("loop")).expect("link");
        symlink("/srv/elsewhere", source.join("b")).expect("link");
        let root = Root::open(&root).expect("root");
        let mut destinations = Destinations::new(&root);
        let mut check = |path: &str, from: Option<&Path>, expect: &str| {
            let found = destinations.add(Path::new(path), from).expect(path);
            assert_eq!(found, Path::new(expect), "{path}");
        };
        check("/etc/resolv.conf", None, "/run/resolve/stub.conf");
        check("/up/hosts", None, "/etc/hosts");
        check("/not/there", None, "/not/there");
        check("/m", Some(&source), "/m");
        check("/m/b", None, "/srv/elsewhere");
        // A tmpfs has no links, whatever it covers.
        check("/etc", None, "/etc");
        check("/etc/resolv.conf", None, "/etc/resolv.conf");
        let endless = destinations.add(Path::new("/loop/x"), None);
        assert_eq!(endless.err().and_then(|e| e.raw_os_error()), Some(libc::ELOOP));
    }

    #[test]
    fn only_some_files_of_proc_can_be_replaced() {
        for path in ["/proc/meminfo", "/proc/sys/kernel/ns_last_pid", "/processes/x"] {
            assert_eq!(refusal(Path::new(path), || false), None);
        }
        for path in ["/", "/proc/self", "/proc/sys", "/proc/meminfo/x"] {
            assert!(refusal(Path::new(path), || true).is_some(), "{path}");
        }
        let on_proc = |source: &str| refusal(Path::new("/proc"), || is_procfs(Path::new(source)));
        assert_eq!(on_proc("/proc"), None);
        assert!(on_proc("/").is_some_and(|why| why.ends_with("it is not of type proc")));
    }
}
