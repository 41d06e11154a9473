//! The tasks of services with `swarm.primary.*`: which have names although they get no connections, and which must lose
//! the connections that they have.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use swarm_proto::endpoints::EndpointRecord;
use swarm_proto::endpoints::endpoint_record::{Role, State};

use super::Plan;
use crate::local::service_recipient;
use crate::node_number::NodeNumber;
use crate::view::Part;

/// The addresses of the primaries, as they were last planned.
#[derive(Debug, Default)]
pub(crate) struct Primaries(BTreeSet<Ipv4Addr>);

impl Primaries {
    /// Follows the changes of some parts. Returns the addresses that are no longer those of primaries.
    pub(crate) fn follow(&mut self, plan: &Plan<'_>, parts: &BTreeSet<Part>) -> BTreeSet<Ipv4Addr> {
        let mut former = BTreeSet::new();
        for part in parts {
            let Part::Endpoint(address) = *part else { continue };
            if plan.network.endpoints.get(&address).is_some_and(|it| plan.is_primary(it)) {
                self.0.insert(address);
            } else {
                former.extend(self.0.take(&address));
            }
        }
        former
    }

    /// Like [`Primaries::follow`] for the whole network. An earlier daemon may have known any candidate as the primary.
    pub(crate) fn follow_all(&mut self, plan: &Plan<'_>) -> BTreeSet<Ipv4Addr> {
        let candidates = plan.network.endpoints.values().filter(|it| it.role() != Role::Unselected);
        self.0.extend(candidates.map(|record| Ipv4Addr::from(record.address)));
        let parts = self.0.iter().copied().map(Part::Endpoint).collect();
        self.follow(plan, &parts)
    }
}

impl<'a> Plan<'a> {
    /// The endpoints of `tasks.SERVICE`, by address: those that serve, and the replicas.
    pub(super) fn ready(&self, service: &str) -> Vec<&'a EndpointRecord> {
        let recipient = service_recipient(service);
        let records = self.network.endpoints_of(service);
        let mut ready: Vec<_> =
            records.filter(|it| self.is_serving(it, recipient) || self.is_replica(it)).collect();
        self.suspended.keep_reachable(&mut ready, |record| record.node);
        ready
    }

    /// Whether the managers know a candidate as ready. That includes a primary here, whose probe may just have failed.
    pub(super) fn is_replica(&self, record: &EndpointRecord) -> bool {
        if NodeNumber::of(record.node) != self.own {
            return record.role() == Role::Replica;
        }
        let is_ready = record.role() == Role::Replica
            || (record.role() == Role::Primary && record.state() == State::Serving);
        is_ready && self.locals.contains_key(&record.address.into())
    }

    /// A task here gets connections before the managers know that it is the primary.
    fn is_primary(&self, record: &EndpointRecord) -> bool {
        match record.role() {
            Role::Unselected => false,
            Role::Primary => true,
            Role::Replica | Role::Unavailable => {
                self.is_serving(record, service_recipient(&record.service_id))
            }
        }
    }
}
