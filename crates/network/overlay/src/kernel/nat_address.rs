//! The IPv4 address to which the host translates its ingress ports, and so the one that its firewall sees.
//!
//! It is a second address of the ingress router. The link to the host keeps its link-local ones: other nodes probe them, and
//! connections that an older daemon has translated lead there.

use std::net::{IpAddr, Ipv4Addr};

use swarm_network::addresses::{host_addresses, source_towards};
use swarm_network::netlink::{MAIN_TABLE, Netlink, Route};
use swarm_network::subnet::{INGRESS_ADDRESSES, choose_ingress_address};
use swarm_network::{netns, nft};

use super::router::Router;
use crate::Result;
use crate::plan::{HostLink, ruleset};

/// Chooses the address, and makes it lead to the router. The link between the two must exist.
pub(super) fn open(router: &Router) -> Result<IpAddr> {
    let mut netlink = Netlink::open()?;
    let link = netlink.start_link(HostLink::NAME)?;
    let chosen = choose(&mut netlink, link)?;
    let link_local = HostLink::of(false).router.addr();
    let address = chosen.map_or(link_local, IpAddr::V4);
    let unused = || INGRESS_ADDRESSES.into_iter().filter(|other| Some(*other) != chosen);
    netns::run_in(&router.netns, || -> Result<()> {
        let mut netlink = Netlink::open()?;
        let link = netlink.start_link(HostLink::ROUTER_NAME)?;
        for other in unused() {
            // The router has it only if it was an earlier choice.
            let _ = netlink.delete_address(link, other.into());
        }
        if chosen.is_some() {
            netlink.add_address_without_route(link, address.into())?;
        }
        Ok(nft::apply(&ruleset::departures(address))?)
    })??;
    let route = |to: Ipv4Addr| Route {
        destination: IpAddr::V4(to).into(),
        link,
        gateway: Some(link_local),
        table: MAIN_TABLE,
    };
    unused().try_for_each(|other| netlink.delete_route(&route(other)))?;
    match chosen {
        Some(chosen) => netlink.set_route(&route(chosen))?,
        None => tracing::warn!(%address, "firewall rules for private addresses miss ingress ports"),
    }
    Ok(address)
}

/// Says whether the host has lost its route to the address.
pub(super) fn fault(address: IpAddr) -> Option<String> {
    let own = HostLink::of(false).host.addr();
    (source_towards(address) != Some(own))
        .then(|| format!("the link {} does not lead from {own} to {address}", HostLink::NAME))
}

/// Whether the machine has begun to use the address for something else, as a VPN that starts late may do.
pub(super) fn is_taken(address: IpAddr) -> bool {
    let choose_again = || -> Result<_> {
        let mut netlink = Netlink::open()?;
        let link = netlink.link_index(HostLink::NAME)?;
        Ok(choose(&mut netlink, link)?.map_or(HostLink::of(false).router.addr(), IpAddr::V4))
    };
    // A choice reads all routes, so the cheap check comes first.
    fault(address).is_some() && choose_again().is_ok_and(|chosen| chosen != address)
}

fn choose(netlink: &mut Netlink, link: u32) -> Result<Option<Ipv4Addr>> {
    let own = host_addresses()?.into_iter().filter_map(|own| match own.address.addr() {
        IpAddr::V4(address) => Some(address),
        IpAddr::V6(_) => None,
    });
    Ok(choose_ingress_address(&own.collect::<Vec<_>>(), &netlink.destinations_beside(link)?))
}
