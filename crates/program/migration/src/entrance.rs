//! Refuses new connections to the node's ingress ports, so that load balancers turn to other nodes in time.

use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::Duration;

use swarm_network::nft;

use crate::dialog::say;

const TABLE: &str = "inet swarm-takeover";
/// Time for health checks to notice, and for open requests to end.
const GRACE: Duration = Duration::from_secs(10);
/// Time for the other nodes to learn the new daemon's address on the ingress network.
const SETTLING: Duration = Duration::from_secs(3);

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

pub(crate) fn open(ports: &BTreeSet<u32>) -> swarm_network::Result<()> {
    if ports.is_empty() {
        return Ok(());
    }
    sleep(SETTLING);
    nft::apply(&removal())
}

fn removal() -> String {
    format!("add table {TABLE}\ndelete table {TABLE}\n")
}
