//! A directory whose entries are being packed.

use std::ffi::OsString;
use std::fs::{self, File, ReadDir};
use std::io;

use swarm_base::error::Result;
use swarm_files::root::through_proc;

use super::{Source, failed};

/// How many names of the directories being read are held for sorting. Larger directories are sorted in parts.
const SORTED_NAMES_MAX: usize = 128 * 1024;

pub(super) struct Level<'a> {
    pub(super) directory: File,
    /// How the names of its entries begin in the archive.
    pub(super) prefix: Vec<u8>,
    pub(super) source: Source<'a>,
    entries: ReadDir,
    /// The rest of the current part, the last name first.
    names: Vec<OsString>,
    /// How many names that part had.
    part: usize,
}

impl<'a> Level<'a> {
    /// None if the directory has disappeared.
    pub(super) fn open(
        directory: File,
        prefix: Vec<u8>,
        source: Source<'a>,
    ) -> Result<Option<Self>> {
        let entries = match fs::read_dir(through_proc(&directory)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            entries => entries.map_err(failed(&prefix))?,
        };
        Ok(Some(Self { directory, prefix, source, entries, names: Vec::new(), part: 0 }))
    }

    /// The next name. `held` counts the names in the current parts of all levels.
    pub(super) fn next(&mut self, held: &mut usize) -> Result<Option<OsString>> {
        if self.names.is_empty() {
            *held -= self.part;
            let room = (SORTED_NAMES_MAX.saturating_sub(*held) / 2).max(1);
            let names = self.entries.by_ref().take(room).map(|entry| Ok(entry?.file_name()));
            self.names = names.collect::<io::Result<_>>().map_err(failed(&self.prefix))?;
            self.names.sort_by(|a, b| b.cmp(a));
            self.part = self.names.len();
            *held += self.part;
        }
        Ok(self.names.pop())
    }
}
