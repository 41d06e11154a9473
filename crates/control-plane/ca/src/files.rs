//! Stores a node's certificate, its key and the roots that it trusts, with Docker's file names and modes.
//!
//! Each file is replaced atomically, so a crash leaves either the old or the new one. A certificate and its key change
//! together:
//!
//! ```text
//!   the new key as swarm-node.key.next ──> the certificate ──> the key under its own name
//! ```
//!
//! So the key of the current certificate is in one of the two files. Every read and write first moves it to its proper
//! place. A manager's key file may be locked, and also holds the keys of its Raft log (see `key_file`). The key that
//! unlocked it stays in memory for the next write.
//!
//! A renewal keeps the certificate that it replaces, with its key, unless the key is locked. If the new certificate was
//! issued while the clocks were wrong, the previous one lets the node renew it again.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use crate::chain::is_pair;
use crate::key_file::KeyFile;
use crate::{CaError, Lock, NodeCertificate, RaftKeys, RootCa, TlsMaterials, UnlockKey, disk};

const ROOT_CERTIFICATE: &str = "swarm-root-ca.crt";
const NODE_CERTIFICATE: &str = "swarm-node.crt";
const NODE_KEY: &str = "swarm-node.key";
/// A new key, until its certificate is on disk. A crash in between leaves it here.
const NODE_KEY_NEXT: &str = "swarm-node.key.next";
/// The certificate before the last renewal, and its plain key.
const PREVIOUS: &str = "swarm-node.previous";
const CERTIFICATE_MODE: u32 = 0o644;
const KEY_MODE: u32 = 0o600;

/// The directory `certificates` in a node's state. Clones share the secrets of the key file.
#[derive(Clone, Debug)]
pub struct CertificateFiles {
    directory: PathBuf,
    secrets: Arc<Mutex<Secrets>>,
}

/// What the key file holds besides the TLS key.
#[derive(Clone, Debug, Default)]
struct Secrets {
    lock: Lock,
    raft: RaftKeys,
}

impl CertificateFiles {
    /// The certificate files in the swarm's state directory.
    pub fn in_state(state: &Path) -> Self {
        Self { directory: state.join("certificates"), secrets: Arc::default() }
    }

    /// Unlocks the key file, for this and all later operations, if the key is right.
    ///
    /// # Errors
    /// [`CaError::InvalidUnlockKey`], or an error from reading the file.
    pub fn unlock(&self, key: &UnlockKey) -> Result<(), CaError> {
        let mut secrets = self.secrets();
        let opened = self.recover_key_file(Some(key))?;
        *secrets = Secrets { lock: opened.lock, raft: opened.raft };
        Ok(())
    }

    /// The current lock.
    pub fn lock(&self) -> Lock {
        self.secrets().lock.clone()
    }

    /// Changes or removes the key file's lock.
    pub fn set_lock(&self, lock: Lock) -> Result<(), CaError> {
        self.change(|secrets| secrets.lock = lock)
    }

    /// The keys of the Raft log.
    pub fn raft_keys(&self) -> RaftKeys {
        self.secrets().raft.clone()
    }

    /// Replaces the keys of the Raft log.
    pub fn set_raft_keys(&self, raft: RaftKeys) -> Result<(), CaError> {
        self.change(|secrets| secrets.raft = raft)
    }

    /// Changes the lock and the keys of the Raft log in a single write.
    pub fn set_lock_and_raft_keys(&self, lock: Lock, raft: RaftKeys) -> Result<(), CaError> {
        self.change(|secrets| *secrets = Secrets { lock, raft })
    }

    /// Sets the lock for saving the first certificate, on a node that has none yet.
    pub fn begin_with(&self, lock: Lock) {
        *self.secrets() = Secrets { lock, raft: RaftKeys::default() };
    }

    fn change(&self, change: impl FnOnce(&mut Secrets)) -> Result<(), CaError> {
        let mut secrets = self.secrets();
        let mut next = secrets.clone();
        change(&mut next);
        if next.lock.key.is_some() {
            self.forget_previous()?;
        }
        let file = self.recover_key_file(secrets.lock.key.as_ref())?;
        let file = KeyFile { lock: next.lock.clone(), raft: next.raft.clone(), ..file };
        self.write(NODE_KEY, &file.encode()?, KEY_MODE)?;
        *secrets = next;
        Ok(())
    }

    /// Reads the current certificate's key file, after finishing or undoing an interrupted save. A leftover unencrypted
    /// key would make a lock useless.
    fn recover_key_file(&self, unlock: Option<&UnlockKey>) -> Result<KeyFile, CaError> {
        let chain = self.read(NODE_CERTIFICATE)?;
        let open = |name| {
            let file = KeyFile::decode(&self.read(name)?, unlock)?;
            if is_pair(&chain, &file.key_pem)? { Ok(file) } else { Err(CaError::KeyMismatch) }
        };
        let present = match open(NODE_KEY) {
            Ok(file) => {
                self.discard(NODE_KEY_NEXT)?;
                return Ok(file);
            }
            Err(error) => error,
        };
        match open(NODE_KEY_NEXT) {
            Ok(file) => {
                self.rename(NODE_KEY_NEXT, NODE_KEY)?;
                Ok(file)
            }
            // This is the certificate's key, since the other one is not. The next step is to unlock it.
            Err(next @ (CaError::Locked | CaError::InvalidUnlockKey))
                if matches!(present, CaError::KeyMismatch) =>
            {
                Err(next)
            }
            Err(_) => Err(present),
        }
    }

    fn secrets(&self) -> MutexGuard<'_, Secrets> {
        self.secrets.lock()
    }

    /// The trusted roots, without a signer. [`CaError::NoLocalRoot`] if this node was never in a swarm.
    pub fn load_root(&self) -> Result<RootCa, CaError> {
        match self.read(ROOT_CERTIFICATE) {
            Err(CaError::File { source, .. }) if source.kind() == io::ErrorKind::NotFound => {
                Err(CaError::NoLocalRoot)
            }
            Err(other) => Err(other),
            Ok(bundle) => RootCa::from_pem(&bundle),
        }
    }

    /// The node's certificate and key, verified against the root. Accepts a certificate that is not valid now, since it
    /// may still be renewed.
    pub fn load_node(&self, root: &RootCa) -> Result<NodeCertificate, CaError> {
        let mut secrets = self.secrets();
        let file = self.recover_key_file(secrets.lock.key.as_ref())?;
        let chain = self.read(NODE_CERTIFICATE)?;
        let node = NodeCertificate::from_pem_even_if_expired(&chain, &file.key_pem, root)?;
        *secrets = Secrets { lock: file.lock, raft: file.raft };
        Ok(node)
    }

    /// Loads the root and the certificate from disk.
    pub fn load(&self) -> Result<TlsMaterials, CaError> {
        let root = self.load_root()?;
        let node = self.load_node(&root)?;
        TlsMaterials::new(root, node)
    }

    /// The node's certificate chain and its plain key, both in PEM.
    pub fn export_node(&self) -> Result<(Vec<u8>, Vec<u8>), CaError> {
        let file = self.recover_key_file(self.lock().key.as_ref())?;
        Ok((self.read(NODE_CERTIFICATE)?, file.key_pem))
    }

    /// Keeps the present certificate for [`Self::load_previous`], unless its key is locked.
    pub fn keep_as_previous(&self) -> Result<(), CaError> {
        let secrets = self.secrets();
        if secrets.lock.key.is_some() {
            return self.forget_previous();
        }
        let key_pem = self.recover_key_file(None)?.key_pem;
        self.write(PREVIOUS, &[self.read(NODE_CERTIFICATE)?, key_pem].join(&b'\n'), KEY_MODE)
    }

    /// Deletes the previous certificate.
    pub fn forget_previous(&self) -> Result<(), CaError> {
        if self.directory.join(PREVIOUS).exists() { self.discard(PREVIOUS) } else { Ok(()) }
    }

    /// The previous certificate, if there is one that is valid now.
    pub fn load_previous(&self, root: &RootCa) -> Option<NodeCertificate> {
        let both = self.read(PREVIOUS).ok()?;
        NodeCertificate::from_pem(&both, &both, root).ok()
    }

    /// Saves the root.
    pub fn save_root(&self, root: &RootCa) -> Result<(), CaError> {
        self.write(ROOT_CERTIFICATE, root.certificates_pem(), CERTIFICATE_MODE)
    }

    /// Saves the node's certificate and key. A crash at any point leaves a pair that [`Self::load_node`] can load.
    pub fn save_node(&self, chain_pem: &[u8], key_pem: &[u8]) -> Result<(), CaError> {
        let lock = self.lock();
        self.save_node_locked(chain_pem, key_pem, lock)
    }

    /// As [`Self::save_node`], but changes the lock.
    pub fn save_node_locked(
        &self,
        chain_pem: &[u8],
        key_pem: &[u8],
        lock: Lock,
    ) -> Result<(), CaError> {
        let mut secrets = self.secrets();
        if self.directory.join(NODE_KEY_NEXT).exists() {
            // It may hold the only key of the current certificate. If there was no certificate, nothing needs to be
            // kept.
            match self.recover_key_file(secrets.lock.key.as_ref()) {
                Err(CaError::File { source, .. }) if source.kind() == io::ErrorKind::NotFound => {}
                result => drop(result?),
            }
        }
        let raft = secrets.raft.clone();
        let file = KeyFile { key_pem: key_pem.to_vec(), lock: lock.clone(), raft };
        self.write(NODE_KEY_NEXT, &file.encode()?, KEY_MODE)?;
        let written = self.write(NODE_CERTIFICATE, chain_pem, CERTIFICATE_MODE);
        // Even if the disk failed right afterwards, remember what unlocks the key of the current certificate.
        if self.read(NODE_CERTIFICATE).is_ok_and(|present| present == chain_pem) {
            secrets.lock = lock;
        }
        written?;
        self.rename(NODE_KEY_NEXT, NODE_KEY)
    }

    /// Deletes all certificates and keys, as leaving the swarm requires.
    pub fn remove(&self) -> Result<(), CaError> {
        match fs::remove_dir_all(&self.directory) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(self.failed("remove", "", error))
            }
            _ => Ok(()),
        }
    }

    fn discard(&self, name: &str) -> Result<(), CaError> {
        disk::remove(&self.directory.join(name)).map_err(|e| self.failed("remove", name, e))
    }

    fn read(&self, name: &str) -> Result<Vec<u8>, CaError> {
        fs::read(self.directory.join(name)).map_err(|e| self.failed("read", name, e))
    }

    fn write(&self, name: &str, content: &[u8], mode: u32) -> Result<(), CaError> {
        let mut directory = DirBuilder::new();
        let made = directory.recursive(true).mode(0o700).create(&self.directory);
        made.map_err(|e| self.failed("create", "", e))?;
        let path = self.directory.join(name);
        disk::replace(&path, content, mode).map_err(|e| self.failed("write", name, e))
    }

    fn rename(&self, from: &str, to: &str) -> Result<(), CaError> {
        disk::rename(&self.directory.join(from), &self.directory.join(to))
            .map_err(|e| self.failed("write", to, e))
    }

    fn failed(&self, action: &'static str, name: &str, source: io::Error) -> CaError {
        CaError::File { action, path: self.directory.join(name), source }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;
    use crate::{Identity, Role, SecretKey};

    #[test]
    fn the_previous_certificate_is_kept_only_without_a_lock() {
        let directory = tempfile::tempdir().expect("a directory");
        let files = CertificateFiles::in_state(directory.path());
        let root = RootCa::create().expect("a root");
        let identity =
            Identity { node_id: "n".into(), role: Role::Manager, organization: "c".into() };
        let (key, chain) = root.issue(&identity).expect("issued");
        files.save_node(&chain, &key).expect("saved");
        files.keep_as_previous().expect("kept");
        assert!(files.load_previous(&root).is_some());
        assert!(files.load_previous(&RootCa::create().expect("a root")).is_none());

        let key = crate::SecretKey::from_slice(&[7; 32]).map(UnlockKey);
        files.set_lock(Lock { key, version: 1 }).expect("locked");
        assert!(files.load_previous(&root).is_none());
        files.keep_as_previous().expect("nothing to do");
        assert!(!files.directory.join(PREVIOUS).exists());
    }

    #[test]
    fn saves_and_loads() {
        let directory = tempfile::tempdir().expect("a directory");
        let files = CertificateFiles::in_state(directory.path());
        assert!(matches!(files.load_root(), Err(CaError::NoLocalRoot)));
        let root = RootCa::create().expect("created");
        let identity =
            Identity { node_id: "n".into(), role: Role::Worker, organization: "c".into() };
        let (key, chain) = root.issue(&identity).expect("issued");
        files.save_root(&root).expect("saved");
        files.save_node(&chain, &key).expect("saved");
        assert_eq!(files.load().expect("loaded").identity(), identity);
        for (name, mode) in
            [(NODE_KEY, 0o600), (NODE_CERTIFICATE, 0o644), (ROOT_CERTIFICATE, 0o644)]
        {
            let metadata =
                fs::metadata(directory.path().join("certificates").join(name)).expect("exists");
            assert_eq!(metadata.permissions().mode() & 0o777, mode, "{name}");
        }
        // A certificate of another cluster is refused.
        files.save_root(&RootCa::create().expect("created")).expect("saved");
        assert!(matches!(files.load(), Err(CaError::Untrusted(_))));
        files.remove().expect("removed");
        assert!(matches!(files.load(), Err(CaError::NoLocalRoot)));
    }

    /// What happens when the power is cut.
    #[derive(Debug, Clone, Copy)]
    enum Change {
        /// Saving a certificate with its key, locked or not.
        Certificate { locked: bool },
        /// Changing only the lock.
        Lock { locked: bool },
        /// Changing the keys of the log.
        LogKeys,
    }

    #[test]
    fn a_power_cut_at_any_point_leaves_a_certificate_with_its_key() {
        let root = RootCa::create().expect("created");
        let issue = |role| {
            let identity = Identity { node_id: "n".into(), role, organization: "c".into() };
            root.issue(&identity).expect("issued")
        };
        let unlock = UnlockKey::generate();
        let lock = |locked: bool, version| Lock { key: locked.then(|| unlock.clone()), version };
        let old = issue(Role::Worker);
        let new = issue(Role::Manager);
        let newest = issue(Role::Manager);
        let reopened = |state: &Path| {
            let files = CertificateFiles::in_state(state);
            if let Err(CaError::Locked) = files.load() {
                assert!(matches!(
                    files.unlock(&UnlockKey::generate()),
                    Err(CaError::InvalidUnlockKey)
                ));
                files.unlock(&unlock).expect("the key is right");
            }
            let materials = files.load().expect("the node has its certificate");
            (files, materials.identity().role)
        };
        let changes = [
            Change::Certificate { locked: false },
            Change::Certificate { locked: true },
            Change::Lock { locked: false },
            Change::Lock { locked: true },
            Change::LogKeys,
        ];
        for (was_locked, change) in [false, true].into_iter().flat_map(|l| changes.map(|c| (l, c)))
        {
            for steps in 0.. {
                let directory = tempfile::tempdir().expect("a directory");
                let files = CertificateFiles::in_state(directory.path());
                files.save_root(&root).expect("saved");
                files.save_node_locked(&old.1, &old.0, lock(was_locked, 1)).expect("saved");
                let raft = RaftKeys { current: Some(SecretKey::generate()), ..RaftKeys::default() };
                files.set_raft_keys(raft.clone()).expect("saved");
                let is_cut = disk::power::cut_after(steps, || match change {
                    Change::Certificate { locked } => {
                        files.save_node_locked(&new.1, &new.0, lock(locked, 2))
                    }
                    Change::Lock { locked } => files.set_lock(lock(locked, 2)),
                    Change::LogKeys => files.set_raft_keys(raft.clone()),
                });
                let case = format!("{change:?}, locked: {was_locked}, after {steps} steps");
                let copy = tempfile::tempdir().expect("a directory");
                copy_state(directory.path(), copy.path());
                let (again, role) = reopened(copy.path());
                assert_eq!(again.raft_keys(), raft, "{case}");
                assert!(!copy.path().join("certificates").join(NODE_KEY_NEXT).exists(), "{case}");
                if let (Change::Certificate { .. }, false) = (change, is_cut) {
                    assert_eq!(role, Role::Manager, "{case}");
                }
                // If the disk failed but the daemon keeps running, the next change finds the key too, and may fail as
                // well.
                for more in 0.. {
                    let next = tempfile::tempdir().expect("a directory");
                    copy_state(copy.path(), next.path());
                    let (files, _) = reopened(next.path());
                    let is_cut =
                        disk::power::cut_after(more, || files.save_node(&newest.1, &newest.0));
                    reopened(next.path());
                    if !is_cut {
                        break;
                    }
                }
                files.set_raft_keys(RaftKeys::default()).expect("goes on");
                files.save_node(&newest.1, &newest.0).expect("goes on");
                assert_eq!(reopened(directory.path()).1, Role::Manager, "{case}");
                if !is_cut {
                    break;
                }
            }
        }
    }

    fn copy_state(from: &Path, to: &Path) {
        let from = from.join("certificates");
        let to = to.join("certificates");
        fs::create_dir(&to).expect("made");
        for entry in fs::read_dir(from).expect("reads") {
            let entry = entry.expect("reads");
            fs::copy(entry.path(), to.join(entry.file_name())).expect("copied");
        }
    }

    #[test]
    fn reopened_files_must_be_unlocked_again() {
        let directory = tempfile::tempdir().expect("a directory");
        let files = CertificateFiles::in_state(directory.path());
        let root = RootCa::create().expect("created");
        let identity =
            Identity { node_id: "n".into(), role: Role::Manager, organization: "c".into() };
        let (key, chain) = root.issue(&identity).expect("issued");
        files.save_root(&root).expect("saved");
        files.save_node(&chain, &key).expect("saved");
        let raft = RaftKeys { current: Some(SecretKey::generate()), ..RaftKeys::default() };
        files.set_raft_keys(raft.clone()).expect("saved");
        let unlock = UnlockKey::generate();
        files.write(NODE_KEY_NEXT, &key, KEY_MODE).expect("an interrupted renewal");
        files.set_lock(Lock { key: Some(unlock.clone()), version: 3 }).expect("locked");
        assert!(files.read(NODE_KEY_NEXT).is_err());

        let again = CertificateFiles::in_state(directory.path());
        assert!(matches!(again.load(), Err(CaError::Locked)));
        let wrong = again.unlock(&UnlockKey::generate());
        assert!(matches!(wrong, Err(CaError::InvalidUnlockKey)));
        assert!(matches!(again.load(), Err(CaError::Locked)));
        again.unlock(&unlock).expect("the key is right");
        assert_eq!(again.load().expect("loaded").identity(), identity);
        assert_eq!((again.lock().version, again.raft_keys()), (3, raft.clone()));
        // A renewed certificate stays locked, and the log's keys are kept.
        let (key, chain) = root.issue(&identity).expect("issued");
        again.save_node(&chain, &key).expect("saved");
        let third = CertificateFiles::in_state(directory.path());
        assert!(matches!(third.load(), Err(CaError::Locked)));
        third.unlock(&unlock).expect("the key is right");
        assert_eq!(third.raft_keys(), raft);
        third.set_lock(Lock { key: None, version: 9 }).expect("no lock any more");
        CertificateFiles::in_state(directory.path()).load().expect("loaded");
    }

    #[test]
    fn loads_files_of_a_stock_engine() {
        let root = RootCa::from_pem(include_bytes!("../testdata/stock-root.crt")).expect("trusted");
        let chain = include_bytes!("../testdata/stock-manager.crt");
        let key = include_bytes!("../testdata/stock-manager.key");
        let node = NodeCertificate::from_pem_even_if_expired(chain, key, &root).expect("loaded");
        assert_eq!(node.identity().role, Role::Manager);
    }
}
