//! What each endpoint is to its service.
//!
//! Planning a service takes time for each of its tasks. A task passes through several states as it starts and stops,
//! and most of these steps leave the service as it is.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use swarm_proto::id::ServiceId;

use super::Plan;
use crate::local::service_recipient;
use crate::node_number::NodeNumber;
use crate::view::Part;

/// The tasks of a network's services by address, as they were last planned.
#[derive(Debug, Default)]
pub(crate) struct Members(BTreeMap<Ipv4Addr, Member>);

/// All that a service's virtual IP and DNS records need to know of a task.
#[derive(Debug)]
struct Member {
    service: ServiceId,
    node: NodeNumber,
    has_started: bool,
    is_starting: bool,
    is_serving: bool,
    is_replica: bool,
}

impl Member {
    /// The task's service and node, if the task gets connections.
    fn backend(&self) -> Option<(&ServiceId, NodeNumber)> {
        self.is_serving.then_some((&self.service, self.node))
    }

    /// The task's service and node, if the task is among `tasks.SERVICE` whether or not it gets connections.
    fn replica(&self) -> Option<(&ServiceId, NodeNumber)> {
        self.is_replica.then_some((&self.service, self.node))
    }

    /// The task's service and node, if the task gets connections while no other does.
    fn substitute(&self) -> Option<(&ServiceId, NodeNumber)> {
        self.is_starting.then_some((&self.service, self.node))
    }

    /// The task's service, if the task has started.
    fn started(&self) -> Option<&ServiceId> {
        self.has_started.then_some(&self.service)
    }
}

impl Members {
    /// Follows the changes of some parts, and adds the parts of services that these changes outdate.
    pub(crate) fn follow(&mut self, plan: &Plan<'_>, parts: &mut BTreeSet<Part>) {
        let mut outdated = Vec::new();
        for part in parts.iter() {
            let Part::Endpoint(address) = *part else { continue };
            let before = self.0.remove(&address);
            let now = plan.member(address);
            let versions = || before.iter().chain(&now);
            let is_backend_changed =
                before.as_ref().and_then(Member::backend) != now.as_ref().and_then(Member::backend);
            // Published ports depend on more of a task's record, such as its own ports.
            if is_backend_changed || plan.definition.is_ingress {
                for (service, _) in versions().filter_map(Member::backend) {
                    outdated.push(Part::Service(service.clone()));
                }
            }
            if before.as_ref().and_then(Member::replica) != now.as_ref().and_then(Member::replica) {
                let replicas = versions().filter_map(Member::replica);
                outdated.extend(replicas.map(|(service, _)| Part::Service(service.clone())));
            }
            let is_start_changed =
                before.as_ref().and_then(Member::started) != now.as_ref().and_then(Member::started);
            let is_substitute_changed = before.as_ref().and_then(Member::substitute)
                != now.as_ref().and_then(Member::substitute);
            // The address may have gone to a task of the same service on another node.
            let is_moved = before.as_ref().map(|it| it.node) != now.as_ref().map(|it| it.node);
            if is_start_changed || is_substitute_changed || is_moved {
                let concerned = versions().filter(|it| {
                    (it.has_started || it.is_starting)
                        && plan.depends_on_start(&it.service, it.node)
                });
                outdated.extend(concerned.map(|it| Part::Service(it.service.clone())));
            }
            if is_start_changed {
                for service in versions().filter_map(Member::started) {
                    outdated.push(Part::StartedTasks(service.clone()));
                }
            }
            self.0.extend(now.map(|member| (address, member)));
        }
        parts.extend(outdated);
    }
}

impl Plan<'_> {
    fn member(&self, address: Ipv4Addr) -> Option<Member> {
        let record = self.network.endpoints.get(&address)?;
        let recipient = service_recipient(&record.service_id)?;
        Some(Member {
            service: record.service_id.as_str().into(),
            node: NodeNumber::of(record.node),
            has_started: self.has_started(record),
            is_starting: self.is_starting(record),
            is_serving: self.is_serving(record, Some(recipient)),
            is_replica: self.is_replica(record),
        })
    }
}
