//! Keeps the node's file of leases, and the engine's leases, as the holder and the witness want them.
//!
//! The file has a version byte and a `LeaseFile`. Every lease of the engine has its fence in the file, since nobody would
//! renew or clear it after a crash otherwise.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::{fs, io};

use parking_lot::Mutex;
use prost::Message as _;
use swarm_base::file::{self, Durability};
use swarm_engine::{Engine, LeaseEnd};
use swarm_proto::standby::LeaseFile;

use super::{LeaseError, State};

/// In the data root.
const FILE: &str = "standby-leases";
const FORMAT_VERSION: u8 = 1;

/// What the disk and the engine have been told.
pub(super) struct Ledger {
    engine: Engine,
    path: PathBuf,
    saved: LeaseFile,
    /// The volumes and the end of each lease, by its slot.
    enforced: BTreeMap<String, (Vec<String>, LeaseEnd)>,
}

impl Ledger {
    pub(super) fn new(engine: Engine) -> Self {
        let path = engine.config().data_root.join(FILE);
        Self { engine, path, saved: LeaseFile::default(), enforced: BTreeMap::new() }
    }

    /// Reads the file.
    pub(super) fn load(&mut self) -> io::Result<LeaseFile> {
        self.saved = match fs::read(&self.path) {
            Ok(bytes) => decode(&bytes).ok_or_else(|| {
                io::Error::other(format!(
                    "{} is damaged, or of a later version",
                    self.path.display()
                ))
            })?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => LeaseFile::default(),
            Err(error) => return Err(error),
        };
        // The leases of the previous daemon run on until they are renewed.
        let running =
            self.saved.held.iter().filter(|it| self.engine.lease_left(&it.slot).is_some());
        self.enforced = running
            .map(|it| (it.slot.clone(), (it.volume_names.clone(), LeaseEnd::default())))
            .collect();
        Ok(self.saved.clone())
    }

    /// Writes what has changed. Leases are renewed even if the disk is full.
    pub(super) fn apply(&mut self, state: &Mutex<State>) -> Result<(), LeaseError> {
        let state = state.lock();
        let held = state.holder.held().clone();
        let wanted = LeaseFile {
            held: held.values().map(|held| held.fence.clone()).collect(),
            witnessed: state.witness.duties(),
            revoked: state.witness.revoked(),
        };
        drop(state);
        for fence in self.saved.held.iter().filter(|fence| !held.contains_key(&fence.slot)) {
            self.enforced.remove(&fence.slot);
            self.engine.clear_lease(&fence.slot)?;
        }
        let mut outcome = self.save(wanted).map_err(LeaseError::from);
        for held in self.saved.held.iter().filter_map(|fence| held.get(&fence.slot)) {
            let slot = &held.fence.slot;
            let lease = (held.fence.volume_names.clone(), held.end);
            if self.enforced.get(slot) != Some(&lease) {
                match self.engine.set_lease(slot, lease.0.clone(), lease.1) {
                    Ok(()) => drop(self.enforced.insert(slot.clone(), lease)),
                    Err(error) => outcome = outcome.and(Err(error.into())),
                }
            }
        }
        outcome
    }

    /// Removes the engine's leases and the file, even one that can't be read.
    pub(super) fn erase(&mut self) -> Result<(), LeaseError> {
        let held = self.load().unwrap_or_default().held;
        self.saved = LeaseFile::default();
        self.enforced.clear();
        let cleared = held.iter().try_for_each(|fence| self.engine.clear_lease(&fence.slot));
        file::remove(&self.path)?;
        Ok(cleared?)
    }

    fn save(&mut self, wanted: LeaseFile) -> io::Result<()> {
        if wanted != self.saved {
            let bytes = [&[FORMAT_VERSION][..], &wanted.encode_to_vec()].concat();
            file::replace(&self.path, &bytes, 0o600, Durability::Synced)?;
            self.saved = wanted;
        }
        Ok(())
    }
}

fn decode(bytes: &[u8]) -> Option<LeaseFile> {
    LeaseFile::decode(bytes.strip_prefix(&[FORMAT_VERSION])?).ok()
}
