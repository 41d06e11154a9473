//! The messages of memberlist: a byte for the kind, and then MessagePack.
//!
//! Stock engines send bytes as MessagePack's strings, and may wrap a message in a checksum, in LZW, or in a compound.

use std::net::{IpAddr, SocketAddr};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use weezl::{BitOrder, LzwStatus};

use crate::{Error, MESSAGE_BYTES_MAX, MemberName, Result};

const PING: u8 = 0;
const ACK: u8 = 2;
const SUSPECT: u8 = 3;
const ALIVE: u8 = 4;
const DEAD: u8 = 5;
const PUSH_PULL: u8 = 6;
const COMPOUND: u8 = 7;
const USER: u8 = 8;
const COMPRESSED: u8 = 9;
const CHECKSUM: u8 = 12;

/// Stock engines wrap a message at most four times, and nest no maps.
const DEPTH_MAX: usize = 8;

/// The lowest, highest and current version of the protocol, and then those of NetworkDB. A highest version of 3 asks for
/// pings over TCP when UDP fails, but promises neither nacks (4) nor checksums (5).
pub(crate) const VERSIONS: [u8; 6] = [1, 3, 2, 0, 0, 0];

/// Packets and streams frame NetworkDB's messages differently.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Transport {
    Packet,
    Stream,
}

/// Of two claims with the same incarnation, the one with the later state counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum State {
    Alive,
    Suspect,
    Dead,
    Left,
}

/// What somebody says about a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Claim {
    pub(crate) name: MemberName,
    /// Only the member itself raises it, to refute a suspicion.
    pub(crate) incarnation: u32,
    pub(crate) state: State,
    /// An accusation in a packet has none.
    pub(crate) contact: Option<Contact>,
}

/// How to talk to a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Contact {
    pub(crate) address: SocketAddr,
    pub(crate) versions: Vec<u8>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Message {
    Ping {
        sequence: u32,
        target: MemberName,
    },
    Ack {
        sequence: u32,
    },
    Claim {
        claim: Claim,
        accuser: MemberName,
    },
    /// All that the sender knows of members, and of their networks.
    PushPull {
        claims: Vec<Claim>,
        networks: Vec<u8>,
    },
    /// A message of NetworkDB.
    User(Vec<u8>),
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Probe {
    seq_no: u32,
    node: MemberName,
}

/// The fields of all messages about a member. Each kind has some of them, and readers skip the others.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct About {
    incarnation: u32,
    /// Push/pull calls the member `Name`, and packets call it `Node`.
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<MemberName>,
    #[serde(skip_serializing_if = "Option::is_none")]
    node: Option<MemberName>,
    #[serde(skip_serializing_if = "Option::is_none")]
    from: Option<MemberName>,
    addr: Option<ByteBuf>,
    port: u16,
    vsn: Option<ByteBuf>,
    state: u8,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct PushPullHeader {
    nodes: usize,
    user_state_len: usize,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct UserHeader {
    user_msg_len: usize,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Compressed {
    buf: ByteBuf,
}

impl Message {
    pub(crate) fn encode(&self, transport: Transport) -> Vec<u8> {
        match self {
            Self::Ping { sequence, target } => {
                with_map(PING, &Probe { seq_no: *sequence, node: target.clone() })
            }
            Self::Ack { sequence } => {
                with_map(ACK, &Probe { seq_no: *sequence, ..Probe::default() })
            }
            Self::Claim { claim, accuser } => {
                let kind = match claim.state {
                    State::Alive => ALIVE,
                    State::Suspect => SUSPECT,
                    State::Dead | State::Left => DEAD,
                };
                let node = Some(claim.name.clone());
                with_map(kind, &About { node, from: Some(accuser.clone()), ..About::of(claim) })
            }
            Self::PushPull { claims, networks } => {
                let header = PushPullHeader { nodes: claims.len(), user_state_len: networks.len() };
                let mut bytes = with_map(PUSH_PULL, &header);
                for claim in claims {
                    write(
                        &mut bytes,
                        &About { name: Some(claim.name.clone()), ..About::of(claim) },
                    );
                }
                bytes.extend(networks);
                bytes
            }
            Self::User(message) => {
                let mut bytes = match transport {
                    Transport::Packet => vec![USER],
                    Transport::Stream => {
                        with_map(USER, &UserHeader { user_msg_len: message.len() })
                    }
                };
                bytes.extend(message);
                bytes
            }
        }
    }

    /// The messages in a packet or a stream, without those of unknown kinds.
    pub(crate) fn decode(bytes: &[u8], transport: Transport) -> Result<Vec<Self>> {
        let mut reader =
            Unwrapper { transport, bytes_left: MESSAGE_BYTES_MAX, messages: Vec::new() };
        reader.unwrap(bytes, 0)?;
        Ok(reader.messages)
    }
}

/// Puts at most 255 encoded messages, each shorter than 64 KiB, into one.
pub(crate) fn compound(parts: &[&[u8]]) -> Vec<u8> {
    let lengths = parts.iter().flat_map(|part| (part.len() as u16).to_be_bytes());
    [COMPOUND, parts.len() as u8].into_iter().chain(lengths).chain(parts.concat()).collect()
}

struct Unwrapper {
    transport: Transport,
    /// How much more may be decompressed.
    bytes_left: usize,
    messages: Vec<Message>,
}

impl Unwrapper {
    fn unwrap(&mut self, bytes: &[u8], depth: usize) -> Result<()> {
        let (&kind, mut rest) =
            bytes.split_first().filter(|_| depth < DEPTH_MAX).ok_or(Error::Malformed("wrapper"))?;
        match kind {
            // The encryption has checked the bytes already.
            CHECKSUM => take(&mut rest, 4).and_then(|_| self.unwrap(rest, depth + 1)),
            COMPRESSED => {
                let plain = decompress(&read::<Compressed>(&mut rest)?.buf, self.bytes_left)?;
                // All compressed parts share one limit, so that nesting can't multiply the size.
                self.bytes_left -= plain.len();
                self.unwrap(&plain, depth + 1)
            }
            COMPOUND => {
                let count = usize::from(take(&mut rest, 1)?[0]);
                for length in take(&mut rest, 2 * count)?.as_chunks().0 {
                    self.unwrap(take(&mut rest, u16::from_be_bytes(*length).into())?, depth + 1)?;
                }
                Ok(())
            }
            _ => plain(kind, rest, self.transport).map(|message| self.messages.extend(message)),
        }
    }
}

fn plain(kind: u8, mut rest: &[u8], transport: Transport) -> Result<Option<Message>> {
    let rest = &mut rest;
    Ok(Some(match kind {
        PING => {
            read(rest).map(|it: Probe| Message::Ping { sequence: it.seq_no, target: it.node })?
        }
        ACK => Message::Ack { sequence: read::<Probe>(rest)?.seq_no },
        ALIVE | SUSPECT | DEAD => {
            let about: About = read(rest)?;
            let state = match kind {
                ALIVE => State::Alive,
                SUSPECT => State::Suspect,
                _ if about.from == about.node => State::Left,
                _ => State::Dead,
            };
            let accuser = about.from.clone().unwrap_or_default();
            Message::Claim { claim: about.into_claim(state)?, accuser }
        }
        PUSH_PULL => {
            let header: PushPullHeader = read(rest)?;
            let claims = (0..header.nodes).map(|_| {
                let about: About = read(rest)?;
                let states = [State::Alive, State::Suspect, State::Dead, State::Left];
                let state =
                    *states.get(usize::from(about.state)).ok_or(Error::Malformed("state"))?;
                about.into_claim(state)
            });
            let claims = claims.collect::<Result<_>>()?;
            Message::PushPull { claims, networks: take(rest, header.user_state_len)?.to_vec() }
        }
        USER if transport == Transport::Packet => Message::User(rest.to_vec()),
        USER => {
            let length = read::<UserHeader>(rest)?.user_msg_len;
            Message::User(take(rest, length)?.to_vec())
        }
        _ => return Ok(None),
    }))
}

impl About {
    fn of(claim: &Claim) -> Self {
        let contact = claim.contact.as_ref();
        let octets = |contact: &Contact| match contact.address.ip() {
            IpAddr::V4(address) => address.octets().to_vec(),
            IpAddr::V6(address) => address.octets().to_vec(),
        };
        Self {
            incarnation: claim.incarnation,
            addr: contact.map(octets).map(ByteBuf::from),
            port: contact.map_or(0, |contact| contact.address.port()),
            vsn: contact.map(|contact| contact.versions.clone().into()),
            state: claim.state as u8,
            ..Self::default()
        }
    }

    fn into_claim(self, state: State) -> Result<Claim> {
        let ip = self.addr.and_then(|octets| {
            let ipv4 = <[u8; 4]>::try_from(&octets[..]).map(IpAddr::from);
            ipv4.or_else(|_| <[u8; 16]>::try_from(&octets[..]).map(IpAddr::from)).ok()
        });
        let contact = ip.map(|ip| Contact {
            address: SocketAddr::new(ip.to_canonical(), self.port),
            versions: self.vsn.unwrap_or_default().into_vec(),
        });
        let name = self.node.or(self.name).ok_or(Error::Malformed("name"))?;
        Ok(Claim { name, incarnation: self.incarnation, state, contact })
    }
}

fn with_map(kind: u8, map: &impl Serialize) -> Vec<u8> {
    let mut bytes = vec![kind];
    write(&mut bytes, map);
    bytes
}

fn write(bytes: &mut Vec<u8>, map: &impl Serialize) {
    rmp_serde::encode::write_named(bytes, map).expect("plain fields can be written to memory");
}

fn read<T: DeserializeOwned>(rest: &mut &[u8]) -> Result<T> {
    let mut reader = rmp_serde::Deserializer::new(rest);
    reader.set_max_depth(DEPTH_MAX);
    Ok(T::deserialize(&mut reader)?)
}

fn take<'a>(rest: &mut &'a [u8], length: usize) -> Result<&'a [u8]> {
    rest.split_off(..length).ok_or(Error::Malformed("length"))
}

fn decompress(mut input: &[u8], bytes_max: usize) -> Result<Vec<u8>> {
    let mut decoder = weezl::decode::Decoder::new(BitOrder::Lsb, 8);
    let mut plain = Vec::new();
    let mut buffer = [0; 4096];
    loop {
        let step = decoder.decode_bytes(input, &mut buffer);
        input = &input[step.consumed_in..];
        plain.extend(&buffer[..step.consumed_out]);
        match step.status {
            _ if plain.len() > bytes_max => return Err(Error::TooLong),
            Ok(LzwStatus::Done) => return Ok(plain),
            Ok(_) if step.consumed_in + step.consumed_out > 0 => {}
            _ => return Err(Error::Malformed("compression")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn compressed(plain: &[u8]) -> Vec<u8> {
        let buf = weezl::encode::Encoder::new(BitOrder::Lsb, 8).encode(plain).unwrap();
        with_map(COMPRESSED, &std::collections::BTreeMap::from([("Buf", ByteBuf::from(buf))]))
    }

    #[test]
    fn wrappers_are_removed_and_unknown_kinds_are_skipped() {
        let messages = [Message::Ack { sequence: 7 }, Message::User(vec![1, 2, 3])];
        let [ack, user] = messages.clone().map(|message| message.encode(Transport::Packet));
        let inner = compressed(&compound(&[&ack, &[11, 0x80], &user]));
        let packet = [&[CHECKSUM, 0, 0, 0, 0][..], &inner].concat();
        assert_eq!(Message::decode(&packet, Transport::Packet).unwrap(), messages);
        for length in 0..packet.len() {
            assert!(Message::decode(&packet[..length], Transport::Packet).is_err(), "{length}");
        }
    }

    #[test]
    fn deep_and_large_wrappers_are_refused() {
        let deep = (0..DEPTH_MAX).fold(vec![USER], |inner, _| compound(&[&inner]));
        std::assert_matches!(Message::decode(&deep, Transport::Packet), Err(Error::Malformed(_)));
        let part = compressed(&[USER; MESSAGE_BYTES_MAX / 20]);
        let large = compound(&[&part[..]; 21]);
        std::assert_matches!(Message::decode(&large, Transport::Packet), Err(Error::TooLong));
    }
}
