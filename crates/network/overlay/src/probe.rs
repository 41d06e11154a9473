//! The frames that routers exchange through their tunnels. Pure.
//!
//! A probe is an ARP request for an address that every router has. The other node's kernel answers it, so the answer
//! depends neither on a daemon nor on its version. Messages between daemons are ARP packets too, so that one socket serves both.

use std::net::{IpAddr, Ipv4Addr};
use std::ops::Range;

use prost::Message as _;
use swarm_network::MacAddress;
use swarm_proto::liveness::Message;
use swarm_proto::liveness::message::Kind;

use crate::definition::Definition;
use crate::node_number::NodeNumber;
use crate::plan::router_address;

/// Enough for every frame but a probe of full size, which only the kernel reads.
pub(crate) const FRAME_BYTES_MAX: usize = 1024;

const ETHERNET_BYTES: usize = 14;
/// The EtherType of ARP, and how every ARP packet for IPv4 over Ethernet begins.
const ARP: [u8; 8] = [8, 6, 0, 1, 8, 0, 6, 4];
/// Where a frame has the target's hardware address.
const TARGET_MAC: Range<usize> = 32..38;
const REQUEST: u16 = 1;
const REPLY: u16 = 2;
/// RFC 5494 leaves this operation to experiments, and the kernel ignores it. The message follows the addresses.
const MESSAGE: u16 = 24;
/// How the sender's address of a trial begins. Its size follows.
const TRIAL_PREFIX: [u8; 2] = [241, 0];

/// The size of a probe.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Size {
    Small,
    /// As large as the network's MTU.
    Full,
    /// Of this many bytes, to measure a link.
    Trial(u16),
}

/// What another node has sent.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Received {
    /// The answer to a probe.
    Echo(Size),
    /// A small probe, which the kernel has answered.
    Probe {
        /// See [`routine_probe`].
        is_routine: bool,
    },
    Message(Kind),
}

/// A probe from one node's router to another's.
pub(crate) fn probe(
    definition: &Definition,
    from: NodeNumber,
    to: NodeNumber,
    size: Size,
    mtu: u32,
) -> Vec<u8> {
    // The answer repeats the sender's address, and so tells the size.
    let (sender, bytes) = match size {
        Size::Small => (Ipv4Addr::UNSPECIFIED, None),
        Size::Full => (from.next_hop_v4(), Some(mtu as usize)),
        Size::Trial(bytes) => {
            let ([a, b], [c, d]) = (TRIAL_PREFIX, bytes.to_be_bytes());
            (Ipv4Addr::new(a, b, c, d), Some(bytes.into()))
        }
    };
    let target = match router_address(definition, false) {
        IpAddr::V4(address) => address,
        IpAddr::V6(_) => Ipv4Addr::UNSPECIFIED,
    };
    let mut frame = frame(from, to, REQUEST, sender, target);
    if let Some(bytes) = bytes {
        frame.resize(ETHERNET_BYTES + bytes, 0);
    }
    frame
}

/// A small probe which also says that no earlier one is unanswered, and that the next follows in two rounds. It has
/// zeros for the target's hardware address, which the kernel ignores.
pub(crate) fn routine_probe(definition: &Definition, from: NodeNumber, to: NodeNumber) -> Vec<u8> {
    let mut frame = probe(definition, from, to, Size::Small, 0);
    frame[TARGET_MAC].fill(0);
    frame
}

/// A message from one node's daemon to another's.
pub(crate) fn message(from: NodeNumber, to: NodeNumber, kind: Kind) -> Vec<u8> {
    let header = frame(from, to, MESSAGE, Ipv4Addr::UNSPECIFIED, Ipv4Addr::UNSPECIFIED);
    [header, Message { kind: Some(kind) }.encode_to_vec()].concat()
}

/// The sender and the content of a frame, if it is meant for this node.
pub(crate) fn parse(own: NodeNumber, frame: &[u8]) -> Option<(NodeNumber, Received)> {
    let (source, rest) = frame.strip_prefix(&own.mac().0)?.split_first_chunk()?;
    let (operation, rest) = rest.strip_prefix(&ARP)?.split_first_chunk()?;
    let (addresses, payload) = rest.split_first_chunk::<20>()?;
    let received = match u16::from_be_bytes(*operation) {
        REPLY => Received::Echo(match *addresses {
            [.., 0, 0, 0, 0] => Size::Small,
            [.., a, b, c, d] if [a, b] == TRIAL_PREFIX => Size::Trial(u16::from_be_bytes([c, d])),
            _ => Size::Full,
        }),
        REQUEST if payload.is_empty() => {
            Received::Probe { is_routine: frame[TARGET_MAC] == [0; 6] }
        }
        MESSAGE => Received::Message(Message::decode(payload).ok()?.kind?),
        _ => return None,
    };
    Some((NodeNumber::of_mac(MacAddress(*source))?, received))
}

fn frame(
    from: NodeNumber,
    to: NodeNumber,
    operation: u16,
    sender: Ipv4Addr,
    target: Ipv4Addr,
) -> Vec<u8> {
    let header = [&to.mac().0[..], &from.mac().0, &ARP, &operation.to_be_bytes()].concat();
    [&header[..], &from.mac().0, &sender.octets(), &to.mac().0, &target.octets()].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::tests::network;

    #[test]
    fn only_a_marked_probe_is_routine() {
        let definition = Definition::of(&network(false, false)).expect("a definition");
        let from = NodeNumber(1);
        let to = NodeNumber(2);
        for (frame, is_routine) in [
            (routine_probe(&definition, from, to), Some(true)),
            (probe(&definition, from, to, Size::Small, 0), Some(false)),
            (probe(&definition, from, to, Size::Full, 1400), None),
        ] {
            let expect = is_routine.map(|is_routine| (from, Received::Probe { is_routine }));
            assert_eq!(parse(to, &frame), expect);
        }
    }
}
