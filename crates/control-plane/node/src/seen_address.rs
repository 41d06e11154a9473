//! Learns the address that a NAT gives this node, and keeps it for the node's description.
//!
//! ```text
//!   a worker:  its session message says from which address the managers see it
//!   a manager: the other nodes' requests say which address they have dialled
//! ```
//!
//! Only a node that has chosen a private address itself looks for another one.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use swarm_base::is_public;
use swarm_network::addresses::{AddressCache, HostAddress, host_addresses};
use tokio::sync::mpsc;
use tracing::{info, warn};

use crate::address_moves::interface_of;
use crate::state::{Record, SavedMembership};

/// A manager keeps an address that nodes have dialled within this time, so that it does not alternate between two.
const IN_USE: Duration = Duration::from_secs(30);

/// Remembers from which address the managers see this worker. They know it already, so it does not register again.
pub(crate) fn note_session(record: &Record, address: &str) {
    let saved = record.get();
    if let Ok(address) = address.parse()
        && is_better(&saved, address, false)
        && host_addresses().is_ok_and(|host| is_foreign(address, &host))
    {
        save(record, address);
    }
}

/// Follows the addresses under which other nodes call this node's manager.
pub(crate) async fn follow_calls(record: Arc<Record>, mut dialled: mpsc::Receiver<IpAddr>) {
    let mut addresses = AddressCache::open();
    let mut used_at = None::<Instant>;
    while let Some(address) = dialled.recv().await {
        let is_in_use = used_at.is_some_and(|at| at.elapsed() < IN_USE);
        if is_better(&record.get(), address, is_in_use)
            && addresses.get().await.is_ok_and(|host| is_foreign(address, host))
        {
            save(&record, address);
            record.renew_tunnels();
        }
        if record.get().seen_address == Some(address) {
            used_at = Some(Instant::now());
        }
    }
}

fn save(record: &Record, address: IpAddr) {
    info!(%address, "other nodes know this one under the address of a NAT");
    if let Err(error) = record.change(|saved| saved.seen_address = Some(address)) {
        warn!(%error, "failed to save that address");
    }
}

/// Whether `address` should replace the one that the node knows.
fn is_better(saved: &SavedMembership, address: IpAddr, is_known_in_use: bool) -> bool {
    let Ok(own) = saved.tunnel_address().parse::<IpAddr>() else { return false };
    if !saved.is_address_detected || is_public(own) || address == own {
        return false;
    }
    match saved.seen_address {
        Some(known) if is_public(known) != is_public(address) => is_public(address),
        Some(known) => known != address && !is_known_in_use,
        None => true,
    }
}

fn is_foreign(address: IpAddr, host: &[HostAddress]) -> bool {
    !address.is_loopback() && !address.is_unspecified() && interface_of(address, host).is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_public_address_wins_and_one_in_use_stays() {
        let (private, old, new) = ("10.0.0.5", "192.0.2.1", "192.0.2.2");
        for (own, is_detected, known, is_in_use, address, expect) in [
            (private, true, "", false, new, true),
            (private, true, "", false, private, false),
            (private, false, "", false, new, false),
            (old, true, "", false, new, false),
            (private, true, old, false, new, true),
            (private, true, old, true, new, false),
            (private, true, old, false, old, false),
            (private, true, old, false, "10.0.0.1", false),
            (private, true, "10.0.0.1", true, new, true),
        ] {
            let mut saved = SavedMembership::new(String::new(), String::new(), own.into());
            saved.is_address_detected = is_detected;
            saved.seen_address = known.parse().ok();
            let found = is_better(&saved, address.parse().expect("an address"), is_in_use);
            assert_eq!(found, expect, "{own} {known} {address}");
        }
    }
}
