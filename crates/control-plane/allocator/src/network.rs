//! The allocation of an overlay network: its subnets, gateways and VXLAN IDs.
//!
//! The result has the form that stock engines read: an IPAM configuration for each subnet, and a VXLAN ID for each IPv4
//! subnet in the driver's state. Mirrors SwarmKit's `cnmallocator` and libnetwork's `ovmanager`.

mod address;
mod error;
pub(crate) mod layout;
mod request;
mod subnets;
mod usage;
mod vni;

use ipnet::{IpNet, Ipv4Net};
use swarm_proto::network::{OVERLAY, VNI_OPTION};
use swarm_proto::v1::{Driver, IpamOptions, Network};
use swarm_store::Tables;

pub use address::{AddressError, choose_address};
pub use error::NetworkError;
use request::{Request, Subnet};
pub use subnets::{DEFAULT_POOL, DEFAULT_SUBNET_SIZE};
use usage::Usage;

/// The only IPAM driver.
const IPAM_DRIVER: &str = "default";

/// The overlay network with everything that its specification leaves open.
///
/// # Errors
/// The specification is invalid, asks for what another network has, or nothing is left.
pub fn allocate(tables: &Tables, network: &Network) -> Result<Network, NetworkError> {
    allocate_beside(tables, network, &[])
}

/// As [`allocate`], and also avoids the routes of a node that has not described itself yet.
///
/// # Errors
/// As [`allocate`].
pub fn allocate_beside(
    tables: &Tables,
    network: &Network,
    routes: &[Ipv4Net],
) -> Result<Network, NetworkError> {
    let spec = network.spec.clone().unwrap_or_default();
    let Request { mut subnets, vnis } = Request::parse(&spec)?;
    let usage = Usage::of(tables, &network.id);
    subnets.iter().try_for_each(|subnet| usage.check_subnet(subnet.prefix))?;
    if !subnets.iter().any(Subnet::is_ipv4) {
        let prefix = subnets::choose(tables, &usage, spec.ingress, routes)?;
        subnets.insert(0, Subnet::whole(IpNet::V4(prefix)));
    }
    if spec.ipv6_enabled && subnets.iter().all(Subnet::is_ipv4) {
        subnets.push(Subnet::whole(IpNet::V6(subnets::unique_local(&network.id))));
    }
    let vnis = vni::choose(&usage, vnis, subnets.iter().filter(|it| it.is_ipv4()).count())?;
    let mut options = spec.driver_config.unwrap_or_default().options;
    options.insert(VNI_OPTION.to_owned(), vnis);
    let ipam_options = spec.ipam.and_then(|ipam| ipam.driver).unwrap_or_default().options;
    Ok(Network {
        driver_state: Some(Driver { name: OVERLAY.to_owned(), options }),
        ipam: Some(IpamOptions {
            driver: Some(Driver { name: IPAM_DRIVER.to_owned(), options: ipam_options }),
            configs: subnets.iter().map(Subnet::config).collect::<Result<_, _>>()?,
        }),
        ..network.clone()
    })
}

/// Whether an overlay network was never allocated.
pub(crate) fn is_bare(network: &Network) -> bool {
    network.is_overlay() && network.driver_state.is_none()
}
