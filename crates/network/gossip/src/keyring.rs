//! Encrypts packets and streams with AES-GCM, as memberlist does.
//!
//! A packet is a version, a nonce, the ciphertext and a tag. On a stream, a header with the length precedes that.

use std::fmt;

use ring::aead::{AES_128_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use serde::{Deserialize, Serialize};
use swarm_proto::v1::EncryptionKey;

use crate::{Error, MESSAGE_BYTES_MAX, Result};

/// The length of the header that begins each direction of a stream.
pub const STREAM_HEADER_BYTES: usize = 5;

const SUBSYSTEM: &str = "networking:gossip";
/// The version of the encryption that has no padding.
const VERSION: u8 = 1;
/// The first byte of a stream's header.
const ENCRYPTED: u8 = 10;

/// A key for AES-128.
pub type Key = [u8; 16];

/// The swarm's keys for gossip, oldest first.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Vec<Key>")]
pub struct Keyring(Vec<Key>);

impl Keyring {
    /// The keys for gossip among those that the managers send; `None` if there are none.
    pub fn of(keys: &[EncryptionKey]) -> Option<Self> {
        let mut own: Vec<_> = keys.iter().filter(|key| key.subsystem == SUBSYSTEM).collect();
        own.sort_by_key(|key| key.lamport_time);
        let own: Vec<Key> = own.iter().filter_map(|key| key.key[..].try_into().ok()).collect();
        own.try_into().ok()
    }

    pub(crate) fn seal_packet(&self, nonce: [u8; NONCE_LEN], plain: &[u8]) -> Vec<u8> {
        self.seal(&[], nonce, plain)
    }

    pub(crate) fn seal_stream(&self, nonce: [u8; NONCE_LEN], plain: &[u8]) -> Vec<u8> {
        let length = 1 + NONCE_LEN + plain.len() + AES_128_GCM.tag_len();
        let [a, b, c, d] = u32::try_from(length).unwrap_or(u32::MAX).to_be_bytes();
        self.seal(&[ENCRYPTED, a, b, c, d], nonce, plain)
    }

    pub(crate) fn open_packet(&self, sealed: &[u8]) -> Result<Vec<u8>> {
        self.open(&[], sealed)
    }

    pub(crate) fn open_stream(&self, stream: &[u8]) -> Result<Vec<u8>> {
        let (header, sealed) =
            stream.split_at_checked(STREAM_HEADER_BYTES).ok_or(Error::Foreign)?;
        self.open(header, sealed)
    }

    /// All members have the second-oldest key, whether or not they have heard of the last rotation.
    fn seal(&self, header: &[u8], nonce: [u8; NONCE_LEN], plain: &[u8]) -> Vec<u8> {
        let mut sealed = [header, &[VERSION], &nonce, plain].concat();
        let start = sealed.len() - plain.len();
        let tag = cipher(self.0.get(1).unwrap_or(&self.0[0])).seal_in_place_separate_tag(
            Nonce::assume_unique_for_key(nonce),
            Aad::from(header),
            &mut sealed[start..],
        );
        sealed.extend(tag.expect("AES-GCM takes messages of up to 64 GB").as_ref());
        sealed
    }

    fn open(&self, header: &[u8], sealed: &[u8]) -> Result<Vec<u8>> {
        let parts = sealed.strip_prefix(&[VERSION]).and_then(<[u8]>::split_first_chunk);
        let (nonce, ciphertext) = parts.ok_or(Error::Foreign)?;
        let open = |key| {
            let mut plain = ciphertext.to_vec();
            let nonce = Nonce::assume_unique_for_key(*nonce);
            let length =
                cipher(key).open_in_place(nonce, Aad::from(header), &mut plain).ok()?.len();
            plain.truncate(length);
            Some(plain)
        };
        // The key in use comes first.
        let keys = self.0.iter().cycle().skip(1).take(self.0.len());
        keys.into_iter().find_map(open).ok_or(Error::Foreign)
    }
}

impl TryFrom<Vec<Key>> for Keyring {
    type Error = &'static str;

    fn try_from(keys: Vec<Key>) -> std::result::Result<Self, Self::Error> {
        if keys.is_empty() { Err("a keyring needs a key") } else { Ok(Self(keys)) }
    }
}

impl fmt::Debug for Keyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Keyring({} keys)", self.0.len())
    }
}

/// How many bytes follow a stream's header.
pub fn stream_body_bytes(header: [u8; STREAM_HEADER_BYTES]) -> Result<usize> {
    let [ENCRYPTED, length @ ..] = header else { return Err(Error::Foreign) };
    let length = usize::try_from(u32::from_be_bytes(length)).ok();
    length.filter(|length| *length <= MESSAGE_BYTES_MAX).ok_or(Error::TooLong)
}

fn cipher(key: &Key) -> LessSafeKey {
    LessSafeKey::new(UnboundKey::new(&AES_128_GCM, key).expect("the key has the cipher's length"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The managers' keys after so many rotations, in no particular order.
    fn keyring(rotations: u8) -> Keyring {
        let key = |subsystem: &str, number: u8| EncryptionKey {
            subsystem: subsystem.into(),
            key: vec![number; 16],
            lamport_time: number.into(),
            ..EncryptionKey::default()
        };
        let gossip = [1, 2, 0].map(|index| key(SUBSYSTEM, rotations + index));
        Keyring::of(&[&gossip[..], &[key("networking:ipsec", 99)]].concat()).unwrap()
    }

    #[test]
    fn members_understand_each_other_across_one_rotation() {
        for (sender, is_understood) in [(0, false), (1, true), (2, true), (3, true), (4, false)] {
            let packet = keyring(sender).seal_packet([7; NONCE_LEN], b"news");
            let opened = keyring(2).open_packet(&packet).ok();
            assert_eq!(opened, is_understood.then(|| b"news".to_vec()), "{sender}");
        }
    }

    #[test]
    fn no_byte_of_a_stream_can_be_changed() {
        let stream = keyring(0).seal_stream([7; NONCE_LEN], b"news");
        let body = stream_body_bytes(*stream.first_chunk().unwrap()).unwrap();
        assert_eq!(STREAM_HEADER_BYTES + body, stream.len());
        assert_eq!(keyring(0).open_stream(&stream).unwrap(), b"news");
        for index in 0..stream.len() {
            let mut changed = stream.clone();
            changed[index] ^= 1;
            assert!(keyring(0).open_stream(&changed).is_err(), "{index}");
        }
    }

    #[test]
    fn plain_and_huge_streams_are_refused_by_their_headers() {
        std::assert_matches!(stream_body_bytes(*b"GET /"), Err(Error::Foreign));
        std::assert_matches!(stream_body_bytes([ENCRYPTED, 2, 0, 0, 0]), Err(Error::TooLong));
    }
}
