//! Decides which entries turn the kernel's peers into the configured ones.

use std::collections::BTreeMap;

use netlink_packet_wireguard::{
    WireguardAddressFamily, WireguardAllowedIp, WireguardAllowedIpAttr as IpAttribute,
    WireguardAttribute, WireguardPeer as Entry, WireguardPeerAttribute as Attribute,
    WireguardPeerFlags as Flags,
};

use crate::Peer;

/// What the kernel has for each public key.
pub(super) type Present = BTreeMap<[u8; 32], Vec<Attribute>>;

/// Reads a dump of the device, in which a peer may continue in the next message.
pub(super) fn peers(dump: impl Iterator<Item = WireguardAttribute>) -> Present {
    let mut present = Present::new();
    for attribute in dump {
        let WireguardAttribute::Peers(entries) = attribute else { continue };
        for Entry(attributes) in entries {
            let key = attributes.iter().find_map(|attribute| match attribute {
                Attribute::PublicKey(key) => Some(*key),
                _ => None,
            });
            if let Some(key) = key {
                present.entry(key).or_default().extend(attributes);
            }
        }
    }
    present
}

/// Leaves unchanged peers alone, since replacing a peer's address drops its packets for a moment.
pub(super) fn changes(mut present: Present, wanted: &[Peer]) -> Vec<Entry> {
    let mut entries = Vec::new();
    let mut add = |key, attributes: &[Attribute]| {
        entries.push(Entry([&[Attribute::PublicKey(key)], attributes].concat()));
    };
    for peer in wanted {
        let key = peer.public_key;
        let known = present.remove(&key);
        let endpoint = Attribute::Endpoint(peer.endpoint);
        if !known.as_ref().is_some_and(|known| known.contains(&endpoint)) {
            add(key, &[endpoint]);
        }
        let address = IpAttribute::IpAddr(peer.address.into());
        if !known.iter().flatten().any(|attribute| allows(attribute, &address)) {
            let allowed = vec![
                IpAttribute::Family(WireguardAddressFamily::Ipv4),
                address,
                IpAttribute::Cidr(32),
            ];
            add(
                key,
                &[
                    Attribute::Flags(Flags::ReplaceAllowedIps),
                    Attribute::AllowedIps(vec![WireguardAllowedIp(allowed)]),
                ],
            );
        }
        if known.is_none() {
            // Turning keepalives on starts a handshake. Without one, a peer that called too early would wait for 5 s,
            // and one that has a session with this node's previous device for 15 s.
            add(key, &[Attribute::PersistentKeepalive(u16::MAX)]);
            add(key, &[Attribute::PersistentKeepalive(0)]);
        }
    }
    present.into_keys().for_each(|key| add(key, &[Attribute::Flags(Flags::RemoveMe)]));
    entries
}

fn allows(attribute: &Attribute, address: &IpAttribute) -> bool {
    matches!(attribute, Attribute::AllowedIps(all) if all.iter().any(|one| one.0.contains(address)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(number: u8, port: u16) -> Peer {
        Peer {
            public_key: [number; 32],
            endpoint: ([192, 0, 2, number], port).into(),
            address: [10, 0, 0, number].into(),
        }
    }

    #[test]
    fn only_differences_are_sent() {
        let first = changes(Present::new(), &[peer(1, 7), peer(2, 7), peer(3, 7)]);
        let present = peers([WireguardAttribute::Peers(first)].into_iter());
        let expected = [
            Entry(vec![Attribute::PublicKey([2; 32]), Attribute::Endpoint(peer(2, 8).endpoint)]),
            Entry(vec![Attribute::PublicKey([3; 32]), Attribute::Flags(Flags::RemoveMe)]),
        ];
        assert_eq!(changes(present, &[peer(1, 7), peer(2, 8)]), expected);
    }
}
