//! Finds the sockets of plugins. Whether a socket speaks CSI shows only when it is called.

use std::fs;
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::error::Error;

/// Where a plugin is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Location {
    /// The name by which volumes refer to it.
    pub name: String,
    /// Its socket.
    pub socket: PathBuf,
    /// For a plugin in a container: the host's path of its `/data/published`. Other plugins see the host's paths.
    pub published_dir: Option<PathBuf>,
}

/// The plugins of this node. The default has none.
#[derive(Clone)]
pub struct Plugins(Arc<dyn Fn() -> Vec<Location> + Send + Sync>);

impl Plugins {
    /// The plugins that `discover` returns. It is called for every operation, and once a second.
    pub fn new(discover: impl Fn() -> Vec<Location> + Send + Sync + 'static) -> Self {
        Self(Arc::new(discover))
    }

    pub(crate) fn all(&self) -> Vec<Location> {
        (self.0)()
    }

    pub(crate) fn find(&self, name: &str) -> Result<Location, Error> {
        let found = self.all().into_iter().find(|location| location.name == name);
        found.ok_or_else(|| Error::NoPlugin(name.to_owned()))
    }
}

impl Default for Plugins {
    fn default() -> Self {
        Self::new(Vec::new)
    }
}

/// The plugins in a directory, by name. As in Docker, the socket of NAME is `NAME.sock` or else `NAME/NAME.sock`.
pub fn sockets_in(directory: &Path) -> Vec<Location> {
    let locate = |entry: fs::DirEntry| {
        let file = entry.file_name().into_string().ok()?;
        let (name, socket) = match file.strip_suffix(".sock") {
            Some(name) => (name.to_owned(), entry.path()),
            None => (file.clone(), entry.path().join(format!("{file}.sock"))),
        };
        let is_socket = fs::metadata(&socket).ok()?.file_type().is_socket();
        is_socket.then_some(Location { name, socket, published_dir: None })
    };
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let mut found: Vec<Location> = entries.filter_map(locate).collect();
    found.sort_by_key(|location| (location.name.clone(), location.socket.iter().count()));
    found.dedup_by(|later, first| later.name == first.name);
    found
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixListener;

    use super::*;

    #[test]
    fn only_sockets_with_dockers_names_are_plugins() {
        let directory = tempfile::tempdir().expect("a directory");
        for socket in ["a.sock", "a/a.sock", "b/b.sock", "c/other.sock", "d.socket"] {
            let path = directory.path().join(socket);
            fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
            UnixListener::bind(path).expect("a socket");
        }
        fs::write(directory.path().join("file.sock"), "").expect("a file");
        let found: Vec<_> = sockets_in(directory.path()).into_iter().map(|it| it.socket).collect();
        assert_eq!(found, ["a.sock", "b/b.sock"].map(|socket| directory.path().join(socket)));
        assert_eq!(sockets_in(&directory.path().join("missing")), []);
    }
}
