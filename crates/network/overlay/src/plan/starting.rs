//! The connections that a task gets before it serves: its own, and those of a service that has no other task.

use swarm_proto::endpoints::endpoint_record::State;
use swarm_proto::endpoints::{EndpointRecord, ServiceRecord};

use super::Plan;
use super::entry::PlanEntry;
use super::names::has_host_name_as_alias;
use super::sets::{Field, SELVES};
use crate::local::service_recipient;
use crate::node_number::NodeNumber;

impl<'a> Plan<'a> {
    /// The endpoints to which a service's name leads.
    pub(super) fn reachable(&self, service: &ServiceRecord) -> Vec<&'a EndpointRecord> {
        let mut records = self.serving(&service.id);
        if records.is_empty() && service.admits_starting {
            records
                .extend(self.network.endpoints_of(&service.id).filter(|it| self.is_starting(it)));
            self.suspended.keep_reachable(&mut records, |record| record.node);
        }
        records
    }

    /// The entries that lead the tasks here from their service's virtual IP to themselves. Without them, a health check
    /// that calls its own service would be refused, or would judge another task.
    pub(super) fn ways_back(&self, service: &ServiceRecord, is_ipv6: bool) -> Vec<PlanEntry> {
        if !service.leads_back || service.virtual_ip == 0 {
            return Vec::new();
        }
        let field = |address: u32| Field::Address(self.definition.address(address.into(), is_ipv6));
        let tasks = self.network.endpoints_of(&service.id);
        let here = tasks.filter(|it| NodeNumber::of(it.node) == self.own && self.has_started(it));
        let way_back =
            |task| SELVES.of(is_ipv6).element(&[task, field(service.virtual_ip)], &[task]);
        here.map(|record| way_back(field(record.address))).collect()
    }

    /// Whether a task runs, and has neither passed nor failed its checks yet.
    pub(super) fn is_starting(&self, record: &EndpointRecord) -> bool {
        if record.state() != State::Starting {
            return false;
        }
        if NodeNumber::of(record.node) != self.own {
            return record.has_started && !self.suspended.has_ended(record);
        }
        self.locals.get(&record.address.into()).is_some_and(|local| {
            local.is_ready.is_none() && local.is_meant_by(service_recipient(&record.service_id))
        })
    }

    /// Whether the start of a task on this node changes the entries or the names of its service.
    pub(super) fn depends_on_start(&self, service: &str, node: NodeNumber) -> bool {
        let service = self.network.services.get(service);
        service.is_some_and(|it| {
            it.admits_starting || has_host_name_as_alias(it) || (it.leads_back && node == self.own)
        })
    }
}
