//! Finds damage to the parts of a router and of the host that never change. Changes nothing.
//!
//! Every function looks at the namespace of its thread. A part with a fault is set up anew, which drops packets for a
//! moment. So only what breaks the network counts as a fault.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use swarm_network::addresses::{host_addresses, source_towards};
use swarm_network::firewall::{Family, rule_counts};
use swarm_network::netlink::{MAIN_TABLE, NeighbourTable, Netlink, link_is_up, link_mtu};

use super::router_setup::{TO_HOST, TO_NODES};
use super::tunnel::Tunnel;
use crate::Result;
use crate::definition::Definition;
use crate::node_number::NodeNumber;
use crate::plan::ruleset::{self, RETURN_LINK};
use crate::plan::sets::TABLE;
use crate::plan::{HostLink, TUNNEL};

/// The faults of a router's tunnel, addresses and return path.
pub(crate) fn of_router(definition: &Definition, tunnel: &Tunnel) -> Result<Vec<String>> {
    let mut netlink = Netlink::open()?;
    let mut faults = Vec::from_iter(of_link(&mut netlink, TUNNEL)?);
    let mtu = netlink.link_by_name(TUNNEL)?.as_ref().and_then(link_mtu);
    if let Some(mtu) = mtu.filter(|mtu| *mtu != tunnel.mtu) {
        faults.push(format!("the MTU of {TUNNEL} is {mtu} and should be {}", tunnel.mtu));
    }
    faults.extend(of_forwarding(definition, "the router"));
    if !definition.is_ingress {
        let own = host_addresses()?;
        let gateways = definition.all_gateways().map(|gateway| gateway.addr());
        let lost = gateways.filter(|gateway| !own.iter().any(|own| own.address.addr() == *gateway));
        faults.extend(lost.map(|gateway| format!("the gateway's address {gateway} is missing")));
        return Ok(faults);
    }
    for name in RETURN_LINK {
        faults.extend(of_link(&mut netlink, name)?);
    }
    // The rules depend on the tunnels, so they are loaded again with those, which drops no packet.
    if rule_counts(Family::Netdev, TABLE)?.is_none_or(|counts| counts.is_empty()) {
        faults.extend(of_rules(Family::Netdev, TABLE, &ruleset::return_path(definition))?);
    }
    for is_ipv6 in definition.families() {
        let gateway = NodeNumber(0).next_hop(is_ipv6);
        faults.extend(of_default_route(&mut netlink, RETURN_LINK[0], gateway, TO_NODES)?);
        let tables = netlink.tables_with_rule(is_ipv6)?;
        for table in [TO_HOST, TO_NODES].iter().filter(|table| !tables.contains(table)) {
            faults.push(format!("the {} rule for routing table {table} is missing", ip(is_ipv6)));
        }
    }
    Ok(faults)
}

/// The faults of the host's end of its link to the ingress router.
pub(super) fn of_host_end(definition: &Definition) -> Result<Vec<String>> {
    let mut faults =
        of_end(HostLink::NAME, definition, |ends| (ends.host.addr(), ends.router.addr()))?;
    faults.extend(of_forwarding(definition, "the host"));
    Ok(faults)
}

/// The faults of the router's end of that link.
pub(super) fn of_router_end(definition: &Definition) -> Result<Vec<String>> {
    let name = HostLink::ROUTER_NAME;
    let mut faults = of_end(name, definition, |ends| (ends.router.addr(), ends.host.addr()))?;
    if faults.is_empty() {
        let mut netlink = Netlink::open()?;
        for host in definition.families().map(|is_ipv6| HostLink::of(is_ipv6).host.addr()) {
            for table in [MAIN_TABLE, TO_HOST] {
                faults.extend(of_default_route(&mut netlink, name, host, table)?);
            }
        }
    }
    Ok(faults)
}

/// Says whether a link is missing or down.
pub(crate) fn of_link(netlink: &mut Netlink, name: &str) -> Result<Option<String>> {
    Ok(match netlink.link_by_name(name)? {
        None => Some(format!("the link {name} is missing")),
        Some(link) => (!link_is_up(&link)).then(|| format!("the link {name} is down")),
    })
}

/// The chains of a table that have more or fewer rules than its script adds.
pub(crate) fn of_rules(family: Family, table: &str, script: &str) -> Result<Vec<String>> {
    let name = format!("{} {table}", if family == Family::Netdev { "netdev" } else { "inet" });
    Ok(match rule_counts(family, table)? {
        None => vec![format!("the table {name} is missing")],
        Some(found) if found.is_empty() => vec![format!("the table {name} has no rules")],
        Some(found) => compare_counts(&name, &found, script),
    })
}

fn compare_counts(table: &str, found: &BTreeMap<String, usize>, script: &str) -> Vec<String> {
    let start = format!("add rule {table} ");
    let mut wanted = BTreeMap::<&str, usize>::new();
    for (chain, _) in script.lines().filter_map(|line| line.strip_prefix(&start)?.split_once(' ')) {
        *wanted.entry(chain).or_default() += 1;
    }
    let chains: BTreeSet<&str> =
        found.keys().map(String::as_str).chain(wanted.keys().copied()).collect();
    let difference = |chain: &str| {
        let found = found.get(chain).unwrap_or(&0);
        let wanted = wanted.get(chain).unwrap_or(&0);
        (found != wanted).then(|| {
            format!(
                "the number of rules in the chain {table} {chain} is {found} and should be {wanted}"
            )
        })
    };
    chains.into_iter().filter_map(difference).collect()
}

/// `addresses` returns this end's address and the other's.
fn of_end(
    name: &str,
    definition: &Definition,
    addresses: fn(HostLink) -> (IpAddr, IpAddr),
) -> Result<Vec<String>> {
    if let Some(fault) = of_link(&mut Netlink::open()?, name)? {
        return Ok(vec![fault]);
    }
    // One lookup covers the address and the route. A host may have too many routes to list them.
    let pairs = definition.families().map(HostLink::of).map(addresses);
    let lost = pairs.filter(|(own, other)| source_towards(*other) != Some(*own));
    Ok(lost
        .map(|(own, other)| format!("the link {name} does not lead from {own} to {other}"))
        .collect())
}

fn of_default_route(
    netlink: &mut Netlink,
    link: &str,
    gateway: IpAddr,
    table: u8,
) -> Result<Option<String>> {
    let is_ipv6 = gateway.is_ipv6();
    if !netlink.tables_with_default_route(is_ipv6)?.contains(&table) {
        return Ok(Some(format!("the {} default route of table {table} is missing", ip(is_ipv6))));
    }
    let index = netlink.link_by_name(link)?.map(|link| link.header.index);
    let neighbours = netlink.neighbours(NeighbourTable::Ip)?;
    let is_known = neighbours.iter().any(|one| Some(one.link) == index && one.address == gateway);
    Ok((!is_known).then(|| format!("the neighbour {gateway} on {link} is missing")))
}

fn of_forwarding(definition: &Definition, subject: &str) -> Vec<String> {
    let is_off = |is_ipv6: &bool| {
        let setting = if *is_ipv6 { "ipv6/conf/all/forwarding" } else { "ipv4/ip_forward" };
        std::fs::read(format!("/proc/sys/net/{setting}")).is_ok_and(|value| value == b"0\n")
    };
    let off = definition.families().filter(is_off);
    off.map(|is_ipv6| format!("{subject} does not forward {}", ip(is_ipv6))).collect()
}

fn ip(is_ipv6: bool) -> &'static str {
    if is_ipv6 { "IPv6" } else { "IPv4" }
}
