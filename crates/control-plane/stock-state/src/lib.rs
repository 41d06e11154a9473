//! Reads and writes the directory `swarm` of a stopped dockerd: a node's certificate, its addresses and its Raft log.
//!
//! With these, our daemon is the same node and the same Raft member as dockerd was, and the other way round.
//!
//! `directory` puts a [`Membership`] together. `key_file` has the node's keys, `wal` and `snapshot` have etcd's files,
//! and `sealed` has the encryption that all three use. Everything here blocks.

mod directory;
mod error;
mod key_file;
mod sealed;
mod snapshot;
mod wal;

use std::net::{IpAddr, SocketAddr};

use swarm_ca::Lock;
use swarm_raft::PortableLog;

pub use directory::{hide_managers, is_member, read, write};
pub use error::Error;

/// All that makes a node a member of its swarm, whichever daemon runs it.
#[derive(Clone, PartialEq)]
pub struct Membership {
    /// Who the node is.
    pub credentials: Credentials,
    /// Where the node listens if it is a manager.
    pub listen: SocketAddr,
    /// The address that other nodes dial, if it was chosen.
    pub advertised: Option<SocketAddr>,
    /// The machine's own address towards other nodes, if it is known.
    pub local: Option<IpAddr>,
    /// The address of the data path, if it was chosen.
    pub data_path: Option<IpAddr>,
    /// The IDs and addresses of the managers.
    pub managers: Vec<(String, String)>,
    /// A manager's Raft ID and log.
    pub log: Option<(u64, PortableLog)>,
}

/// A node's certificate.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials {
    /// The roots that the node trusts, in PEM.
    pub root: Vec<u8>,
    /// The certificate and its intermediates, in PEM.
    pub chain: Vec<u8>,
    /// The plain key, in PEM.
    pub key: Vec<u8>,
    /// What locks the key on a disk.
    pub lock: Lock,
}
