//! The overlay networks and ingress ports of the clients' services.

use swarm_proto::network::OVERLAY;
use swarm_proto::v1::update_config::UpdateOrder;
use swarm_proto::v1::{
    Annotations, Driver, EndpointSpec, IpamConfig, IpamOptions, Network, NetworkAttachmentConfig,
    NetworkSpec, PortConfig, ServiceSpec,
};
use swarm_store::{Error, Transaction};

use super::services::{AFFINITY, ANTI_AFFINITY, FLAKY, GLOBAL, GLOBAL_JOB, WITH_PORT};
use crate::random::Random;

/// The ID of the ingress network. In the simulation, the name of a network is its ID.
pub(crate) const INGRESS: &str = "ingress";
/// The networks that all clients use.
const SHARED: [&str; 2] = ["front", "back"];
/// Begins the ID of a network that is created and removed with its service. The rest is its subnet.
const OWN: &str = "own-";
/// Begins the ID of a small network that two services of a client share, so that its addresses pass from one service to
/// the other. The rest is its subnet.
const PAIR: &str = "pair-";

/// Puts most services on overlay networks, and changes the ingress ports of some.
pub(super) fn add(
    spec: &mut ServiceSpec,
    before: Option<&ServiceSpec>,
    (client, number): (usize, usize),
    revision: u64,
    random: &mut Random,
) {
    // The networks are so small that addresses are soon used again. Five are enough for a task on each node, and for a
    // virtual IP or one more task.
    let starts_first = spec.update.is_some_and(|update| update.order() == UpdateOrder::StartFirst);
    let prefix_length = match number {
        WITH_PORT => Some(29),
        GLOBAL | GLOBAL_JOB | ANTI_AFFINITY if !starts_first => Some(29),
        GLOBAL | FLAKY => Some(28),
        _ => None,
    };
    let kept = before.into_iter().flat_map(targets).find(|id| id.starts_with(OWN));
    let high = revision / 16 % 256;
    let low = revision % 16 * 16;
    let new = prefix_length.map(|length| format!("{OWN}172.{}.{high}.{low}/{length}", 16 + client));
    let own = kept.map(str::to_owned).or(new);
    let half = u8::from([WITH_PORT, GLOBAL_JOB].contains(&number));
    let pair =
        (prefix_length == Some(29)).then(|| format!("{PAIR}192.168.{client}.{}/28", 16 * half));
    if let Some(task) = spec.task.as_mut().filter(|task| task.networks.is_empty()) {
        let shared = SHARED.into_iter().filter(|_| random.chance(400)).map(str::to_owned);
        let attachment = |target| NetworkAttachmentConfig { target, ..Default::default() };
        task.networks = shared.chain(pair).chain(own).map(attachment).collect();
    }
    if [AFFINITY, GLOBAL, FLAKY].contains(&number) && random.chance(400) {
        let fixed = 9000 + 10 * client as u32 + number as u32;
        let port =
            |published_port| PortConfig { target_port: 80, published_port, ..Default::default() };
        // Zero asks the allocator for a port.
        let ports = random.pick(&[None, Some(0), Some(fixed)]).flatten().map(port);
        spec.endpoint =
            Some(EndpointSpec { ports: ports.into_iter().collect(), ..Default::default() });
    }
}

/// Creates the missing networks of a service, like `docker stack deploy`.
pub(super) fn create(transaction: &mut Transaction<'_>, spec: &ServiceSpec) -> Result<(), Error> {
    for id in targets(spec) {
        if transaction.get::<Network>(id).is_none() {
            let subnet = id.strip_prefix(OWN).or_else(|| id.strip_prefix(PAIR));
            transaction.create(network(id, subnet.map(str::to_owned)))?;
        }
    }
    Ok(())
}

/// Removes a service's own network while its tasks are still stopping, like `docker stack rm`.
pub(super) fn remove(transaction: &mut Transaction<'_>, spec: &ServiceSpec) -> Result<(), Error> {
    let mut own = targets(spec).filter(|id| id.starts_with(OWN));
    own.try_for_each(|id| transaction.delete::<Network>(id))
}

/// A new overlay network. Without a subnet it gets one from the cluster's pool.
pub(crate) fn network(id: &str, subnet: Option<String>) -> Network {
    let configs = subnet.map(|subnet| IpamConfig { subnet, ..IpamConfig::default() });
    let spec = NetworkSpec {
        annotations: Some(Annotations { name: id.to_owned(), ..Annotations::default() }),
        driver_config: Some(Driver { name: OVERLAY.to_owned(), ..Driver::default() }),
        ipam: Some(IpamOptions { configs: configs.into_iter().collect(), ..Default::default() }),
        ingress: id == INGRESS,
        ..NetworkSpec::default()
    };
    Network { id: id.to_owned(), spec: Some(spec), ..Network::default() }
}

fn targets(spec: &ServiceSpec) -> impl Iterator<Item = &str> {
    spec.task.iter().flat_map(|task| &task.networks).map(|attachment| attachment.target.as_str())
}
