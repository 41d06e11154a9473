//! What the ingress router needs in a swarm with stock engines.
//!
//! In Docker, the node where a connection comes in replaces the client's address with an address of its own, its
//! *balancer*. It leaves the published port as it is, and the task's node translates that to the target port.

use std::net::Ipv4Addr;

use swarm_proto::endpoints::{EndpointRecord, Peer};

use super::entry::PlanEntry;
use super::sets::{BALANCERS, Field, RECIPIENTS, REDIRECTS, SOURCES};
use super::{Plan, Port, published_mac};
use crate::node_number::NodeNumber;

impl Plan<'_> {
    /// The address of a node's balancer, if this is the ingress network.
    pub(crate) fn balancer(&self, number: NodeNumber) -> Option<Ipv4Addr> {
        let address = Ipv4Addr::from(self.peers.get(&number)?.ingress_address);
        let is_here = self.definition.gateways.iter().any(|subnet| subnet.contains(&address));
        (self.definition.is_ingress && is_here).then_some(address)
    }

    pub(crate) fn is_mixed(&self) -> bool {
        self.peers.get(&self.own).is_some_and(|own| own.is_mixed)
    }

    /// The port to which this node sends the connections for a task; `None` if the task could not answer.
    pub(super) fn backend_port(
        &self,
        task: &EndpointRecord,
        port: Port,
        target: u16,
    ) -> Option<u16> {
        if task.mac == 0 { Some(target) } else { self.balancer(self.own).map(|_| port.number) }
    }

    /// The entries by which the router recognizes a node's balancer.
    pub(super) fn balancer_entries(&self, number: NodeNumber) -> Option<PlanEntry> {
        let address = self.balancer(number)?;
        Some(if number == self.own {
            published_acceptance(address)
        } else {
            BALANCERS.element(&[Field::Mac(number.mac()), Field::Address(address.into())], &[])
        })
    }

    /// The route to an address, if our leader says that it is another node's balancer. The route stays when the last
    /// stock engine has gone, since connections may still use it.
    pub(super) fn balancer_route(&self, address: Ipv4Addr) -> Option<PlanEntry> {
        let mut peers = self.peers.iter().take_while(|_| self.definition.is_ingress);
        let has_it = |peer: &Peer| peer.ingress_address == address.to_bits();
        let (number, _) = peers.find(|(number, peer)| **number != self.own && has_it(peer))?;
        self.balancer(*number)?;
        self.route_via(address.into(), *number)
    }

    /// The entry that hides the clients from a task. While the swarm is mixed, our nodes do so among themselves too,
    /// because a change of leader changes their numbers, on which the other way depends.
    pub(super) fn source_entry(&self, task: &EndpointRecord) -> Option<PlanEntry> {
        let own = self.balancer(self.own).filter(|_| self.is_mixed())?;
        let can_answer = task.mac != 0 || self.balancer(NodeNumber::of(task.node)).is_some();
        let key = [Field::Address(Ipv4Addr::from(task.address).into())];
        can_answer.then(|| SOURCES.element(&key, &[Field::Address(own.into())]))
    }

    /// The entries for the connections to a task here from nodes that know it from the gossip.
    pub(super) fn redirects(&self, task: &EndpointRecord) -> Vec<PlanEntry> {
        if !(self.definition.is_ingress && self.is_mixed() || self.balancer(self.own).is_some()) {
            return Vec::new();
        }
        let address = Ipv4Addr::from(task.address);
        let field = Field::Address(address.into());
        let redirects = Port::published(&task.ports).map(|(port, target)| {
            let [protocol, published] = port.fields();
            REDIRECTS.element(&[field, protocol, published], &[field, Field::Port(target)])
        });
        redirects.chain([published_acceptance(address)]).collect()
    }
}

/// The frame keeps its Ethernet address, by which later rules recognize it.
fn published_acceptance(address: Ipv4Addr) -> PlanEntry {
    let mac = [Field::Mac(published_mac(address))];
    RECIPIENTS.element(&mac, &mac)
}
