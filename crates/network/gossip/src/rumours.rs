//! The news that a member repeats for a few rounds.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use swarm_proto::id::NetworkId;

use crate::MemberName;
use crate::database::RecordKey;
use crate::memberlist::compound;

/// With the headers of encryption, UDP and IP, such a packet fits into an Ethernet frame.
const PACKET_BYTES: usize = 1350;
/// A longer message fits into no datagram. Bulk syncs carry it.
const RUMOUR_BYTES_MAX: usize = 60_000;
/// The most packets for one audience in a round. A stock engine's queue holds 1,024 messages.
const PACKETS_MAX: usize = 8;
/// A rumour is repeated in so many rounds for each digit of the number of members, as stock engines do.
const ROUNDS_PER_DIGIT: u32 = 4;

/// The members of a network, or all members.
pub(crate) type Audience = Option<NetworkId>;

/// A newer rumour replaces an older one with the same subject.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Subject {
    Member(MemberName),
    Attachment(NetworkId, MemberName),
    Record(RecordKey),
}

#[derive(Debug, Default)]
pub(crate) struct Rumours(BTreeMap<Audience, BTreeMap<Subject, Rumour>>);

#[derive(Debug)]
struct Rumour {
    message: Vec<u8>,
    rounds: u32,
}

impl Rumours {
    pub(crate) fn add(&mut self, audience: Audience, subject: Subject, message: Vec<u8>) {
        if message.len() <= RUMOUR_BYTES_MAX {
            self.0.entry(audience).or_default().insert(subject, Rumour { message, rounds: 0 });
        }
    }

    /// The packets of the next round. Rumours that were told least often come first.
    pub(crate) fn round(&mut self, members: usize) -> Vec<(Audience, Vec<Vec<u8>>)> {
        let rounds_max = ROUNDS_PER_DIGIT * (members.max(1).ilog10() + 1);
        let mut round = Vec::new();
        self.0.retain(|audience, rumours| {
            let mut waiting: Vec<&mut Rumour> = rumours.values_mut().collect();
            waiting.sort_by_key(|rumour| Reverse(rumour.rounds));
            let packets = std::iter::from_fn(|| packet(&mut waiting)).take(PACKETS_MAX);
            round.push((audience.clone(), packets.collect()));
            rumours.retain(|_, rumour| rumour.rounds < rounds_max);
            !rumours.is_empty()
        });
        round
    }
}

/// Fills a packet with rumours from the end of the list.
fn packet(waiting: &mut Vec<&mut Rumour>) -> Option<Vec<u8>> {
    let mut parts: Vec<&[u8]> = Vec::new();
    let mut bytes = 0;
    // The first rumour is taken whatever its size, or a long one would block the list.
    while let Some(rumour) =
        waiting.pop_if(|it| bytes == 0 || bytes + it.message.len() <= PACKET_BYTES)
    {
        rumour.rounds += 1;
        bytes += rumour.message.len() + size_of::<u16>();
        parts.push(&rumour.message);
    }
    (!parts.is_empty()).then(|| compound(&parts))
}
