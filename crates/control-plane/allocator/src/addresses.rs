//! The IPv4 addresses of all overlay networks: which are held, which wait for reuse, and which is next.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::SystemTime;

use swarm_proto::id::NetworkId;
use swarm_proto::timestamp::to_system_time;
use swarm_proto::v1::{Meta, Network, Node, Service, Task};
use swarm_store::{Delta, Object as _, PORTION, Tables};

use crate::holdings::{self, Holder, Holding, is_finished};
use crate::network::layout::Layout;
use crate::pool::Pool;
use crate::reuse::{Moment, Reuse};
use crate::waiting::{Cause, Obstacle};

/// The addresses of all overlay networks that have subnets.
#[derive(Debug, Default)]
pub(crate) struct Addresses {
    networks: BTreeMap<NetworkId, (Layout, Pool)>,
    pub(crate) reuse: Reuse,
    has_started: bool,
}

impl Addresses {
    /// Reads what is held from the tables. The turns and the waits continue, because the tables do not have them.
    pub(crate) fn resync(&mut self, now: SystemTime, tables: &Tables) {
        let before = std::mem::take(&mut self.networks);
        tables.iter::<Network>().for_each(|network| self.add(network));
        tables.iter::<Service>().for_each(|service| self.hold(&service.holdings()));
        tables.iter::<Task>().for_each(|task| self.hold(&task.holdings()));
        tables.iter::<Node>().for_each(|node| self.hold(&node.holdings()));
        for (id, (_, old)) in before {
            let Some((_, pool)) = self.networks.get_mut(&id) else { continue };
            pool.next = old.next;
            for address in old.held().filter(|address| !pool.is_taken(*address)) {
                self.reuse.release(moment(now, tables), (id.to_string(), address));
            }
        }
        if !std::mem::replace(&mut self.has_started, true) {
            self.take_over(now, tables);
        }
        self.reuse.limit(now);
        for (id, address) in self.reuse.waiting() {
            if let Some((_, pool)) = self.networks.get_mut(id) {
                pool.withhold(*address);
            }
        }
    }

    /// Continues each network's turn after its newest holder, and lets the addresses of tasks that have just ended
    /// wait.
    fn take_over(&mut self, now: SystemTime, tables: &Tables) {
        self.reuse.take_over(moment(now, tables));
        let mut newest = BTreeMap::new();
        let mut note = |meta: Option<&Meta>, (network, address)| {
            let created = meta.and_then(|meta| meta.created_at.as_ref()).map(to_system_time);
            let entry = newest.entry(network).or_insert((created, address));
            *entry = (created, address).max(*entry);
        };
        for service in tables.iter::<Service>() {
            service.holdings().into_iter().for_each(|held| note(service.meta(), held));
        }
        for task in tables.iter::<Task>() {
            let written = task.meta().and_then(|meta| meta.updated_at.as_ref()).map(to_system_time);
            let ended = written.filter(|at| is_finished(task) && now < *at + self.reuse.wait());
            for (network, address) in holdings::of_attachments(&task.networks) {
                note(task.meta(), (network, address));
                if let Some(at) = ended {
                    self.reuse.release(moment(at, tables), (network.to_owned(), address));
                }
            }
        }
        for (network, (_, address)) in newest {
            if let Some((_, pool)) = self.networks.get_mut(network) {
                pool.next = u32::wrapping_add(address, 1);
            }
        }
    }

    pub(crate) fn observe_network(&mut self, delta: &Delta<Network>) {
        match (&delta.old, &delta.new) {
            (_, Some(new)) if !self.networks.contains_key(&new.id) => self.add(new),
            (Some(old), None) => drop(self.networks.remove(&old.id)),
            _ => {}
        }
    }

    pub(crate) fn observe<T: Holder>(
        &mut self,
        now: SystemTime,
        tables: &Tables,
        delta: &Delta<T>,
    ) {
        let [old, new] =
            [&delta.old, &delta.new].map(|it| it.as_deref().map_or_default(T::holdings));
        if old == new {
            return;
        }
        self.hold(&new);
        for (network, address) in old {
            if self.networks.get_mut(network).is_some_and(|(_, pool)| pool.release(address)) {
                self.reuse.release(moment(now, tables), (network.to_owned(), address));
            }
        }
    }

    /// Frees the addresses whose wait is over.
    pub(crate) fn expire(&mut self, now: SystemTime) {
        for (network, address) in self.reuse.expire(now) {
            if let Some((_, pool)) = self.networks.get_mut(&network) {
                pool.recycle(address);
            }
        }
    }

    /// How many addresses of a network can be given now, counting no further than one plan can use.
    pub(crate) fn available(&self, network: &str) -> usize {
        self.free(network).take(PORTION).count()
    }

    /// Whether waiting frees an address of this network, without any further release.
    pub(crate) fn will_have_one(&self, network: &str) -> bool {
        let has_free = |(_, pool): &(Layout, Pool)| pool.free(true).next().is_some();
        self.reuse.is_waiting_in(network) || self.networks.get(network).is_some_and(has_free)
    }

    /// Checks that [`Self::take`] would succeed.
    pub(crate) fn check(&self, network: &Network, wanted: Option<u32>) -> Result<(), Obstacle> {
        let name = network.name();
        let Some((layout, pool)) = self.networks.get(&network.id) else {
            return Err(Obstacle::new(Cause::Network, format!("network {name} has no subnet")));
        };
        let Some(wanted) = wanted else {
            return self.free(&network.id).next().map(drop).ok_or_else(|| {
                let reason = if self.reuse.are_followers_behind() {
                    format!("network {name} waits for the nodes to find the new leader")
                } else {
                    format!("network {name} has no free address in {layout}")
                };
                Obstacle::new(Cause::Address(network.id.clone()), reason)
            });
        };
        let problem = match layout.with_prefix(wanted) {
            None => format!("is not in {layout}, the addresses of"),
            Some(_) if layout.is_reserved(wanted) => "is reserved in".to_owned(),
            Some(_) if pool.is_taken(wanted) => "is already in use in".to_owned(),
            Some(_) => return Ok(()),
        };
        let address = Ipv4Addr::from_bits(wanted);
        Err(Obstacle::new(Cause::Request, format!("address {address} {problem} network {name}")))
    }

    /// Plans to give the wanted address, or else the next one, and returns it with its prefix length. A wanted address
    /// does not wait for reuse: a container that restarts asks for the one that it has just released.
    pub(crate) fn take(
        &mut self,
        network: &Network,
        wanted: Option<u32>,
    ) -> Result<String, Obstacle> {
        self.check(network, wanted)?;
        let taken = self.networks.get_mut(&network.id).and_then(|(layout, pool)| {
            let address = wanted.inspect(|it| pool.take_exactly(*it)).or_else(|| pool.take())?;
            layout.with_prefix(address)
        });
        Ok(taken.expect("the check found an address in a subnet").to_string())
    }

    fn free(&self, network: &str) -> impl Iterator<Item = u32> {
        let pool =
            self.networks.get(network).filter(|_| !self.reuse.are_followers_behind()).into_iter();
        pool.flat_map(|(_, pool)| pool.free(!self.reuse.is_taking_over()))
    }

    fn add(&mut self, network: &Network) {
        if let Some(layout) = Layout::of(network) {
            let pool = Pool::new(layout.usable());
            self.networks.insert(network.network_id(), (layout, pool));
        }
    }

    fn hold(&mut self, holdings: &[Holding<'_>]) {
        for (network, address) in holdings {
            if let Some((_, pool)) = self.networks.get_mut(*network) {
                pool.hold(*address);
            }
        }
    }
}

fn moment(time: SystemTime, tables: &Tables) -> Moment {
    Moment { time, version: tables.version() }
}
