//! The order in which waiting tasks get a host port: first the tasks of the service that had the port last, and among
//! these the newest version.
//!
//! While a service replaces a task, in an update or after a failure, its port is free for a moment. Another service
//! that waits for the port must not take it then.

use std::cmp::Reverse;
use std::sync::Arc;

use swarm_proto::v1::Task;
use swarm_store::Tables;

use crate::demand::{Demand, host_ports};

/// The last time that a service had one of the ports it waits for, in seconds and nanoseconds, and the version of its
/// specification; the latest comes first.
pub(crate) type Claim = Reverse<(Option<(i64, i32)>, Option<u64>)>;

/// The place of a group in this order.
pub(crate) fn claim(tables: &Tables, demand: &Demand) -> Claim {
    if demand.host_ports.is_empty() {
        return Reverse((None, None));
    }
    let had = |task: &&Arc<Task>| {
        let ports = task.endpoint.as_ref().map_or_default(host_ports);
        !task.node_id.is_empty() && !ports.is_disjoint(&demand.host_ports)
    };
    let tasks = tables.tasks_by_service(&demand.service.service_id).filter(had);
    let seen = tasks.filter_map(|task| task.status.as_ref()?.timestamp.as_ref());
    Reverse((seen.map(|seen| (seen.seconds, seen.nanos)).max(), demand.service.spec_version))
}
