//! Looks for managers at the names and addresses that the user has joined through.
//!
//! The managers list their own IP addresses. If all of them change at once, as a single manager's does, only a name leads to
//! them. An address that they don't list, such as a forwarded port, may be the only one that works. Docker forgets both.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use swarm_network::addresses::source_towards;
use tokio::net::lookup_host;
use tokio::sync::watch;

use crate::connector::Managers;
use crate::state::Record;

/// The pause between two lookups while the node has no session.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(3);

/// The addresses of `host:port` to which this machine has a route. Nodes dial these and not the name, because a manager
/// learns its public address from what they dial.
pub(crate) async fn resolve(remote: &str) -> Vec<String> {
    let found: Vec<SocketAddr> = lookup_host(remote).await.into_iter().flatten().collect();
    let routed = found.into_iter().filter(|addr| source_towards(addr.ip()).is_some());
    routed.map(|addr| addr.to_string()).collect()
}

/// Gives `managers` the present addresses: at the start, and for as long as the agent has an error instead of a session.
pub(crate) async fn follow(
    record: Arc<Record>,
    managers: Arc<Managers>,
    mut error: watch::Receiver<String>,
) {
    loop {
        let remotes = record.get().join_addrs;
        let found = join_all(remotes.iter().map(|remote| resolve(remote))).await;
        managers.set_unlisted(found.concat());
        tokio::time::sleep(LOOKUP_INTERVAL).await;
        if error.wait_for(|error| !error.is_empty()).await.is_err() {
            return;
        }
    }
}
