//! Key-value stores for standalone Swarm: real ones from Debian's packages, a stand-in for Consul, and Consul itself
//! where it is installed.

mod consul;
mod etcd;
mod real_consul;
mod zookeeper;

use std::fmt;
use std::time::Duration;

pub use consul::Consul;
pub use etcd::Etcd;
pub use real_consul::RealConsul;
pub use zookeeper::ZooKeeper;

/// The maximum time until a store answers after its start; one that runs on Java takes seconds.
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// A store that can be killed, and restarted with its data.
pub trait KeyStore: fmt::Debug {
    /// The store's URL for `swarm`, without a path.
    fn url(&self) -> String;

    /// Kills all servers.
    fn kill(&mut self);

    /// Deletes all data, after [`KeyStore::kill`].
    fn wipe(&mut self);

    /// Restarts the store, and waits until it answers.
    fn restart(&mut self);
}
