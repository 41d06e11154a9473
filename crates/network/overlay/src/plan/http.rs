//! The way from the HTTP proxy to its backends, on the ingress network.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use swarm_proto::endpoints::endpoint_record::Role;
use swarm_proto::proxy::{Backend, Backends};
use swarm_proto::v1::HttpTarget;

use super::Plan;
use super::entry::PlanEntry;
use super::sets::{Field, PROXIES, ROUTED};

impl Plan<'_> {
    pub(super) fn http_entries(&self, address: Ipv4Addr) -> Vec<PlanEntry> {
        let Some(record) = self.network.endpoints.get(&address) else { return Vec::new() };
        let task = Field::Address(address.into());
        let ports = record.http.iter().flat_map(HttpTarget::ports);
        let ports: BTreeSet<u16> = ports.filter_map(|port| port.try_into().ok()).collect();
        let routed = ports.into_iter().map(|port| ROUTED.element(&[task, Field::Port(port)], &[]));
        routed.chain(record.is_proxy.then(|| PROXIES.element(&[task], &[]))).collect()
    }

    /// The routed tasks. The proxy's own address is left unset.
    pub(crate) fn http_backends(&self) -> Backends {
        let serving = self.network.services.keys().flat_map(|id| self.serving(id));
        let all: Vec<_> = serving
            .filter(|record| record.http.is_some())
            .map(|record| Backend {
                service_id: record.service_id.clone(),
                address: record.address,
                target: record.http.clone(),
            })
            .collect();
        let chosen: BTreeSet<_> = all.iter().map(|it| it.address).collect();
        let others = self
            .network
            .endpoints
            .values()
            .filter(|it| it.http.is_some() && !chosen.contains(&it.address));
        let leaving = others.filter(|it| {
            !self.suspended.is_lost(it) && matches!(it.role(), Role::Unselected | Role::Primary)
        });
        let leaving = leaving.map(|it| it.address).collect();
        Backends { source: 0, leaving, all, is_isolated: false }
    }
}
