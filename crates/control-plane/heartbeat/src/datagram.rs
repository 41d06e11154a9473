//! The datagram format. Each datagram has 73 bytes, so that a response is never larger than its request.
//!
//! ```text
//!   0  "SWP1"   4  kind   5  invitation   13  number   21  period, ms   25  node   57  tag (HMAC-SHA256, first half)
//! ```
//!
//! Numbers are big-endian, and the node's ID is padded with zeros. The tag covers everything before it, including the
//! kind, so one kind cannot pass for another.
//!
//! In a heartbeat, the field of the period holds the node's round trip in whole milliseconds, plus one. Zero means that
//! the node has not measured it.

use std::time::Duration;

use crate::key::{Key, TAG_BYTES};

const MAGIC: &[u8; 4] = b"SWP1";
/// SwarmKit's node IDs have 25 characters.
const NAME_BYTES: usize = 32;
const BODY_BYTES: usize = 25 + NAME_BYTES;
/// The size of every datagram.
pub(crate) const DATAGRAM_BYTES: usize = BODY_BYTES + TAG_BYTES;

/// Is added to a round trip, so that the zero of a local network differs from a missing measurement.
const ROUND_TRIP_OFFSET: Duration = Duration::from_millis(1);

/// The kind of a datagram.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A heartbeat. Its number is higher than that of all earlier ones.
    Heartbeat,
    /// The manager received the heartbeat with this number. The next one is due after the period.
    Answer,
    /// The manager requests a heartbeat at once. These requests have increasing numbers of their own.
    Probe,
    /// The manager does not know this invitation. It has no key to sign this with, so this is only a hint.
    Unknown,
}

/// A node's ID.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Name([u8; NAME_BYTES]);

impl Name {
    /// `None` for an ID that is too long. No node has one.
    pub(crate) fn new(node_id: &str) -> Option<Self> {
        let mut name = [0; NAME_BYTES];
        name.get_mut(..node_id.len())?.copy_from_slice(node_id.as_bytes());
        Some(Self(name))
    }

    /// The ID; empty if it is not valid UTF-8.
    pub(crate) fn as_str(&self) -> &str {
        std::str::from_utf8(&self.0).unwrap_or_default().trim_end_matches('\0')
    }
}

/// A datagram without its tag.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Datagram {
    pub(crate) kind: Kind,
    /// The ID of its invitation.
    pub(crate) invitation: u64,
    pub(crate) number: u64,
    /// The period in an answer, and the encoded [round trip](Self::round_trip) in a heartbeat. Zero if unused.
    pub(crate) period: Duration,
    /// The node that sends heartbeats, also in datagrams from the manager.
    pub(crate) node: Name,
}

impl Datagram {
    pub(crate) fn new(kind: Kind, node: Name, invitation: u64, number: u64) -> Self {
        Self { kind, invitation, number, period: Duration::ZERO, node }
    }

    /// This heartbeat with the round trip that its node has measured.
    pub(crate) fn with_round_trip(self, round_trip: Option<Duration>) -> Self {
        Self { period: round_trip.map_or(Duration::ZERO, |time| time + ROUND_TRIP_OFFSET), ..self }
    }

    /// The round trip that this heartbeat reports, if any.
    pub(crate) fn round_trip(&self) -> Option<Duration> {
        self.period.checked_sub(ROUND_TRIP_OFFSET)
    }

    /// Encodes the datagram. Without a key, the tag is zero.
    pub(crate) fn encode(&self, key: Option<&Key>) -> [u8; DATAGRAM_BYTES] {
        let mut bytes = [0; DATAGRAM_BYTES];
        bytes[..4].copy_from_slice(MAGIC);
        bytes[4] = match self.kind {
            Kind::Heartbeat => 1,
            Kind::Answer => 2,
            Kind::Probe => 3,
            Kind::Unknown => 4,
        };
        bytes[5..13].copy_from_slice(&self.invitation.to_be_bytes());
        bytes[13..21].copy_from_slice(&self.number.to_be_bytes());
        let period = u32::try_from(self.period.as_millis()).unwrap_or(u32::MAX);
        bytes[21..25].copy_from_slice(&period.to_be_bytes());
        bytes[25..BODY_BYTES].copy_from_slice(&self.node.0);
        if let Some(key) = key {
            let tag = key.sign(&bytes[..BODY_BYTES]);
            bytes[BODY_BYTES..].copy_from_slice(&tag);
        }
        bytes
    }

    /// Decodes a datagram; `None` if it is not one of ours. The contents are unverified until [`is_signed`] has checked
    /// them.
    pub(crate) fn read(bytes: &[u8]) -> Option<Self> {
        let bytes: &[u8; DATAGRAM_BYTES] = bytes.try_into().ok()?;
        if &bytes[..4] != MAGIC {
            return None;
        }
        let kind = match bytes[4] {
            1 => Kind::Heartbeat,
            2 => Kind::Answer,
            3 => Kind::Probe,
            4 => Kind::Unknown,
            _ => return None,
        };
        let number = |from: usize| {
            let mut number = [0; 8];
            number.copy_from_slice(&bytes[from..from + 8]);
            u64::from_be_bytes(number)
        };
        let mut node = [0; NAME_BYTES];
        node.copy_from_slice(&bytes[25..BODY_BYTES]);
        let mut period = [0; 4];
        period.copy_from_slice(&bytes[21..25]);
        Some(Self {
            kind,
            invitation: number(5),
            number: number(13),
            period: Duration::from_millis(u32::from_be_bytes(period).into()),
            node: Name(node),
        })
    }
}

/// Whether the datagram was signed with this key.
pub(crate) fn is_signed(bytes: &[u8], key: &Key) -> bool {
    bytes.len() == DATAGRAM_BYTES && key.has_signed(&bytes[..BODY_BYTES], &bytes[BODY_BYTES..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn survives_a_round_trip_and_detects_every_change() {
        let key = Key::derive(b"secret", "n");
        let node = Name::new("n").expect("short");
        let datagram = Datagram {
            period: Duration::from_millis(500),
            ..Datagram::new(Kind::Answer, node, 7, 9)
        };
        assert_eq!(node.as_str(), "n");
        assert_eq!(Name::new(&"n".repeat(33)), None);
        let bytes = datagram.encode(Some(&key));
        assert_eq!(Datagram::read(&bytes), Some(datagram));
        assert!(is_signed(&bytes, &key));
        assert!(!is_signed(&bytes, &Key::derive(b"secret", "m")));
        for at in 0..bytes.len() {
            let mut changed = bytes;
            changed[at] ^= 1;
            assert!(!is_signed(&changed, &key), "byte {at}");
        }
    }

    #[test]
    fn invalid_datagrams_are_ignored() {
        let node = Name::new("n").expect("short");
        let whole = Datagram::new(Kind::Heartbeat, node, 1, 1).encode(None);
        for bytes in [&b""[..], b"SWP1", &whole[1..], &[&whole[..], b"x"].concat(), &[0; 73]] {
            assert_eq!(Datagram::read(bytes), None, "{bytes:?}");
        }
    }
}
