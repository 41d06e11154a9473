//! The files of dockerd's directory `swarm`.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use swarm_base::file::{self, Durability};
use swarm_ca::{NodeCertificate, RootCa, SecretKey, UnlockKey};
use swarm_proto::v1::RaftMember;
use swarm_raft::PortableLog;

use crate::key_file::KeyFile;
use crate::{Credentials, Error, Membership, error, snapshot, wal};

const ADDRESSES: &str = "docker-state.json";
const MANAGERS: &str = "state.json";
/// See [`hide_managers`].
const HIDDEN_MANAGERS: &str = "state.json.hidden";
const ROOT: &str = "certificates/swarm-root-ca.crt";
const CHAIN: &str = "certificates/swarm-node.crt";
const KEY: &str = "certificates/swarm-node.key";
const WAL: &str = "raft/wal-v3-encrypted";
const SNAPSHOTS: &str = "raft/snap-v3-encrypted";

/// The other fields of this file only matter when a swarm is created.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Addresses {
    #[serde(rename = "LocalAddr")]
    local: String,
    #[serde(rename = "RemoteAddr")]
    remote: String,
    #[serde(rename = "ListenAddr")]
    listen: String,
    #[serde(rename = "AdvertiseAddr")]
    advertised: String,
    #[serde(rename = "DataPathAddr")]
    data_path: String,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Manager {
    node_id: String,
    addr: String,
}

/// Whether a dockerd that starts with this directory is in a swarm.
pub fn is_member(directory: &Path) -> bool {
    [ADDRESSES, CHAIN].iter().all(|name| directory.join(name).exists())
}

/// Reads a membership, and changes nothing.
pub fn read(directory: &Path, unlock: Option<&UnlockKey>) -> Result<Membership, Error> {
    let key_path = directory.join(KEY);
    let KeyFile { key, lock, log_keys } = KeyFile::decode(&load(&key_path)?, unlock, &key_path)?;
    let (root, chain) = (load(&directory.join(ROOT))?, load(&directory.join(CHAIN))?);
    let addresses: Addresses = load_json(&directory.join(ADDRESSES))?;
    let path = [MANAGERS, HIDDEN_MANAGERS]
        .map(|name| directory.join(name))
        .into_iter()
        .find(|path| path.exists());
    let known: Option<Vec<Manager>> = path.map_or(Ok(None), |path| load_json(&path))?;
    let mut managers: Vec<_> =
        known.into_iter().flatten().map(|it| (it.node_id, it.addr)).collect();
    if managers.is_empty() && !addresses.remote.is_empty() {
        managers.push((String::new(), addresses.remote));
    }
    Ok(Membership {
        credentials: Credentials { root, chain, key, lock },
        listen: addresses.listen.parse().map_err(|_| Error::Damaged(directory.join(ADDRESSES)))?,
        advertised: addresses.advertised.parse().ok(),
        local: addresses.local.parse().ok(),
        data_path: addresses.data_path.parse().ok(),
        managers,
        log: read_log(directory, &log_keys)?,
    })
}

fn read_log(directory: &Path, keys: &[SecretKey]) -> Result<Option<(u64, PortableLog)>, Error> {
    let files = list(&directory.join(WAL), wal::EXTENSION)?;
    if files.is_empty() {
        return Ok(None);
    }
    let newest = list(&directory.join(SNAPSHOTS), snapshot::EXTENSION)?.pop();
    let snapshot =
        newest.map(|path| snapshot::decode(&load(&path)?, keys).ok_or(Error::Damaged(path)));
    let mut reader = wal::Reader::new(snapshot.transpose()?, keys);
    for path in files {
        reader.add_file(&load(&path)?).ok_or(Error::Damaged(path))?;
    }
    reader.finish().map(Some).ok_or_else(|| Error::Damaged(directory.join(WAL)))
}

/// Writes a membership to a directory that does not exist.
pub fn write(directory: &Path, membership: &Membership) -> Result<(), Error> {
    let Membership { credentials, managers, .. } = membership;
    let Credentials { root, chain, key, lock } = credentials.clone();
    let invalid_key = || Error::Damaged(directory.join(KEY));
    let mut log_keys = Vec::new();
    if let Some((raft_id, log)) = &membership.log {
        let certificate = RootCa::from_pem(&root)
            .and_then(|root| NodeCertificate::from_pem_even_if_expired(&chain, &key, &root));
        let node_id = certificate.map_err(|_| invalid_key())?.identity().node_id.clone();
        let addr = text(membership.advertised);
        let member = RaftMember { raft_id: *raft_id, node_id, addr, ..RaftMember::default() };
        log_keys.push(write_log(directory, &member, log)?);
    }
    save(&directory.join(ROOT), &root)?;
    save(&directory.join(CHAIN), &chain)?;
    save(&directory.join(KEY), &KeyFile { key, lock, log_keys }.encode().ok_or_else(invalid_key)?)?;
    let known = managers.iter().cloned().map(|(node_id, addr)| Manager { node_id, addr });
    save_json(&directory.join(MANAGERS), &known.collect::<Vec<_>>())?;
    let addresses = Addresses {
        local: text(membership.local),
        remote: text(managers.first().map(|(_, addr)| addr)),
        listen: membership.listen.to_string(),
        advertised: text(membership.advertised),
        data_path: text(membership.data_path),
    };
    save_json(&directory.join(ADDRESSES), &addresses)
}

/// Makes the agent of a stopped manager wait for its own manager at the next start. If the agent got its tasks from
/// another one first, dockerd would not count as active yet, and would reject those with overlay networks. The agent's
/// first session restores the list.
pub fn hide_managers(directory: &Path) -> Result<(), Error> {
    let path = directory.join(MANAGERS);
    if list(&directory.join(WAL), wal::EXTENSION)?.is_empty() || !path.exists() {
        return Ok(());
    }
    fs::rename(&path, directory.join(HIDDEN_MANAGERS)).map_err(error::file(&path))
}

/// Returns the new key of the log.
fn write_log(directory: &Path, member: &RaftMember, log: &PortableLog) -> Result<SecretKey, Error> {
    let key = SecretKey::generate();
    if let Some(snapshot) = &log.snapshot {
        let path = directory.join(SNAPSHOTS).join(snapshot::file_name(snapshot));
        save(&path, &snapshot::encode(snapshot, &key))?;
    }
    save(&directory.join(WAL).join(wal::FIRST_FILE), &wal::encode(member, log, &key))?;
    Ok(key)
}

fn text(value: Option<impl ToString>) -> String {
    value.map_or_default(|value| value.to_string())
}

/// The files with this extension, by name.
fn list(directory: &Path, extension: &str) -> Result<Vec<PathBuf>, Error> {
    let entries = match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        other => other.map_err(error::file(directory))?,
    };
    let paths: io::Result<Vec<_>> = entries.map(|entry| Ok(entry?.path())).collect();
    let mut paths = paths.map_err(error::file(directory))?;
    paths.retain(|path| path.extension().is_some_and(|it| it == extension));
    paths.sort();
    Ok(paths)
}

fn load(path: &Path) -> Result<Vec<u8>, Error> {
    fs::read(path).map_err(error::file(path))
}

fn load_json<T: DeserializeOwned>(path: &Path) -> Result<T, Error> {
    serde_json::from_slice(&load(path)?).map_err(|_| Error::Damaged(path.to_owned()))
}

fn save_json(path: &Path, value: &impl Serialize) -> Result<(), Error> {
    save(path, &serde_json::to_vec(value).map_err(io::Error::from).map_err(error::file(path))?)
}

fn save(path: &Path, content: &[u8]) -> Result<(), Error> {
    let parent = path.parent().unwrap_or(path);
    DirBuilder::new().recursive(true).mode(0o700).create(parent).map_err(error::file(parent))?;
    file::replace(path, content, 0o600, Durability::Synced).map_err(error::file(path))
}
