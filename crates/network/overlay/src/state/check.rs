//! Compares what the managers say with what the kernel has. Changes nothing.

use swarm_base::log::causes;
use swarm_dns::Zone;
use swarm_network::firewall::Family;
use swarm_network::netlink::Netlink;
use swarm_network::netns;
use swarm_proto::endpoints::Frame;
use swarm_proto::endpoints::endpoint_record::State as EndpointState;
use swarm_proto::id::ContainerId;

use super::{OverlayState, plan};
use crate::definition::Definition;
use crate::kernel::esp::Esp;
use crate::kernel::faults;
use crate::kernel::host::Host;
use crate::kernel::router::Router;
use crate::local::Locals;
use crate::node_number::NodeNumber;
use crate::plan::entry::compare;
use crate::plan::sets::{ARRIVALS_TABLE, TABLE};
use crate::plan::{Plan, WIREGUARD_TUNNEL, ruleset};
use crate::view::OverlayView;
use crate::{Error, Result};

const NO_BALANCER: &str = "the node has no address on this network, so its ports don't lead to tasks on Docker Engines: the subnet is too small";

/// The result for one network, before the DNS server is asked.
#[derive(Debug, Default)]
pub(crate) struct Checked {
    pub(crate) id: String,
    pub(crate) name: String,
    pub(crate) differences: Vec<String>,
    /// What the DNS server must answer, and to which containers.
    pub(crate) zone: Zone,
    pub(crate) containers: Vec<ContainerId>,
}

impl OverlayState {
    pub(crate) fn check(&mut self, snapshot: Frame) -> Vec<Checked> {
        let mut view = OverlayView::default();
        view.apply(snapshot);
        let name = |view: &OverlayView, id: &str| {
            let spec = view.networks.get(id).and_then(|network| network.definition.spec.as_ref());
            spec.and_then(|spec| spec.annotations.as_ref()).map_or(id, |own| &own.name).to_owned()
        };
        let mut all = Vec::new();
        for id in view.networks.keys() {
            let mut checked =
                Checked { id: id.to_string(), name: name(&view, id), ..Checked::default() };
            if let Err(error) = self.check_network(&view, &mut checked) {
                checked.differences.push(causes(&error));
            }
            all.push(checked);
        }
        let surplus = self.view.networks.iter();
        for (id, _) in
            surplus.filter(|(id, own)| !own.is_retired && !view.networks.contains_key(*id))
        {
            let differences = vec!["the node should not have this network".to_owned()];
            all.push(Checked {
                id: id.to_string(),
                name: name(&self.view, id),
                differences,
                ..Default::default()
            });
        }
        all
    }

    fn check_network(&mut self, view: &OverlayView, checked: &mut Checked) -> Result<()> {
        let id = &checked.id;
        let locals = self.shared.locals(&checked.id);
        let Some(network) = view.networks.get(id) else { return Ok(()) };
        let mut definition = Definition::in_view(&network.definition, view)?;
        // The managers don't know these.
        if let Some(Router { definition: own, .. }) = self.routers.get(id) {
            definition.is_encrypted &= own.conversion.is_none();
            (definition.conversion, definition.wireguard_mtu) = (own.conversion, own.wireguard_mtu);
        }
        let Some(plan) = plan(view, &self.findings, id, &definition, &locals) else {
            return Ok(());
        };
        if let Some(failure) = self.failures.get(id) {
            return Err(Error::Unavailable(failure.clone()));
        }
        let missing = || Error::Unavailable("it has no router".to_owned());
        let router = self.routers.get_mut(id).ok_or_else(missing)?;
        let wanted = plan.parts().iter().flat_map(|part| plan.entries(part)).collect();
        checked.differences = fixed_parts(router, &locals)?;
        match router.read() {
            Ok(found) => checked.differences.extend(compare(&found, &wanted)),
            // The elements of a missing table can't be read.
            Err(_) if !checked.differences.is_empty() => {}
            Err(error) => return Err(error),
        }
        checked.differences.extend(unreachable(&plan));
        checked.differences.extend(self.wireguard_failure.clone());
        checked.differences.extend(self.filter.compare(&plan)?);
        if definition.has_esp {
            checked.differences.extend(Esp::compare(view)?);
        }
        if definition.is_ingress {
            if plan.is_mixed()
                && network.definition.is_shareable()
                && plan.balancer(plan.own).is_none()
            {
                checked.differences.push(NO_BALANCER.to_owned());
            }
            checked.differences.extend(Host::compare(self.host.as_ref(), router, &plan.ports())?);
        } else {
            checked.zone = plan.zone();
            checked.containers = locals.values().map(|local| local.container_id.clone()).collect();
        }
        Ok(())
    }
}

/// The faults of all that is not an entry: rules, links and the end of the encrypted tunnel.
fn fixed_parts(router: &Router, locals: &Locals) -> Result<Vec<String>> {
    let Router { definition, tunnel, .. } = router;
    let mut found = netns::run_in(&router.netns, || -> Result<_> {
        let mut found = faults::of_rules(Family::Inet, TABLE, &ruleset::router(definition))?;
        found.extend(faults::of_rules(
            Family::Netdev,
            ARRIVALS_TABLE,
            &ruleset::arrivals(definition),
        )?);
        found.extend(faults::of_router(definition, tunnel)?);
        let mut netlink = Netlink::open()?;
        if definition.has_both_paths() {
            found.extend(faults::of_link(&mut netlink, WIREGUARD_TUNNEL)?);
        }
        for local in locals.values() {
            let fault = faults::of_link(&mut netlink, &local.attachment.host_interface)?;
            found.extend(
                fault.map(|fault| format!("container {:.12}: {fault}", local.container_id)),
            );
        }
        Ok(found)
    })??;
    if let Some(path) = &tunnel.netns {
        let device = || faults::of_link(&mut Netlink::open()?, swarm_wireguard::DEVICE);
        found.extend(netns::run_in(path, device)??);
    }
    Ok(found)
}

/// The nodes and containers for which the plan itself has no way.
fn unreachable(plan: &Plan<'_>) -> Vec<String> {
    let peers =
        plan.peers.iter().filter(|(n, _)| plan.needs(**n) && plan.tunnel_end(**n).is_none());
    let peers =
        peers.map(|(_, peer)| format!("no tunnel can reach the node at {:?}", peer.address));
    let lost = plan.network.endpoints.iter().filter(|(address, record)| {
        NodeNumber::of(record.node) == plan.own
            && record.state() == EndpointState::Serving
            && !plan.locals.contains_key(address)
    });
    peers
        .chain(lost.map(|(address, _)| format!("no container has the address {address}")))
        .collect()
}
