//! Chooses one address of a network, for callers that keep the list of used addresses themselves.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use ipnet::Ipv4Net;
use swarm_proto::v1::Network;

use super::layout::Layout;

/// Why a network has no address to give. The texts are for users.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants and their fields")]
pub enum AddressError {
    #[error("invalid address {0}: it does not belong to any of this network's subnets")]
    Outside(Ipv4Addr),
    #[error("Address already in use: {0} is reserved")]
    Reserved(Ipv4Addr),
    #[error("Address already in use: {0}")]
    Taken(Ipv4Addr),
    #[error("no available IPv4 addresses on this network's address pools: {0}")]
    Exhausted(String),
}

/// The requested address, or else the next free one after `last`, with the prefix length of its subnet. Addresses are
/// given in turn, so that one returns as late as possible.
///
/// # Errors
/// The requested address is not free, or none is left.
pub fn choose_address(
    network: &Network,
    requested: Option<Ipv4Addr>,
    last: Option<Ipv4Addr>,
    taken: &BTreeSet<Ipv4Addr>,
) -> Result<Ipv4Net, AddressError> {
    let layout = Layout::of(network).ok_or_else(|| AddressError::Exhausted("none".to_owned()))?;
    let address = match requested {
        Some(own) if layout.is_reserved(own.to_bits()) => Err(AddressError::Reserved(own)),
        Some(own) if taken.contains(&own) => Err(AddressError::Taken(own)),
        Some(own) => Ok(own),
        None => {
            let usable = layout.usable();
            let next = last.map_or(0, |it| it.to_bits().wrapping_add(1));
            let mut in_turn =
                usable.starting_at(next).chain(usable.starting_at(0)).map(Ipv4Addr::from);
            let free = in_turn.find(|address| !taken.contains(address));
            free.ok_or_else(|| AddressError::Exhausted(layout.to_string()))
        }
    }?;
    layout.with_prefix(address.to_bits()).ok_or(AddressError::Outside(address))
}
