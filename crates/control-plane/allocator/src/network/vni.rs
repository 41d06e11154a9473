//! The VXLAN IDs of a network: one for each IPv4 subnet, as stock engines need them.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use swarm_proto::network::VNI_OPTION;

use super::NetworkError;
use super::usage::Usage;

/// The field in the VXLAN header has 24 bits.
const VNIS: RangeInclusive<u32> = 1..=(1 << 24) - 1;
/// Docker leaves the IDs below this one to VLANs.
const FIRST_CHOSEN: u32 = 4096;

/// Reads the option's list.
pub(super) fn parse(list: &str) -> Result<Vec<u32>, NetworkError> {
    let mut seen = BTreeSet::new();
    let read = |text: &str| text.parse().ok().filter(|vni| VNIS.contains(vni) && seen.insert(*vni));
    let vnis: Option<Vec<u32>> = list.split(',').map(read).collect();
    vnis.ok_or_else(|| NetworkError::InvalidOption {
        option: VNI_OPTION,
        value: list.to_owned(),
        expected: format!("it must list different numbers from 1 to {}", VNIS.end()),
    })
}

/// A list of `count` IDs: the requested ones, then the lowest free ones.
pub(super) fn choose(
    usage: &Usage<'_>,
    mut requested: Vec<u32>,
    count: usize,
) -> Result<String, NetworkError> {
    requested.truncate(count);
    requested.iter().try_for_each(|vni| usage.check_vni(*vni))?;
    let taken: BTreeSet<u32> = usage.vnis().chain(requested.iter().copied()).collect();
    let free = (FIRST_CHOSEN..=*VNIS.end()).filter(|vni| !taken.contains(vni));
    let vnis = requested.into_iter().chain(free).take(count);
    Ok(vnis.map(|vni| vni.to_string()).collect::<Vec<_>>().join(","))
}
