//! The security associations that stock engines expect for encrypted networks. Pure.
//!
//! There is no negotiation. Both ends derive each association from their addresses and from a key of the swarm.

use std::net::IpAddr;

use swarm_network::netlink::{Association, AssociationId};
use swarm_proto::v1::EncryptionKey;

/// The tunnels through ESP send from this UDP port, by which the kernel's policy recognizes their packets. Unlike a mark,
/// that needs no packet rule, which another firewall could remove. The kernel never chooses so low a port, and only root
/// can bind it.
pub(crate) const SOURCE_PORT: u16 = 50;

/// The two ends of the associations with another node.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Ends {
    /// This node's address as the other node knows it.
    pub(crate) advertised: IpAddr,
    /// The address that this node's packets have when they leave it. Behind a NAT, it is another one.
    pub(crate) local: IpAddr,
    pub(crate) remote: IpAddr,
}

/// A node accepts all keys, which come oldest first. It sends with the second, which every node has whether or not it has
/// heard of the last rotation.
pub(crate) fn associations(
    ends: Ends,
    keys: &[EncryptionKey],
) -> impl Iterator<Item = Association> {
    let Ends { advertised, local, remote } = ends;
    let association = |source, destination, spi: u32, key: &EncryptionKey| Association {
        id: AssociationId { source, destination, spi },
        key: [&key.key[..], &spi.to_be_bytes()].concat(),
    };
    let inbound =
        keys.iter().map(move |key| association(remote, local, spi(remote, key, advertised), key));
    let primary = keys.get(1).or(keys.first());
    inbound.chain(primary.map(|key| association(local, remote, spi(advertised, key, remote), key)))
}

/// The 32-bit FNV-1a hash of the addresses, each as 16 bytes, with the low half of the key's time between them.
fn spi(source: IpAddr, key: &EncryptionKey, destination: IpAddr) -> u32 {
    const OFFSET_BASIS: u32 = 0x811c_9dc5;
    const PRIME: u32 = 0x0100_0193;
    let octets = |address| match address {
        IpAddr::V4(address) => address.to_ipv6_mapped().octets(),
        IpAddr::V6(address) => address.octets(),
    };
    let time = key.lamport_time.to_be_bytes();
    let bytes = [&octets(source), &time[4..], &octets(destination)].concat();
    bytes.into_iter().fold(OFFSET_BASIS, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(PRIME))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The associations of one of two nodes, with the keys of these times.
    fn of(own: u8, other: u8, times: [u8; 3]) -> Vec<Association> {
        let key = |time: u8| EncryptionKey {
            key: vec![time; 16],
            lamport_time: time.into(),
            ..Default::default()
        };
        let local = IpAddr::from([192, 0, 2, own]);
        let ends = Ends { advertised: local, local, remote: [192, 0, 2, other].into() };
        associations(ends, &times.map(key)).collect()
    }

    #[test]
    fn two_nodes_understand_each_other_while_at_most_one_rotation_lies_between_them() {
        for (receiver, is_understood) in
            [([1, 2, 3], true), ([2, 3, 4], true), ([3, 4, 5], true), ([4, 5, 6], false)]
        {
            let sending = of(1, 2, [2, 3, 4]).pop().unwrap();
            assert_eq!(sending.id.source, IpAddr::from([192, 0, 2, 1]));
            let matches = |it: &Association| it.id == sending.id && it.key == sending.key;
            assert_eq!(of(2, 1, receiver).iter().any(matches), is_understood, "{receiver:?}");
        }
    }
}
