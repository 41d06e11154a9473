//! Certificates that nothing renews: the swarm's root, and those of the connection to the API.

use std::time::Duration;

use swarm_base::log::rfc3339;
use swarm_client::objects::Time;

use crate::finding::{Finding, Kind};
use crate::snapshot::Snapshot;

const WARNING_BEFORE: Duration = Duration::from_hours(30 * 24);
const CRITICAL_BEFORE: Duration = Duration::from_hours(7 * 24);

pub(super) fn expiring(snapshot: &Snapshot) -> Vec<Finding> {
    let now = snapshot.info.system_time;
    let examine = |what: &str, end| {
        let left = Time(end).since(now);
        let verb = if left.is_zero() { "expired" } else { "expires" };
        let finding =
            Finding::new(Kind::Certificate, "", format!("{what} {verb} at {}", rfc3339(end?)));
        (left < WARNING_BEFORE).then(|| finding.critical_if(left < CRITICAL_BEFORE))
    };
    let root =
        swarm_ca::certificate_expiry(snapshot.info.swarm.cluster.tls_info.trust_root.as_bytes());
    let root = examine("the swarm's root certificate", root).map(|finding| {
        finding
            .because("without it, nodes refuse each other")
            .remedy("to replace it", "docker swarm ca --rotate")
    });
    let server =
        examine("the certificate of this daemon's API", snapshot.expiry.server).map(|finding| {
            finding.because("without it, clients refuse the daemon").remedy(
                "after you have replaced the file of --tlscert on the node",
                "systemctl restart swarm",
            )
        });
    let client = examine("your client certificate", snapshot.expiry.client)
        .map(|finding| finding.because("the daemon will refuse you until its CA signs a new one"));
    [root, server, client].into_iter().flatten().collect()
}
