//! The users' records in the store, and the state of their credentials.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use prost::Message as _;
use swarm_ca::RootDigest;
use swarm_proto::users::User;
use swarm_store::{Tables, USERS, Write};

/// A manager reads all users when a client connects to an IP address, and a restore changes all in one transaction.
pub const USERS_MAX: usize = 1000;

/// Whether a user's credentials work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    /// They work.
    Active,
    /// They work until the rotation of the root is complete.
    Rotating,
    /// They are of an earlier root.
    Rotated,
    /// Their time is over.
    Expired,
    /// The swarm was restored, and nobody has confirmed the user since.
    Suspended,
}

impl State {
    /// The state of this user's credentials.
    pub fn of(user: &User, tables: &Tables, now: SystemTime) -> Self {
        let root = tables.cluster().and_then(|cluster| cluster.root_ca.as_ref());
        let has_signed =
            |certificate: &[u8]| RootDigest::of(certificate).to_hex() == user.root_digest;
        let is_of_current = root.is_some_and(|root| has_signed(&root.ca_cert));
        let is_of_next =
            root.and_then(|root| Some(has_signed(&root.root_rotation.as_ref()?.ca_cert)));
        if !is_of_current && is_of_next != Some(true) {
            Self::Rotated
        } else if now >= expiry(user) {
            Self::Expired
        } else if user.is_suspended {
            Self::Suspended
        } else if is_of_next == Some(false) {
            Self::Rotating
        } else {
            Self::Active
        }
    }

    /// The state's name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Rotating => "rotating",
            Self::Rotated => "rotated",
            Self::Expired => "expired",
            Self::Suspended => "suspended",
        }
    }
}

/// When a user's credentials expire.
pub fn expiry(user: &User) -> SystemTime {
    let expiry = SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(user.expires_at));
    expiry.unwrap_or(SystemTime::UNIX_EPOCH)
}

/// Whether the swarm has ever had a user. Until then, managers neither open their API to users nor keep an audit log.
pub fn are_in_use(tables: &Tables) -> bool {
    USERS.is_defined(tables)
}

/// The user with this name.
pub fn get(tables: &Tables, name: &str) -> Option<User> {
    User::decode(USERS.get(tables, name)?).ok()
}

/// All users, in the order of their names.
pub fn all(tables: &Tables) -> Vec<User> {
    USERS.all(tables).into_iter().filter_map(|payload| User::decode(payload).ok()).collect()
}

/// The writes that create or replace these users.
pub fn put(tables: &Tables, users: impl IntoIterator<Item = User>) -> Vec<Write> {
    let by_name: BTreeMap<_, _> = users.into_iter().map(|user| (user.name.clone(), user)).collect();
    USERS.put_all(tables, &by_name)
}

/// The write that removes a user.
pub fn remove(name: &str) -> Write {
    Write::DeleteResource(USERS.id(name))
}

/// The writes for a store that may have lost its latest changes, and with them the removal of any user.
pub fn suspend_all(tables: &Tables) -> Vec<Write> {
    put(tables, all(tables).into_iter().map(|user| User { is_suspended: true, ..user }))
}
