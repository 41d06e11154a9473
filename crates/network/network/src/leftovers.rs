//! What a stopped engine has left in the kernel, and what the engine that follows it inherits. Everything here blocks.

use std::fs;
use std::path::Path;

use ipnet::Ipv4Net;
use rtnetlink::packet_route::link::{LinkAttribute, LinkMessage};

use crate::bridge::state::{Record, StateFile};
use crate::netlink::{Ipsec, Netlink, link_controller, link_kind, link_name};
use crate::{Attachment, Error, MacAddress, Result, firewall, netns, nft};

/// The interface of our default bridge.
pub const DEFAULT_BRIDGE: &str = "swarm0";
const DOCKERS_BRIDGE: &str = "docker0";
/// The request ID of dockerd's associations for IPsec.
const DOCKERS_IPSEC_OWNER: u32 = 0x00D0_C4E3;
const ETHERNET_MTU: u32 = 1500;

/// Removes the rules, tunnels and bridges of a dockerd whose containers have stopped.
pub fn clear_dockerd(bridges: &[&str], exec_root: Option<&Path>) -> Result<()> {
    let namespaces =
        exec_root.into_iter().flat_map(|root| fs::read_dir(root.join("netns"))).flatten().flatten();
    // `default` is the host's namespace.
    for namespace in namespaces.filter(|it| it.file_name() != "default") {
        // The kernel would free the tunnels' identifiers only some time later. The file may no longer be a namespace.
        let _ = netns::run_in(namespace.path(), delete_virtual_links);
        netns::remove(namespace.path())?;
    }
    // A kernel without IPsec has no associations.
    if let Ok(mut ipsec) = Ipsec::open(DOCKERS_IPSEC_OWNER) {
        ipsec
            .associations()
            .unwrap_or_default()
            .into_iter()
            .try_for_each(|id| ipsec.delete_association(id))?;
    }
    firewall::dockerd::remove_rules(bridges)?;
    bridges.iter().try_for_each(|name| delete_unused_bridge(name).map(drop))
}

/// Removes the links that a stopped dockerd was about to delete.
///
/// dockerd moves a link back to the host's namespace before it deletes it, and may exit between the two steps. A VXLAN
/// device then blocks its network's identifier, even for dockerd itself, and a veth pair keeps its bridge in use.
pub fn clear_stray_links(bridges: &[&str]) -> Result<()> {
    let mut netlink = Netlink::open()?;
    let links = netlink.links()?;
    let bridges: Vec<u32> = links
        .iter()
        .filter(|link| link_name(link).is_some_and(|name| bridges.contains(&name)))
        .map(|link| link.header.index)
        .collect();
    let strays = links.iter().filter(|link| is_stray(link, &bridges));
    strays.filter_map(link_name).try_for_each(|name| netlink.delete_link(name).map(drop))
}

/// dockerd's links have names such as `vx-001001-7kymn` and `veth3f6f6c5`.
fn is_stray(link: &LinkMessage, bridges: &[u32]) -> bool {
    let name = link_name(link).unwrap_or_default();
    match link_kind(link).as_deref() {
        Some("vxlan") => name.rsplit_once('-').is_some_and(|(start, _)| has_id(start, "vx-", 6)),
        Some("veth") => {
            let leads_elsewhere =
                link.attributes.iter().any(|it| matches!(it, LinkAttribute::LinkNetNsId(_)));
            has_id(name, "veth", 7)
                && !leads_elsewhere
                && link_controller(link).is_some_and(|bridge| bridges.contains(&bridge))
        }
        _ => false,
    }
}

fn has_id(name: &str, prefix: &str, hex_digits: usize) -> bool {
    name.strip_prefix(prefix)
        .is_some_and(|id| id.len() == hex_digits && u64::from_str_radix(id, 16).is_ok())
}

/// Makes this the address of our default bridge, unless containers use the bridge.
pub fn inherit_default_bridge(state_directory: &Path, address: Ipv4Net) -> Result<()> {
    if !delete_unused_bridge(DEFAULT_BRIDGE)? {
        return Ok(());
    }
    StateFile::new(state_directory, DEFAULT_BRIDGE)
        .save(|| Record::<Attachment>::new(address, Vec::new()))
}

/// Removes the bridges and rules of our daemon, whose containers have stopped. dockerd's default bridge gets the address
/// of ours, since dockerd keeps the address of a bridge that it finds.
pub fn clear_ours(state_directory: &Path) -> Result<()> {
    for name in StateFile::names(state_directory) {
        delete_unused_bridge(&name)?;
        firewall::remove(&name)?;
        match nft::delete(&name) {
            Ok(()) | Err(Error::NftMissing) => {}
            Err(error) => return Err(error),
        }
    }
    let mut netlink = Netlink::open()?;
    if let Some(Record { subnet, .. }) = StateFile::new(state_directory, DEFAULT_BRIDGE).load()?
        && netlink.link_by_name(DEFAULT_BRIDGE)?.is_none()
        && netlink.link_by_name(DOCKERS_BRIDGE)?.is_none()
    {
        netlink.add_bridge(
            DOCKERS_BRIDGE,
            MacAddress::for_endpoint(subnet.addr()),
            ETHERNET_MTU,
        )?;
        let index = netlink.start_link(DOCKERS_BRIDGE)?;
        netlink.add_address(index, subnet)?;
    }
    Ok(())
}

fn delete_virtual_links() -> Result<()> {
    let mut netlink = Netlink::open()?;
    let mut links = netlink.links()?;
    links.retain(|link| matches!(link_kind(link).as_deref(), Some("vxlan" | "veth")));
    links.iter().filter_map(link_name).try_for_each(|name| netlink.delete_link(name).map(drop))
}

/// Returns whether the bridge is gone. One that the user has named may be the user's own, and so it stays.
fn delete_unused_bridge(name: &str) -> Result<bool> {
    let is_engines = has_id(name, "br-", 12)
        || [DEFAULT_BRIDGE, DOCKERS_BRIDGE].contains(&name)
        || name.ends_with("_gwbridge");
    let mut netlink = Netlink::open()?;
    let Some(bridge) = netlink.link_by_name(name)? else { return Ok(true) };
    let has_ports =
        netlink.links()?.iter().any(|link| link_controller(link) == Some(bridge.header.index));
    if has_ports || !is_engines {
        return Ok(false);
    }
    netlink.delete_link(name).map(|_| true)
}
