//! The published ports of services. Ports in host mode are copied. An ingress port belongs to one service, and gets a
//! number if its specification leaves that open. A port on a loopback address counts as an ingress port of its number.
//!
//! Mirrors SwarmKit's `manager/allocator/portallocator.go`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use swarm_proto::v1::port_config::{Protocol, PublishMode};
use swarm_proto::v1::{LoopbackPort, PortConfig, Service};
use swarm_store::{Delta, Object as _, Tables};
use swarm_task_rules::endpoints::loopback;

use crate::pool::Pool;
use crate::waiting::{Cause, Obstacle};

/// Docker's range for ports that are left open. It ends below the kernel's ephemeral ports.
const OPEN_PORTS: RangeInclusive<u32> = 30_000..=32_767;

/// Protocol and number.
type Port = (i32, u32);

/// Why a service can't have an ingress port.
#[derive(Debug, thiserror::Error)]
enum PortError {
    #[error("no {} port from {} to {} is free", .0.as_str_name(), OPEN_PORTS.start(), OPEN_PORTS.end())]
    NoneFree(Protocol),
    #[error("port '{number}' is already in use by service '{name}' ({id}) as an ingress port")]
    InUse { number: u32, name: String, id: String },
}

/// The ports of all services.
#[derive(Debug, Default)]
pub(crate) struct Ports {
    /// By protocol. Every port that a service has or asks for is held, in either mode.
    pools: BTreeMap<i32, Pool>,
    /// The ID of the service that has an ingress port.
    owners: BTreeMap<Port, String>,
}

impl Ports {
    pub(crate) fn resync(&mut self, tables: &Tables) {
        let before = std::mem::take(self);
        tables.iter::<Service>().for_each(|service| self.add(service));
        for (protocol, pool) in &mut self.pools {
            let after_highest =
                || pool.held().filter(|it| OPEN_PORTS.contains(it)).last().map(|it| it + 1);
            pool.next =
                before.pools.get(protocol).map(|old| old.next).or_else(after_highest).unwrap_or(0);
        }
    }

    /// Returns whether a port may have become free.
    pub(crate) fn observe(&mut self, delta: &Delta<Service>) -> bool {
        if let Some(old) = &delta.old {
            for port in owned(old) {
                if self.owners.get(&port) == Some(&old.id) {
                    self.owners.remove(&port);
                }
            }
        }
        delta.new.iter().for_each(|new| self.add(new));
        let Some(old) = &delta.old else { return false };
        for (protocol, number) in held(old) {
            let pool = self.pool(protocol);
            if pool.release(number) {
                pool.recycle(number);
            }
        }
        held(old).next().is_some()
    }

    /// The ports that a service should have, in the order of its specification. A port that cannot be given is left out,
    /// and the first such port is the `obstacle`.
    pub(crate) fn wanted(
        &mut self,
        tables: &Tables,
        service: &Service,
        obstacle: &mut Option<Obstacle>,
    ) -> Vec<PortConfig> {
        let mut kept = keepable(service);
        let mut ports = Vec::new();
        for port in requested(service) {
            if !is_ingress(port) {
                ports.push(port.clone());
                continue;
            }
            let number = match port.published_port {
                0 => kept.get_mut(&purpose(port)).and_then(Vec::pop),
                number => Some(number),
            };
            match self.take(tables, service, port, number) {
                Ok(published_port) => ports.push(PortConfig { published_port, ..port.clone() }),
                Err(reason) => {
                    obstacle.get_or_insert(Obstacle::new(Cause::Port, reason.to_string()));
                }
            }
        }
        ports
    }

    /// Like [`Self::wanted`], for the ports on loopback addresses.
    pub(crate) fn wanted_on_loopback(
        &mut self,
        tables: &Tables,
        service: &Service,
        obstacle: &mut Option<Obstacle>,
    ) -> Vec<LoopbackPort> {
        let mut ports = loopback::of(service.annotations());
        ports.retain(|port| {
            let config = loopback::as_ingress(port);
            // Only a leader that does not know the label accepts a number that is public too.
            if requested(service).iter().any(|public| key(public) == key(&config)) {
                return false;
            }
            let taken = self.take(tables, service, &config, Some(port.published_port));
            if let Err(reason) = &taken {
                obstacle.get_or_insert(Obstacle::new(Cause::Port, reason.to_string()));
            }
            taken.is_ok()
        });
        ports
    }

    fn take(
        &mut self,
        tables: &Tables,
        service: &Service,
        port: &PortConfig,
        number: Option<u32>,
    ) -> Result<u32, PortError> {
        let number = number.or_else(|| self.pool(port.protocol).take());
        let number = number.ok_or(PortError::NoneFree(port.protocol()))?;
        let owner = self.owners.entry((port.protocol, number)).or_insert(service.id.clone());
        if *owner == service.id {
            return Ok(number);
        }
        let name = tables.get::<Service>(owner).map_or("", |owner| owner.name());
        Err(PortError::InUse { number, name: name.to_owned(), id: owner.clone() })
    }

    fn add(&mut self, service: &Service) {
        for (protocol, number) in held(service) {
            self.pool(protocol).hold(number);
        }
        for port in owned(service) {
            self.owners.entry(port).or_insert_with(|| service.id.clone());
        }
    }

    fn pool(&mut self, protocol: i32) -> &mut Pool {
        self.pools.entry(protocol).or_insert_with(|| Pool::of_range(OPEN_PORTS))
    }
}

pub(crate) fn is_ingress(port: &PortConfig) -> bool {
    port.publish_mode() == PublishMode::Ingress
}

/// The numbers that open ports keep, last first: those that the service has and does not ask for by number.
fn keepable(service: &Service) -> BTreeMap<(&str, i32, u32), Vec<u32>> {
    let named: BTreeSet<Port> =
        requested(service).iter().map(key).chain(requested_on_loopback(service)).collect();
    let mut numbers: BTreeMap<_, Vec<u32>> = BTreeMap::new();
    for port in assigned(service).iter().rev() {
        if is_ingress(port) && port.published_port != 0 && !named.contains(&key(port)) {
            numbers.entry(purpose(port)).or_default().push(port.published_port);
        }
    }
    numbers
}

/// What identifies an open port across updates.
fn purpose(port: &PortConfig) -> (&str, i32, u32) {
    (&port.name, port.protocol, port.target_port)
}

fn key(port: &PortConfig) -> Port {
    (port.protocol, port.published_port)
}

fn requested(service: &Service) -> &[PortConfig] {
    let endpoint = service.endpoint_spec();
    endpoint.map_or(&[], |endpoint| &endpoint.ports)
}

fn assigned(service: &Service) -> &[PortConfig] {
    service.endpoint.as_ref().map_or(&[], |endpoint| &endpoint.ports)
}

/// The numbers that no open port of another service may get.
fn held(service: &Service) -> impl Iterator<Item = Port> {
    let public = requested(service).iter().chain(assigned(service)).map(key);
    public.chain(requested_on_loopback(service)).chain(assigned_on_loopback(service))
}

/// The numbers that lead to this service in the ingress router.
fn owned(service: &Service) -> impl Iterator<Item = Port> {
    let public = assigned(service).iter().filter(|port| is_ingress(port)).map(key);
    public.chain(assigned_on_loopback(service))
}

fn requested_on_loopback(service: &Service) -> impl Iterator<Item = Port> {
    loopback::of(service.annotations()).into_iter().map(|it| (it.protocol, it.published_port))
}

fn assigned_on_loopback(service: &Service) -> impl Iterator<Item = Port> {
    let ports = service.endpoint.iter().flat_map(|endpoint| &endpoint.loopback_ports);
    ports.map(|it| (it.protocol, it.published_port))
}
