//! The endpoint of a service: its published ports, and a virtual IP on each of its overlay networks.

use swarm_proto::v1::endpoint::VirtualIp;
use swarm_proto::v1::endpoint_spec::ResolutionMode;
use swarm_proto::v1::{Endpoint, Service};
use swarm_store::Tables;

use crate::allocator::Allocator;
use crate::attachment::{self, publishes_on_ingress, requested_networks};
use crate::waiting::Obstacle;

impl Allocator {
    /// The endpoint that `service` should have; `None` if it publishes no port, uses no network and has no endpoint yet.
    /// With an obstacle, the endpoint has everything that could be given.
    pub(crate) fn endpoint(
        &mut self,
        tables: &Tables,
        service: &Service,
    ) -> (Option<Endpoint>, Option<Obstacle>) {
        let spec = service.endpoint_spec();
        let configs = service.spec.as_ref().map_or(&[][..], requested_networks);
        let current = service.endpoint.as_ref();
        let is_published = service.spec.as_ref().is_some_and(publishes_on_ingress);
        if current.is_none()
            && configs.is_empty()
            && !is_published
            && spec.is_none_or(|it| it.ports.is_empty())
        {
            return (None, None);
        }
        let mut obstacle = None;
        let ports = self.ports.wanted(tables, service, &mut obstacle);
        let loopback_ports = self.ports.wanted_on_loopback(tables, service, &mut obstacle);
        let mut networks = attachment::resolve(
            tables,
            self.ingress.as_deref(),
            is_published,
            configs,
            &mut obstacle,
        );
        let has_ips = spec.is_none_or(|spec| spec.mode() == ResolutionMode::Vip);
        networks.retain(|(network, _)| has_ips && network.is_overlay());
        let mut virtual_ips = Vec::new();
        for (network, _) in networks {
            let mut present = current.iter().flat_map(|endpoint| &endpoint.virtual_ips);
            let kept = present.find(|ip| ip.network_id == network.id && !ip.addr.is_empty());
            match kept.map_or_else(|| self.addresses.take(network, None), |ip| Ok(ip.addr.clone()))
            {
                Ok(addr) => virtual_ips.push(VirtualIp { network_id: network.id.clone(), addr }),
                Err(Obstacle { cause, reason }) => {
                    let reason = format!("the service has no virtual IP: {reason}");
                    obstacle.get_or_insert(Obstacle { cause, reason });
                }
            }
        }
        (Some(Endpoint { spec: spec.cloned(), ports, virtual_ips, loopback_ports }), obstacle)
    }
}
