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
    is_serving: bool,
}

impl Members {
    /// Follows the changes of some parts, and adds the parts of services that these changes outdate.
    pub(crate) fn follow(&mut self, plan: &Plan<'_>, parts: &mut BTreeSet<Part>) {
        let mut outdated = Vec::new();
        for part in parts.iter() {
            let Part::Endpoint(address) = *part else { continue };
            let before = self.0.remove(&address);
            let now = plan.member(address);
            let both = [before.as_ref(), now.as_ref()];
            let backends =
                both.map(|it| it.filter(|it| it.is_serving).map(|it| (&it.service, it.node)));
            // Published ports depend on more of a task's record, such as its own ports.
            if backends[0] != backends[1] || plan.definition.is_ingress {
                outdated.extend(
                    backends.into_iter().flatten().map(|(id, _)| Part::Service(id.clone())),
                );
            }
            let started = both.map(|it| it.filter(|it| it.has_started).map(|it| &it.service));
            if started[0] != started[1] {
                outdated.extend(started.into_iter().flatten().cloned().map(Part::StartedTasks));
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
            is_serving: self.is_serving(record, Some(recipient)),
        })
    }
}
