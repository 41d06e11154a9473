//! The keys with which stock engines encrypt their gossip and their encrypted networks.
//!
//! Each use has three keys. Engines encrypt with the second-oldest and accept all three, so nodes that learn of a
//! rotation at different times still understand each other. Mirrors SwarmKit's `manager/keymanager`.

use std::time::Duration;

use swarm_proto::v1::encryption_key::Algorithm;
use swarm_proto::v1::{Cluster, EncryptionKey};
use swarm_store::Store;
use tracing::warn;

/// The length of a key (AES-128).
const KEY_BYTES: usize = 16;
const SUBSYSTEMS: [&str; 2] = ["networking:gossip", "networking:ipsec"];
const RING_SIZE: usize = 3;
const ROTATION_INTERVAL: Duration = Duration::from_secs(12 * 3600);
/// Older clusters have fewer keys. A running engine accepts one new key at a time, so they are added at this interval.
const FILL_INTERVAL: Duration = Duration::from_secs(60);

/// Gives a new cluster its keys. The Lamport clock starts at a random value, so that the keys of a restored cluster don't
/// look older than the existing ones.
pub(crate) fn create(cluster: &mut Cluster) {
    cluster.encryption_key_lamport_clock = u64::from(rand::random::<u16>());
    (0..RING_SIZE).for_each(|_| rotate(cluster));
}

/// Rotates the keys until the future is dropped.
pub(crate) async fn run(store: Store) {
    loop {
        let count = store.view().cluster().map_or(0, |it| it.network_bootstrap_keys.len());
        let is_full = count >= RING_SIZE * SUBSYSTEMS.len();
        tokio::time::sleep(if is_full { ROTATION_INTERVAL } else { FILL_INTERVAL }).await;
        let rotated = store.update(|transaction| {
            let Some(mut cluster) = transaction.cluster().map(|it| Cluster::clone(it)) else {
                return Ok(());
            };
            rotate(&mut cluster);
            transaction.update(cluster)
        });
        if let Err(error) = rotated.await {
            warn!(%error, "failed to rotate the network keys");
        }
    }
}

/// Adds a key for each use, and removes the oldest of a full ring.
fn rotate(cluster: &mut Cluster) {
    let keys = &mut cluster.network_bootstrap_keys;
    keys.sort_by_key(|key| key.lamport_time);
    for subsystem in SUBSYSTEMS {
        let mut ring = (0..keys.len()).filter(|index| keys[*index].subsystem == subsystem);
        if let Some(oldest) = ring.next().filter(|_| 1 + ring.count() >= RING_SIZE) {
            keys.remove(oldest);
        }
        cluster.encryption_key_lamport_clock += 1;
        keys.push(EncryptionKey {
            subsystem: subsystem.to_owned(),
            algorithm: Algorithm::Aes128Gcm.into(),
            key: rand::random::<[u8; KEY_BYTES]>().to_vec(),
            lamport_time: cluster.encryption_key_lamport_clock,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn times(cluster: &Cluster) -> [Vec<u64>; 2] {
        let keys = &cluster.network_bootstrap_keys;
        assert!(keys.iter().all(|key| key.key.len() == 16));
        ["networking:gossip", "networking:ipsec"].map(|subsystem| {
            let ring = keys.iter().filter(|key| key.subsystem == subsystem);
            ring.map(|key| key.lamport_time).collect()
        })
    }

    #[test]
    fn fills_the_rings_one_key_at_a_time_and_then_replaces_the_oldest() {
        let mut cluster = Cluster::default();
        for (gossip, ipsec) in [
            (&[1][..], &[2][..]),
            (&[1, 3], &[2, 4]),
            (&[1, 3, 5], &[2, 4, 6]),
            (&[3, 5, 7], &[4, 6, 8]),
        ] {
            // A stock leader stores the keys in any order.
            cluster.network_bootstrap_keys.reverse();
            rotate(&mut cluster);
            assert_eq!(times(&cluster), [gossip, ipsec]);
        }
    }

    #[test]
    fn a_new_cluster_has_full_rings() {
        let mut cluster = Cluster::default();
        create(&mut cluster);
        assert_eq!(times(&cluster).map(|ring| ring.len()), [3, 3]);
    }
}
