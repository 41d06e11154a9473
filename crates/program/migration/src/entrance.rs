//! Refuses new connections to the node's ingress ports, so that load balancers turn to other nodes in time.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::thread::sleep;
use std::time::Duration;

use anyhow::ensure;
use swarm_network::nft;

use crate::api::until;
use crate::dialog::say;

const TABLE: &str = "inet swarm-takeover";
/// Time for health checks to notice, and for open requests to end.
const GRACE: Duration = Duration::from_secs(10);
/// Time for the other nodes to learn the new daemon's address on the ingress network.
const SETTLING: Duration = Duration::from_secs(3);
/// Time for a daemon to publish its ports. A port whose service has lost its tasks never answers.
const PUBLISHING_MAX: Duration = Duration::from_secs(90);
const CONNECT_MAX: Duration = Duration::from_secs(1);

/// The ports open again by themselves, in case the command is killed and never repeated.
pub(crate) fn close(ports: &BTreeSet<u32>) {
    if ports.is_empty() {
        return;
    }
    say("Closing the ingress ports");
    let ports = ports.iter().map(u32::to_string).collect::<Vec<_>>().join(", ");
    let table = format!(
        "table {TABLE} {{
            set ports {{ type inet_service; timeout 15m; elements = {{ {ports} }}; }}
            chain refuse {{
                type filter hook prerouting priority -150;
                tcp dport @ports tcp flags & (syn | ack) == syn fib daddr type local reject with tcp reset
            }}
        }}"
    );
    match nft::apply(&(removal() + &table)) {
        Ok(()) => sleep(GRACE),
        Err(error) => say(&format!(
            "warning: requests to this node may fail: {}",
            swarm_base::log::causes(&error)
        )),
    }
}

/// A daemon is `Ready` before it has published its ports, and a firewall would drop the requests in between.
pub(crate) fn open_when_served(ports: &BTreeSet<u32>) -> swarm_network::Result<()> {
    if ports.is_empty() {
        return Ok(());
    }
    let mut silent = ports.clone();
    let served = until("the ingress ports", PUBLISHING_MAX, || {
        silent.retain(|port| !answers(*port));
        ensure!(silent.is_empty(), "no task answers on {silent:?}");
        Ok(true)
    });
    if let Err(error) = served {
        say(&format!("warning: {error:#}"));
    }
    sleep(SETTLING);
    open(ports)
}

pub(crate) fn open(ports: &BTreeSet<u32>) -> swarm_network::Result<()> {
    if ports.is_empty() { Ok(()) } else { nft::apply(&removal()) }
}

/// The host's own connections are translated before they could meet our rule.
fn answers(port: u32) -> bool {
    u16::try_from(port).is_ok_and(|port| {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        TcpStream::connect_timeout(&address, CONNECT_MAX).is_ok()
    })
}

fn removal() -> String {
    format!("add table {TABLE}\ndelete table {TABLE}\n")
}
