//! The backends that this node keeps connections from on its own, although the managers say that they serve. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use swarm_proto::endpoints::EndpointRecord;
use swarm_proto::endpoints::endpoint_record::State;

use crate::definition::Path;
use crate::node_number::NodeNumber;
use crate::view::View;

/// The tunnel to a node on one path.
pub(crate) type Target = (Path, NodeNumber);

#[derive(Debug, Default)]
pub(crate) struct Suspensions {
    /// The tunnels through which no probe is answered.
    pub(crate) silent: BTreeSet<Target>,
    /// By network and address: the records of the tasks that have ended by their own node's word.
    pub(crate) ended: BTreeMap<String, BTreeMap<Ipv4Addr, EndpointRecord>>,
}

/// The suspensions that concern one network.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Suspended<'a> {
    path: Path,
    silent: &'a BTreeSet<Target>,
    ended: Option<&'a BTreeMap<Ipv4Addr, EndpointRecord>>,
}

impl Suspensions {
    pub(crate) fn on(&self, network: &str, path: Path) -> Suspended<'_> {
        Suspended { path, silent: &self.silent, ended: self.ended.get(network) }
    }

    /// Forgets the ended tasks of which the managers have said something new.
    pub(crate) fn follow(&mut self, view: &View) {
        self.ended.retain(|id, ended| {
            let Some(network) = view.networks.get(id) else { return false };
            ended.retain(|address, record| network.endpoints.get(address) == Some(record));
            !ended.is_empty()
        });
    }
}

impl Suspended<'_> {
    pub(crate) fn has_ended(&self, record: &EndpointRecord) -> bool {
        self.ended.is_some_and(|ended| ended.get(&record.address.into()) == Some(record))
    }

    /// Leaves out the backends on silent nodes, unless that would leave none: the silence may be this node's own fault.
    pub(crate) fn keep_reachable<T>(&self, backends: &mut Vec<T>, node_of: impl Fn(&T) -> u32) {
        let is_reachable =
            |backend: &T| !self.silent.contains(&(self.path, NodeNumber::of(node_of(backend))));
        if backends.iter().any(is_reachable) {
            backends.retain(is_reachable);
        }
    }
}

/// Whether the managers send connections of a service to this endpoint.
pub(crate) fn is_backend(record: &EndpointRecord) -> bool {
    record.state() == State::Serving && !record.service_id.is_empty()
}
