//! The host's interface that the links of a [`Lan`](super::Lan) hang on.

use crate::netlink::Netlink;
use crate::{Error, Result, sysctl};

/// Marks the VLAN sub-interfaces that were created here. Others stay when their network is removed.
const ALIAS: &str = "created by swarm";

/// The name of the parent of a network that names none.
pub(super) fn dead_end(network_id: &str) -> String {
    format!("dm-{network_id:.12}")
}

/// Finds or creates the parent, and returns its index.
pub(super) fn ensure(netlink: &mut Netlink, network_id: &str, name: Option<&str>) -> Result<u32> {
    let Some(name) = name else { return ensure_dead_end(netlink, network_id) };
    if let Some(link) = netlink.link_by_name(name)? {
        return Ok(link.header.index);
    }
    let (base, id) = split_vlan(name)?;
    let missing =
        || Error::Parent(format!("-o parent interface was not found on the host: {base}"));
    let base = netlink.link_by_name(base)?.ok_or_else(missing)?;
    netlink.add_vlan(name, base.header.index, id)?;
    let index = netlink.start_link(name)?;
    netlink.set_link_alias(index, ALIAS).map(|()| index)
}

/// Removes the parent if it was created here.
pub(super) fn remove(netlink: &mut Netlink, network_id: &str, name: Option<&str>) -> Result<()> {
    match name {
        None => netlink.delete_link(&dead_end(network_id)).map(drop),
        Some(name) if netlink.link_alias(name)?.as_deref() == Some(ALIAS) => {
            netlink.delete_link(name).map(drop)
        }
        Some(_) => Ok(()),
    }
}

fn ensure_dead_end(netlink: &mut Netlink, network_id: &str) -> Result<u32> {
    let name = dead_end(network_id);
    let peer = format!("dp-{network_id:.12}");
    if netlink.link_by_name(&name)?.is_none() {
        netlink.add_dead_end(&name, &peer)?;
    }
    for end in [&name, &peer] {
        sysctl::set_if_present(&format!("ipv6/conf/{end}/disable_ipv6"), "1")?;
    }
    netlink.start_link(&peer)?;
    netlink.start_link(&name)
}

/// Splits a name such as `eth0.10`.
fn split_vlan(name: &str) -> Result<(&str, u16)> {
    let parts = name.rsplit_once('.').and_then(|(base, id)| Some((base, id.parse::<u16>().ok()?)));
    match parts {
        Some((base, id @ 1..=4094)) => Ok((base, id)),
        Some((_, id)) => {
            Err(Error::Parent(format!("vlan id must be between 1-4094, received: {id}")))
        }
        None => Err(Error::Parent(format!(
            "invalid subinterface vlan name {name}, example formatting is eth0.10"
        ))),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_sub_interface_has_a_base_and_an_id() {
        assert_eq!(super::split_vlan("eth0.10").ok(), Some(("eth0", 10)));
        for wrong in ["eth0", "eth0.", "eth0.0", "eth0.4095", "eth0.x"] {
            assert!(super::split_vlan(wrong).is_err(), "{wrong}");
        }
    }
}
