//! Deletes a router's flows to backends that have left.
//!
//! To find a flow, the kernel walks the machine's whole table of connections, which takes many milliseconds even if it is
//! empty. Most backends of a large network never hear from this node. So a packet rule notes those that do.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;

use swarm_network::conntrack::{self, Flow};
use swarm_network::nft::elements::{Element, Elements, SetName};
use swarm_network::{Protocol, netns, tickle};

use crate::Result;
use crate::definition::Definition;
use crate::plan::LostBackends;
use crate::plan::ruleset::contacts_max;
use crate::plan::sets::CONTACTS;

type Backends = BTreeSet<Ipv4Addr>;

/// The backends to which a router has balanced a flow.
#[derive(Debug, PartialEq)]
enum Contacts {
    Known(Backends),
    Unknown,
}

impl Contacts {
    /// The packet rule notes only IPv4 addresses, and only while its set has room.
    fn new(noted: Backends, capacity: usize, has_ipv6: bool) -> Self {
        if has_ipv6 || noted.len() >= capacity { Self::Unknown } else { Self::Known(noted) }
    }

    /// Those of the backends that may have flows.
    fn among(&self, backends: &Backends) -> Backends {
        match self {
            Self::Known(noted) => backends & noted,
            Self::Unknown => backends.clone(),
        }
    }

    /// What to remove from the set. A full set may have missed a backend, and must stay full to show that.
    fn obsolete(&self, gone: &Backends) -> Backends {
        match self {
            Self::Known(noted) => gone & noted,
            Self::Unknown => Backends::new(),
        }
    }
}

/// The tracked flows of a router.
pub(super) struct Flows<'a> {
    pub(super) netns: &'a Path,
    pub(super) definition: &'a Definition,
    pub(super) elements: &'a mut Elements,
}

impl Flows<'_> {
    /// Deletes the UDP flows to the `lost` backends, and the TCP connections to the addresses that are `gone`.
    pub(super) fn follow(&mut self, lost: &LostBackends, gone: &Backends) -> Result<()> {
        if lost.is_empty() && gone.is_empty() {
            return Ok(());
        }
        let capacity = contacts_max(self.definition);
        let contacts = Contacts::new(self.contacts()?, capacity, self.definition.has_ipv6());
        let with_udp = contacts.among(&lost.ipv4_addresses());
        if !with_udp.is_empty() || (contacts == Contacts::Unknown && !lost.is_empty()) {
            self.forget_udp(only(&with_udp), lost);
        }
        let with_tcp = contacts.among(gone);
        if !with_tcp.is_empty() {
            let addresses = with_tcp.iter().flat_map(|address| self.definition.addresses(*address));
            let addresses: BTreeSet<IpAddr> = addresses.collect();
            self.reset_connections(only(&with_tcp), |backend| addresses.contains(&backend));
        }
        let octets: Vec<_> = contacts.obsolete(gone).iter().map(Ipv4Addr::octets).collect();
        Ok(self.elements.change(&elements(&octets), &[])?)
    }

    /// Like [`Flows::follow`], for the flows of an earlier daemon. Only the kernel knows where they lead, and an older
    /// daemon has not noted their backends.
    pub(super) fn take_over(&mut self, lost: &LostBackends, held: &Backends) -> Result<()> {
        let addresses: BTreeSet<IpAddr> =
            held.iter().flat_map(|address| self.definition.addresses(*address)).collect();
        let mut contacts = self.forget_udp(None, lost);
        contacts.append(&mut self.reset_connections(None, |backend| !addresses.contains(&backend)));
        let noted = self.contacts()?;
        let room = contacts_max(self.definition).saturating_sub(noted.len());
        let new: Vec<_> = contacts.difference(&noted).take(room).map(Ipv4Addr::octets).collect();
        Ok(self.elements.change(&[], &elements(&new))?)
    }

    /// Resets the TCP connections to these backends, even if their clients only wait for an answer.
    pub(super) fn reset_at_once(&self, backends: &Backends) {
        if backends.is_empty() {
            return;
        }
        let addresses: BTreeSet<IpAddr> =
            backends.iter().flat_map(|address| self.definition.addresses(*address)).collect();
        let has_ipv6 = self.definition.has_ipv6();
        let reset = || {
            let mut forgotten = Vec::new();
            let result = conntrack::forget_where(Protocol::Tcp, has_ipv6, only(backends), |flow| {
                let is_stale = is_balanced(flow) && addresses.contains(&flow.backend.ip());
                forgotten.extend(is_stale.then_some(flow));
                is_stale
            });
            for Flow { client, destination, .. } in forgotten {
                // The client may be gone. Otherwise it gets the reset when it next sends something.
                if let Err(error) = tickle::send(destination, client) {
                    tracing::debug!(%client, %error, "failed to wake a client of a former primary");
                }
            }
            result
        };
        if let Err(error) = netns::run_in(self.netns, reset).flatten() {
            let error = swarm_base::log::causes(&error);
            tracing::warn!(error, "clients may stay connected to a former primary");
        }
    }

    fn contacts(&mut self) -> Result<Backends> {
        let mut contacts = Backends::new();
        self.elements.list(CONTACTS, |element| {
            contacts.extend(<[u8; 4]>::try_from(element.key).map(Ipv4Addr::from));
        })?;
        Ok(contacts)
    }

    fn forget_udp(&self, only: Option<Ipv4Addr>, lost: &LostBackends) -> Backends {
        let is_ingress = self.definition.is_ingress;
        self.forget(Protocol::Udp, only, |flow| lost.contains(flow, is_ingress))
    }

    /// The next segment of a forgotten connection is balanced like a first one. It reaches another task or the router
    /// itself, and either answers with a reset.
    fn reset_connections(
        &self,
        only: Option<Ipv4Addr>,
        is_gone: impl Fn(IpAddr) -> bool + Sync,
    ) -> Backends {
        self.forget(Protocol::Tcp, only, |flow| is_balanced(flow) && is_gone(flow.backend.ip()))
    }

    /// Returns the backends of the balanced flows that stay.
    fn forget(
        &self,
        protocol: Protocol,
        only: Option<Ipv4Addr>,
        is_stale: impl Fn(Flow) -> bool + Sync,
    ) -> Backends {
        let mut kept = Backends::new();
        let judge = |flow: Flow| {
            let is_stale = is_stale(flow);
            if let IpAddr::V4(backend) = flow.backend.ip()
                && is_balanced(flow)
                && !is_stale
            {
                kept.insert(backend);
            }
            is_stale
        };
        let has_ipv6 = self.definition.has_ipv6();
        let forget = || conntrack::forget_where(protocol, has_ipv6, only, judge);
        if let Err(error) = netns::run_in(self.netns, forget).flatten() {
            let error = swarm_base::log::causes(&error);
            tracing::warn!(%protocol, error, "clients may not follow a service to its new tasks");
        }
        kept
    }
}

fn is_balanced(flow: Flow) -> bool {
    flow.destination.ip() != flow.backend.ip()
}

/// The usual case is that one task goes. The kernel then lists only its flows.
fn only(backends: &Backends) -> Option<Ipv4Addr> {
    backends.first().copied().filter(|_| backends.len() == 1)
}

fn elements(addresses: &[[u8; 4]]) -> Vec<(SetName, Element<'_>)> {
    addresses.iter().map(|key| (CONTACTS, Element { key, key_end: &[], value: &[] })).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn backends(hosts: &[u8]) -> Backends {
        hosts.iter().map(|host| Ipv4Addr::new(10, 0, 0, *host)).collect()
    }

    #[test]
    fn a_search_is_skipped_only_if_the_set_has_missed_no_backend() {
        let gone = backends(&[2, 3]);
        let complete = Contacts::new(backends(&[1, 2]), 3, false);
        assert_eq!(complete.among(&gone), backends(&[2]));
        assert_eq!(complete.obsolete(&gone), backends(&[2]));

        let full = Contacts::new(backends(&[1, 2]), 2, false);
        let with_ipv6 = Contacts::new(backends(&[1, 2]), 3, true);
        for contacts in [full, with_ipv6] {
            assert_eq!(contacts.among(&gone), gone);
            assert_eq!(contacts.obsolete(&gone), backends(&[]));
        }
    }
}
