//! A copy of a directory, and the passes that update it.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use crate::error::{Result, at};
use crate::local::Local;
use crate::manifest::Manifest;
use crate::receive::{self, Changes};
use crate::remote::Remote;
use crate::scope::Scope;
use crate::send::Pass;
use crate::tree::Tree;
use crate::wire::Wire;

/// A copy in the making. It does not survive a crash of the machine, and its owner flushes it.
#[derive(Debug)]
pub struct Replica {
    work: PathBuf,
    data: PathBuf,
    has_reflinks: OnceLock<bool>,
}

impl Replica {
    /// Begins a copy in the new directory `work`, which only root can enter.
    pub fn create(work: PathBuf) -> io::Result<Self> {
        let data = work.join("data");
        DirBuilder::new().mode(0o700).recursive(true).create(&data)?;
        Ok(Self { work, data, has_reflinks: OnceLock::new() })
    }

    /// Updates the directory `data`, which may hold an earlier or a half-written copy. `work` is created if it is missing.
    /// What it remembers is used if it is about this directory, and the machine has not restarted since.
    pub fn in_place(work: PathBuf, data: PathBuf) -> io::Result<Self> {
        DirBuilder::new().mode(0o700).recursive(true).create(&work)?;
        Manifest::bind(&work, &data)?;
        Ok(Self { work, data, has_reflinks: OnceLock::new() })
    }

    /// The directory with the copied files.
    pub fn data(&self) -> PathBuf {
        self.data.clone()
    }

    /// Receives one pass. `progress` gets the number of bytes of each write.
    pub fn receive(
        &self,
        wire: &mut Wire<impl Read + Write>,
        progress: &mut dyn FnMut(u64),
    ) -> Result<()> {
        let copy = Tree::new(&self.data).map_err(at(b""))?;
        receive::run(&mut Remote::new(wire, progress), &self.work, &copy, None).map(drop)
    }

    /// Makes one pass over a directory of this machine. It ends early if `is_cancelled` says so.
    ///
    /// A final pass is shortest right after a live one.
    pub fn mirror(
        &self,
        source: &Path,
        pass: Pass,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<Changes> {
        let source = Tree::new(source).map_err(at(b""))?;
        let copy = Tree::new(&self.data).map_err(at(b""))?;
        let local = |scope| Local::new(&source, scope, pass, self.has_reflinks(), is_cancelled);
        let find = || Scope::find(&self.work, &source, &copy, is_cancelled);
        let scope = (pass == Pass::Final).then(find).flatten();
        if let Some(scope) = &scope {
            if scope.is_empty() {
                return Ok(Changes::None);
            }
            let mut origin = local(Some(scope))?;
            receive::run(&mut origin, &self.work, &copy, Some(scope))?;
            // Another name of such a file may be outside of the scope.
            if !origin.has_seen_links {
                return Ok(Changes::Some);
            }
        }
        receive::run(&mut local(None)?, &self.work, &copy, None)
    }

    /// Fills the replica from a directory of this machine that resembles what it will receive, and only reads that directory.
    /// The next pass compares every file, so the directory may hold anything, and the replica stays usable if this fails.
    pub fn seed(&self, similar: &Path, is_cancelled: &dyn Fn() -> bool) -> Result<()> {
        let mirrored = self.mirror(similar, Pass::Final, is_cancelled);
        Manifest::forget(&self.work).map_err(at(b""))?;
        mirrored.map(drop)
    }

    /// Whether the files of a mirror share their blocks with the originals, and so take no room at first.
    pub fn has_reflinks(&self) -> bool {
        let [one, other] = ["one", "other"].map(|name| self.work.join(name));
        let clone = || {
            fs::write(&one, "probe")?;
            io::Result::Ok(rustix::fs::ioctl_ficlone(File::create(&other)?, File::open(&one)?)?)
        };
        *self.has_reflinks.get_or_init(|| clone().is_ok())
    }
}
