//! The encryption keys on this manager's disk. The Raft log is always encrypted, and the key file is locked with the
//! cluster's unlock key, if there is one.
//!
//! ```text
//!   cluster: unlock key ──> key file locked with it ──> log key rotated, as it was stored openly or with the old key
//!                                                       the new key is pending in the file and encrypts new data,
//!                                                       log and snapshot are rewritten, the old key is removed
//! ```
//!
//! Every manager does this on its own when the cluster object changes. After a crash it continues where it stopped,
//! since both keys stay in the file until nothing on disk needs the old one. Mirrors SwarmKit's `manager.updateKEK` and
//! `RaftDEKManager`.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{RwLock, RwLockWriteGuard};
use swarm_ca::{
    CaError, CertificateFiles, Cipher, Lock, RaftKeys, Role, SEALED_FORM, SecretKey, UnlockKey,
};
use swarm_proto::v1::Cluster;
use swarm_raft::{RaftNode, SealError, Sealer};
use swarm_store::{Kind, Object as _, Store, Tables};
use swarm_transport::Renewer;
use tracing::{info, warn};

/// How long to wait before a new unlock key takes effect, so that the user can read it first. If the only manager lost
/// power before that, nobody could ever unlock it.
const READING_TIME: Duration = Duration::from_secs(2);
/// The delay before a failed write is retried.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Encrypts the log with the newest key. Decrypts records with the previous key too, while there are any on disk.
#[derive(Clone)]
pub(crate) struct LogSealer {
    keys: Arc<RwLock<Ciphers>>,
}

struct Ciphers {
    newest: Arc<Cipher>,
    previous: Option<Arc<Cipher>>,
    /// Whether the log may contain unencrypted records from older versions.
    is_plain_read: bool,
}

impl LogSealer {
    /// A sealer with the keys in the key file. Creates the first key if there is none.
    pub(crate) fn prepare(files: &CertificateFiles, raft_dir: &Path) -> Result<Self, CaError> {
        let mut keys = files.raft_keys();
        if keys.current.is_none() && keys.pending.is_none() {
            let first = Some(SecretKey::generate());
            if swarm_raft::has_log(raft_dir) {
                keys.pending = first
            } else {
                keys.current = first
            }
            files.set_raft_keys(keys.clone())?;
        }
        let cipher = |key: SecretKey| Arc::new(Cipher::new(key));
        let is_plain_read = keys.current.is_none();
        let (newest, previous) = match keys.pending {
            Some(pending) => (Some(pending), keys.current),
            None => (keys.current, None),
        };
        let newest = cipher(newest.ok_or(CaError::MalformedKey)?);
        let ciphers = Ciphers { newest, previous: previous.map(cipher), is_plain_read };
        Ok(Self { keys: Arc::new(RwLock::new(ciphers)) })
    }

    /// Encrypts new records with this key from now on.
    fn use_key(&self, key: SecretKey) {
        let mut keys = self.write();
        let next = Arc::new(Cipher::new(key));
        keys.previous = Some(std::mem::replace(&mut keys.newest, next));
    }

    /// Drops the previous key, which nothing on disk needs any more.
    fn drop_previous(&self) {
        let mut keys = self.write();
        keys.previous = None;
        keys.is_plain_read = false;
    }

    fn write(&self) -> RwLockWriteGuard<'_, Ciphers> {
        self.keys.write()
    }
}

impl Sealer for LogSealer {
    fn seal(&self, plain: Vec<u8>) -> Vec<u8> {
        let newest = self.keys.read().newest.clone();
        newest.seal(&plain)
    }

    fn open(&self, sealed: &[u8]) -> Result<Vec<u8>, SealError> {
        let keys = self.keys.read();
        if keys.is_plain_read && sealed.first() != Some(&SEALED_FORM) {
            return Ok(sealed.to_vec());
        }
        let mut known = [Some(&keys.newest), keys.previous.as_ref()].into_iter().flatten();
        known.find_map(|cipher| cipher.open(sealed)).ok_or(SealError::UnknownKey)
    }
}

/// Keeps the key file in line with the cluster object.
pub(crate) struct KeyManager {
    pub(crate) store: Store,
    pub(crate) files: CertificateFiles,
    pub(crate) raft: RaftNode,
    pub(crate) sealer: LogSealer,
    pub(crate) renewer: Renewer,
}

impl KeyManager {
    /// Watches the cluster object until the future is dropped.
    pub(crate) async fn run(self) {
        let (mut tables, mut watch) = self.store.view_and_watch(&[Kind::Cluster]);
        loop {
            if self.is_getting_a_new_key(&tables) {
                tokio::time::sleep(READING_TIME).await;
                tables = self.store.view();
            }
            match self.apply(tables.cluster().map(AsRef::as_ref)).await {
                Ok(()) => tables = watch.next().await.tables,
                Err(error) => {
                    warn!(%error, "failed to change the keys on this manager's disk");
                    tokio::time::sleep(RETRY_INTERVAL).await;
                    tables = self.store.view();
                }
            }
        }
    }

    fn is_getting_a_new_key(&self, tables: &Tables) -> bool {
        let wanted = tables.cluster().map(|cluster| lock_of(cluster));
        wanted
            .is_some_and(|wanted| wanted.key.is_some() && self.files.lock().is_replaced_by(&wanted))
    }

    async fn apply(&self, cluster: Option<&Cluster>) -> Result<(), CaError> {
        let current = self.files.lock();
        let mut keys = self.files.raft_keys();
        if let Some(wanted) = cluster.map(lock_of).filter(|wanted| current.is_replaced_by(wanted)) {
            let is_locked = wanted.key.is_some();
            info!(locked = is_locked, version = wanted.version, "this manager's lock is changing");
            keys.needs_rotation |= is_locked;
            self.files.set_lock_and_raft_keys(wanted, keys.clone())?;
            if current.key.is_none() {
                // Until now the TLS key was stored unencrypted on disk.
                self.renewer.renew_now();
            }
        }
        while keys.needs_rotation || keys.pending.is_some() {
            self.rotate(keys).await?;
            keys = self.files.raft_keys();
        }
        Ok(())
    }

    /// Rotates the log's key, or continues an interrupted rotation.
    async fn rotate(&self, keys: RaftKeys) -> Result<(), CaError> {
        // An interrupted rotation is finished with its original key. That key may have been stored openly, so another
        // rotation may have to follow.
        let needs_another_rotation = keys.pending.is_some() && keys.needs_rotation;
        let pending = match keys.pending {
            Some(pending) => pending,
            None => {
                let pending = SecretKey::generate();
                let next = RaftKeys {
                    current: keys.current,
                    pending: Some(pending.clone()),
                    needs_rotation: false,
                };
                self.files.set_raft_keys(next)?;
                self.sealer.use_key(pending.clone());
                pending
            }
        };
        match self.raft.reseal().await {
            Ok(Ok(_)) => {}
            Ok(Err(error)) => {
                warn!(%error, "failed to re-encrypt the log, retrying");
                return Err(CaError::Unsealed);
            }
            // The member has stopped. The next start continues.
            Err(_) => return Err(CaError::Unsealed),
        }
        let next = RaftKeys {
            current: Some(pending),
            pending: None,
            needs_rotation: needs_another_rotation,
        };
        self.files.set_raft_keys(next)?;
        self.sealer.drop_previous();
        info!("the Raft log is sealed with a new key");
        Ok(())
    }
}

/// The lock of the cluster's managers.
pub(crate) fn lock_of(cluster: &Cluster) -> Lock {
    let key = cluster.unlock_keys.iter().find(|key| key.subsystem == Role::Manager.as_str());
    let key = key.and_then(|key| SecretKey::from_slice(&key.key)).map(UnlockKey);
    Lock { key, version: cluster.version() }
}
