//! Chooses the subnets of a network whose specification names none.

use std::hash::Hasher as _;
use std::net::{Ipv4Addr, Ipv6Addr};

use fnv::FnvHasher;
use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use swarm_proto::v1::Node;
use swarm_store::Tables;

use super::NetworkError;
use super::usage::Usage;

/// The pool of a cluster that was created without `--default-addr-pool`.
pub const DEFAULT_POOL: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(10, 0, 0, 0), 8);
/// The default prefix length of the subnets from a pool.
pub const DEFAULT_SUBNET_SIZE: u8 = 24;
/// Every task with a published port has an address in the ingress network, so that network takes a sixteenth of a pool,
/// and at most a /16.
const INGRESS_SHARE_BITS: u8 = 4;
const INGRESS_PREFIX_MIN: u8 = 16;

/// A subnet of the cluster's pools that no network uses and in which no node has its own address: the first one, or a
/// larger one from the end of a pool for the ingress network. Subnets that the nodes route to come last, and those of
/// their gateway bridges just before, since a node that has not created its bridge yet can still choose another.
pub(super) fn choose(
    tables: &Tables,
    usage: &Usage<'_>,
    is_ingress: bool,
    further_routes: &[Ipv4Net],
) -> Result<Ipv4Net, NetworkError> {
    let (pools, size) = pools(tables);
    let ipv4 = |subnet| match subnet {
        IpNet::V4(subnet) => Some(subnet),
        IpNet::V6(_) => None,
    };
    let nodes = tables.iter::<Node>().flat_map(|node| own_addresses(node)).map(Ipv4Net::from);
    let taken: Vec<_> = usage.subnets().filter_map(ipv4).chain(nodes).collect();
    let paths = || tables.iter::<Node>().filter_map(|node| node.data_path());
    let gateways: Vec<_> = paths().filter_map(|path| path.gateway_subnet.parse().ok()).collect();
    let routes = paths().flat_map(|path| &path.routes).filter_map(|route| route.parse().ok());
    let routes: Vec<_> = routes.chain(further_routes.iter().copied()).collect();
    let outside = |avoided: &[&[Ipv4Net]]| {
        let taken = Ipv4Net::aggregate(&[&taken[..], &avoided.concat()].concat());
        let large = |pool: &Ipv4Net| {
            let size = (pool.prefix_len() + INGRESS_SHARE_BITS).min(size).max(INGRESS_PREFIX_MIN);
            free(*pool, size, &taken).last()
        };
        let chosen = pools.iter().filter(|_| is_ingress).find_map(large);
        chosen.or_else(|| pools.iter().find_map(|pool| free(*pool, size, &taken).next()))
    };
    let wishes: [&[&[Ipv4Net]]; 4] = [&[&routes, &gateways], &[&routes], &[&gateways], &[]];
    wishes.into_iter().find_map(outside).ok_or_else(|| {
        let pools = pools.iter().map(Ipv4Net::to_string).collect::<Vec<_>>().join(", ");
        NetworkError::PoolsExhausted { pools, size }
    })
}

/// A prefix of unique local addresses (RFC 4193). It is as random as the network's ID, of which it is the FNV-1a hash.
pub(super) fn unique_local(network_id: &str) -> Ipv6Net {
    let mut hasher = FnvHasher::default();
    hasher.write(network_id.as_bytes());
    let hash = hasher.finish();
    Ipv6Net::new_assert(Ipv6Addr::from_bits(u128::from(0xfd << 56 | hash >> 8) << 64), 64)
}

/// The subnets of this size that overlap none of `taken`, which must be sorted and disjoint.
fn free(pool: Ipv4Net, size: u8, taken: &[Ipv4Net]) -> impl Iterator<Item = Ipv4Net> {
    pool.subnets(size).into_iter().flatten().filter(|subnet| {
        let next = taken.partition_point(|other| other.broadcast() < subnet.network());
        taken.get(next).is_none_or(|other| subnet.broadcast() < other.network())
    })
}

fn pools(tables: &Tables) -> (Vec<Ipv4Net>, u8) {
    let Some(cluster) = tables.cluster().filter(|it| !it.default_address_pool.is_empty()) else {
        return (vec![DEFAULT_POOL], DEFAULT_SUBNET_SIZE);
    };
    let pools = cluster.default_address_pool.iter().filter_map(|pool| pool.parse().ok());
    let size = u8::try_from(cluster.subnet_size).ok().filter(|size| *size != 0);
    (pools.map(|pool: Ipv4Net| pool.trunc()).collect(), size.unwrap_or(DEFAULT_SUBNET_SIZE))
}

fn own_addresses(node: &Node) -> impl Iterator<Item = Ipv4Addr> {
    let advertised = node.status.iter().map(|status| &status.addr);
    advertised.chain(node.data_path().map(|it| &it.address)).filter_map(|it| it.parse().ok())
}
