//! Decides which entries turn the kernel's peers into the configured ones.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use netlink_packet_wireguard::{
    WireguardAddressFamily, WireguardAllowedIp, WireguardAllowedIpAttr as IpAttribute,
    WireguardAttribute, WireguardPeer as Entry, WireguardPeerAttribute as Attribute,
    WireguardPeerFlags as Flags,
};

use crate::Peer;
use crate::config::KEEPALIVE_SECONDS;

/// A session ends this long after its handshake. Keepalives renew it before that, as long as the peer answers.
const SESSION_SECONDS: u64 = 180;

/// The configured peers by their keys.
pub(super) type Configured = BTreeMap<[u8; 32], Peer>;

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
pub(super) fn changes(mut present: Present, before: &Configured, wanted: &[Peer]) -> Vec<Entry> {
    let mut entries = Vec::new();
    let mut add = |key, attributes: &[Attribute]| {
        entries.push(Entry([&[Attribute::PublicKey(key)], attributes].concat()));
    };
    for peer in wanted {
        let key = peer.public_key;
        let known = present.remove(&key);
        let in_use = known.as_deref().and_then(endpoint);
        if !in_use.is_some_and(|in_use| peer.keeps(in_use, before.get(&key))) {
            add(key, &[Attribute::Endpoint(peer.likeliest())]);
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
        }
        let keepalive = Attribute::PersistentKeepalive(peer.nat.map_or(0, |_| KEEPALIVE_SECONDS));
        if !known.is_some_and(|known| known.contains(&keepalive)) {
            add(key, &[keepalive]);
        }
    }
    present.into_keys().for_each(|key| add(key, &[Attribute::Flags(Flags::RemoveMe)]));
    entries
}

/// The kernel knows one endpoint for each peer. These entries give the next one to the peers that have no session.
/// `now` is in seconds since 1970.
pub(super) fn turns(present: &Present, configured: &Configured, now: u64) -> Vec<Entry> {
    let is_session = |attribute: &Attribute| {
        matches!(attribute, Attribute::LastHandshake(at)
            if at.seconds.unsigned_abs().abs_diff(now) < SESSION_SECONDS)
    };
    let turn = |(key, attributes): (&[u8; 32], &Vec<Attribute>)| {
        let peer = configured.get(key).filter(|_| !attributes.iter().any(is_session))?;
        let next = peer.candidates().find(|it| Some(*it) != endpoint(attributes))?;
        Some(Entry(vec![Attribute::PublicKey(*key), Attribute::Endpoint(next)]))
    };
    present.iter().filter_map(turn).collect()
}

fn endpoint(attributes: &[Attribute]) -> Option<SocketAddr> {
    attributes.iter().find_map(|attribute| match attribute {
        Attribute::Endpoint(endpoint) => Some(*endpoint),
        _ => None,
    })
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
            nat: None,
        }
    }

    fn behind_nat(outside: [u8; 4]) -> Peer {
        Peer { nat: Some(crate::Nat { outside: Some((outside, 7).into()) }), ..peer(1, 7) }
    }

    fn moved_to(endpoint: SocketAddr) -> Vec<Entry> {
        vec![Entry(vec![Attribute::PublicKey([1; 32]), Attribute::Endpoint(endpoint)])]
    }

    #[test]
    fn an_endpoint_that_the_kernel_has_learned_stays_until_the_peer_moves() {
        let (old, new) = (behind_nat([203, 0, 113, 1]), behind_nat([203, 0, 113, 2]));
        let Entry(attributes) = moved_to(([198, 51, 100, 1], 40_000).into()).remove(0);
        let mut first = changes(Present::new(), &Configured::new(), std::slice::from_ref(&old));
        first.insert(0, Entry(attributes));
        let present = peers([WireguardAttribute::Peers(first)].into_iter());
        let before = Configured::from([(old.public_key, old.clone())]);
        assert_eq!(changes(present.clone(), &before, &[old]), []);
        assert_eq!(
            changes(present, &before, std::slice::from_ref(&new)),
            moved_to(new.likeliest())
        );
    }

    #[test]
    fn the_endpoints_take_turns_while_there_is_no_session() {
        let peer = behind_nat([203, 0, 113, 1]);
        let configured = Configured::from([(peer.public_key, peer.clone())]);
        for (in_use, handshake, expect) in [
            (peer.likeliest(), 0, moved_to(peer.endpoint)),
            (peer.endpoint, 800, moved_to(peer.likeliest())),
            (peer.endpoint, 900, Vec::new()),
        ] {
            let at =
                netlink_packet_wireguard::WireguardTimeSpec { seconds: handshake, nano_seconds: 0 };
            let attributes = vec![Attribute::Endpoint(in_use), Attribute::LastHandshake(at)];
            let present = Present::from([(peer.public_key, attributes)]);
            assert_eq!(turns(&present, &configured, 1000), expect);
        }
    }

    #[test]
    fn only_differences_are_sent() {
        let first =
            changes(Present::new(), &Configured::new(), &[peer(1, 7), peer(2, 7), peer(3, 7)]);
        let present = peers([WireguardAttribute::Peers(first)].into_iter());
        let expected = [
            Entry(vec![Attribute::PublicKey([2; 32]), Attribute::Endpoint(peer(2, 8).endpoint)]),
            Entry(vec![Attribute::PublicKey([3; 32]), Attribute::Flags(Flags::RemoveMe)]),
        ];
        assert_eq!(changes(present, &Configured::new(), &[peer(1, 7), peer(2, 8)]), expected);
    }
}
