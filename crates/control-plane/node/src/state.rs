//! The membership's state that survives restarts of the daemon.

use std::fs::{self, DirBuilder};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use swarm_agent::TunnelAddress;
use swarm_base::file::{self, Durability};
use swarm_blocking::aside;
use swarm_mixed_overlay::Addresses;
use tokio::sync::watch;

/// The format that this build writes. It refuses files in other formats.
const FORMAT_VERSION: u32 = 1;

/// A membership on disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SavedMembership {
    version: u32,
    /// Where a manager listens, `ip:port`.
    pub(crate) listen_addr: String,
    /// The address that other nodes dial, `ip:port`; empty if unknown.
    pub(crate) advertise_addr: String,
    /// The interface that had this address; empty if this machine does not have the address (behind a NAT, for
    /// example).
    #[serde(default)]
    pub(crate) advertise_interface: String,
    /// The data path's address; empty for the advertised one.
    pub(crate) data_path_addr: String,
    /// The interface that had the data path's address; empty if this machine does not have the address.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) data_path_interface: String,
    /// Whether the node has chosen its addresses itself. Other nodes may then also use that of its NAT.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_address_detected: bool,
    /// The address of that NAT, as last seen or reached by other nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) seen_address: Option<IpAddr>,
    /// Where the node belongs, while it advertises another interface because its own had no address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) home: Option<Home>,
    /// The first manager's Raft ID until the cluster exists. If the daemon ends before that, the next start deletes the
    /// membership, since no node can depend on it yet. Otherwise 0, as a Raft ID is stored beside its log.
    pub(crate) raft_id: u64,
    /// The last known managers: node ID and `ip:port`.
    pub(crate) managers: Vec<(String, String)>,
    /// What the user has joined through, `host:port`, as long as the managers don't list it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) join_addrs: Vec<String>,
    /// Whether this manager still has to drop all others. After a crash the next start does it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) force_new_cluster: bool,
}

/// An address that a node returns to as soon as its machine has it again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Home {
    pub(crate) address: IpAddr,
    /// The node also returns to another address of this interface. Empty if the user has chosen the node's present address.
    pub(crate) interface: String,
}

impl SavedMembership {
    pub(crate) fn new(listen_addr: String, advertise_addr: String, data_path_addr: String) -> Self {
        Self {
            version: FORMAT_VERSION,
            listen_addr,
            advertise_addr,
            advertise_interface: String::new(),
            data_path_addr,
            data_path_interface: String::new(),
            is_address_detected: false,
            seen_address: None,
            home: None,
            raft_id: 0,
            managers: Vec::new(),
            join_addrs: Vec::new(),
            force_new_cluster: false,
        }
    }

    pub(crate) fn addresses(&self) -> Addresses {
        let ip = |address: &str| address.parse().ok().map(|address: SocketAddr| address.ip());
        Addresses {
            listen: ip(&self.listen_addr),
            advertised: ip(&self.advertise_addr),
            data_path: self.tunnel_address().parse().ok(),
        }
    }

    fn described(&self) -> TunnelAddress {
        let own = self.tunnel_address();
        TunnelAddress { own, is_detected: self.is_address_detected, seen: self.seen_address }
    }

    /// The data path's address, or else the advertised one; empty if neither is known.
    pub(crate) fn tunnel_address(&self) -> String {
        match self.advertise_addr.parse::<SocketAddr>() {
            Ok(advertised) if self.data_path_addr.is_empty() => advertised.ip().to_string(),
            _ => self.data_path_addr.clone(),
        }
    }
}

/// The directory of a node's swarm state, with Docker's layout: `certificates`, `raft`, `worker` and the state file.
#[derive(Debug, Clone)]
pub(crate) struct StateDirectory {
    root: PathBuf,
}

impl StateDirectory {
    pub(crate) fn new(root: &Path) -> Self {
        Self { root: root.to_owned() }
    }

    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    pub(crate) fn raft(&self) -> PathBuf {
        self.root.join("raft")
    }

    pub(crate) fn worker(&self) -> PathBuf {
        self.root.join("worker").join("tasks")
    }

    fn file(&self) -> PathBuf {
        self.root.join("state.json")
    }

    /// The membership. None if the node is not a member.
    pub(crate) fn load(&self) -> io::Result<Option<SavedMembership>> {
        let text = match fs::read(self.file()) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(self.failed("reading", &error)),
        };
        let saved: SavedMembership = serde_json::from_slice(&text).map_err(|error| {
            io::Error::other(format!("{} is damaged: {error}", self.file().display()))
        })?;
        if saved.version != FORMAT_VERSION {
            return Err(io::Error::other(format!(
                "{} has format version {}, and this daemon reads {FORMAT_VERSION}",
                self.file().display(),
                saved.version
            )));
        }
        Ok(Some(saved))
    }

    /// Replaces the membership on disk. It is durable when this returns.
    pub(crate) fn save(&self, saved: &SavedMembership) -> io::Result<()> {
        aside(|| self.write(saved)).map_err(|error| self.failed("writing", &error))
    }

    fn write(&self, saved: &SavedMembership) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.root)?;
        let text = serde_json::to_vec_pretty(saved)?;
        // Every start saves the membership, and a node with a full disk must still return to its swarm.
        if fs::read(self.file()).is_ok_and(|stored| stored == text) {
            return file::sync_parent(&self.file());
        }
        file::replace(&self.file(), &text, 0o600, Durability::Synced)
    }

    /// The I/O error with the file's name, as `docker info` shows it.
    fn failed(&self, what: &str, error: &io::Error) -> io::Error {
        io::Error::new(error.kind(), format!("{what} {}: {error}", self.file().display()))
    }

    /// Deletes the membership and all its state. Removes the state file first, so that a crash leaves nothing that
    /// looks like a membership.
    pub(crate) fn clear(&self) -> io::Result<()> {
        match fs::remove_file(self.file()) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        match fs::remove_dir_all(&self.root) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }
}

/// The running membership's state, shared by its components. Changes are also written to disk.
#[derive(Debug)]
pub(crate) struct Record {
    directory: StateDirectory,
    /// Never locked during a flush, since the agent and the API read it.
    saved: Mutex<SavedMembership>,
    /// Held while the state changes, so that the file and the memory change in the same order.
    changing: Mutex<()>,
    data_path_addr: watch::Sender<TunnelAddress>,
}

impl Record {
    pub(crate) fn new(directory: StateDirectory, saved: SavedMembership) -> Self {
        let data_path_addr = watch::Sender::new(saved.described());
        Self { directory, saved: Mutex::new(saved), changing: Mutex::default(), data_path_addr }
    }

    /// The address at which other nodes reach this one's tunnels.
    pub(crate) fn data_path_addr(&self) -> watch::Receiver<TunnelAddress> {
        self.data_path_addr.subscribe()
    }

    /// Makes the agent register again, and with that set up its tunnels anew.
    pub(crate) fn renew_tunnels(&self) {
        self.data_path_addr.send_modify(|_| {});
    }

    pub(crate) fn get(&self) -> SavedMembership {
        self.saved().clone()
    }

    /// Changes the state in memory and on disk. The change in memory stays even if the disk fails.
    pub(crate) fn change(&self, change: impl FnOnce(&mut SavedMembership)) -> io::Result<()> {
        let _changing = self.changing.try_lock().unwrap_or_else(|| aside(|| self.changing.lock()));
        let mut saved = self.saved();
        let before = saved.clone();
        change(&mut saved);
        // Another seen address alone waits for the next registration.
        self.data_path_addr.send_if_modified(|described| {
            std::mem::replace(described, saved.described()).own != described.own
        });
        let changed = saved.clone();
        drop(saved);
        if changed == before { Ok(()) } else { self.directory.save(&changed) }
    }

    // After a panic a change may be incomplete in memory, but it is not on disk.
    fn saved(&self) -> MutexGuard<'_, SavedMembership> {
        self.saved.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comes_back_as_saved_and_refuses_other_formats() {
        let root = tempfile::tempdir().expect("a directory");
        let directory = StateDirectory::new(&root.path().join("swarm"));
        assert_eq!(directory.load().expect("none yet"), None);
        let mut saved =
            SavedMembership::new("0.0.0.0:2377".into(), "10.0.0.1:2377".into(), "".into());
        saved.managers.push(("n1".into(), "10.0.0.1:2377".into()));
        directory.save(&saved).expect("saved");
        assert_eq!(directory.load().expect("loaded"), Some(saved.clone()));
        saved.version = 2;
        directory.save(&saved).expect("saved");
        assert!(directory.load().unwrap_err().to_string().contains("format version 2"));
        fs::create_dir(directory.root().join("state.json.partial"))
            .expect("a directory in the way");
        directory.save(&saved).expect("nothing to write");
        saved.managers.clear();
        let refused = directory.save(&saved).unwrap_err().to_string();
        assert!(
            refused.starts_with(&format!("writing {}: ", directory.file().display())),
            "{refused}"
        );
        directory.clear().expect("cleared");
        assert_eq!(directory.load().expect("none again"), None);
        directory.clear().expect("cleared twice");
    }
}
