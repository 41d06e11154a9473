//! Keeps a node working when its machine's addresses change. It looks at them when the daemon starts, and periodically
//! afterwards. `address_moves` decides.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use swarm_network::addresses::{AddressCache, host_addresses};
use tracing::{info, warn};

use crate::address_moves::{follow, follow_at_start, interface_of, lost};
use crate::addresses::Addresses;
use crate::manager_supervisor::ManagerSupervisor;
use crate::options::NodeConfig;
use crate::state::{Record, SavedMembership};

/// How often a running node checks its address. The move must be complete before the managers mark the node as down,
/// after 3 s.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Updates the saved addresses before the membership starts.
pub(crate) fn update_at_start(saved: &mut SavedMembership, config: &NodeConfig) {
    let Ok(host) = host_addresses() else { return };
    let before = saved.clone();
    follow_at_start(saved, &host, &config.default_advertise, &(config.managed_subnets)());
    log_moves(&before, saved);
    if lost(saved, &host).is_some() {
        warn!(
            addr = saved.advertise_addr,
            interface = saved.advertise_interface,
            "this machine does not have the advertised address, and waits for its interface; name another address with --swarm-default-advertise-addr"
        );
    }
}

/// Waits until the interface of a lost address has one again. Never returns if no address is lost.
pub(crate) async fn interface_returns(saved: &SavedMembership) {
    let is_waiting = || {
        let mut saved = saved.clone();
        host_addresses().is_ok_and(|host| {
            follow(&mut saved, &host);
            lost(&saved, &host).is_some()
        })
    };
    if !is_waiting() {
        return std::future::pending().await;
    }
    while is_waiting() {
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Watches the interfaces' addresses and never returns.
pub(crate) async fn watch(record: Arc<Record>, supervisor: Arc<ManagerSupervisor>) {
    let mut missing = None;
    let mut addresses = AddressCache::open();
    loop {
        if let Ok(host) = addresses.get().await {
            let before = record.get();
            if let Err(error) = record.change(|saved| follow(saved, host)) {
                warn!(%error, "failed to save the new address");
            }
            let saved = record.get();
            log_moves(&before, &saved);
            if saved.advertise_addr != before.advertise_addr {
                supervisor.address_changed();
            }
            // Tunnels that were set up without their interface may have the wrong MTU.
            let tunnels: Option<IpAddr> = saved.tunnel_address().parse().ok();
            let is_missing = tunnels.is_some_and(|address| interface_of(address, host).is_empty());
            if !is_missing && missing.is_some() && missing == tunnels {
                record.renew_tunnels();
            }
            missing = tunnels.filter(|_| is_missing);
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

fn log_moves(before: &SavedMembership, now: &SavedMembership) {
    if before.advertise_addr != now.advertise_addr {
        info!(
            from = before.advertise_addr,
            to = now.advertise_addr,
            "this node's address has changed"
        );
    }
    if before.data_path_addr != now.data_path_addr {
        info!(
            from = before.data_path_addr,
            to = now.data_path_addr,
            "the address of this node's data path has changed"
        );
    }
}

/// A membership at these addresses. It records their interfaces, so that the node can follow a change.
pub(crate) fn membership_at(addresses: &Addresses) -> SavedMembership {
    let mut saved = SavedMembership::new(
        addresses.listen.to_string(),
        addresses.advertise.map_or_default(|address| address.to_string()),
        addresses.data_path.map_or_default(|address| address.to_string()),
    );
    let host = host_addresses().unwrap_or_default();
    let interface =
        |address: Option<IpAddr>| address.map_or_default(|address| interface_of(address, &host));
    saved.advertise_interface = interface(addresses.advertise.map(|address| address.ip()));
    saved.data_path_interface = interface(addresses.data_path);
    saved.is_address_detected = addresses.is_detected;
    saved
}
