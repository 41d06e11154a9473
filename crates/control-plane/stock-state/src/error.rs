//! Why dockerd's state can't be read or written.

use std::io;
use std::path::{Path, PathBuf};

/// Why dockerd's state can't be read or written.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum Error {
    #[error("can't use {}", path.display())]
    File { path: PathBuf, source: io::Error },
    #[error("{} is damaged, or has an unknown format", .0.display())]
    Damaged(PathBuf),
    #[error("the manager is locked")]
    Locked,
    #[error("the unlock key is wrong")]
    WrongKey,
}

pub(crate) fn file(path: &Path) -> impl FnOnce(io::Error) -> Error {
    move |source| Error::File { path: path.to_owned(), source }
}
