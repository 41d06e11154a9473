//! Fuzz targets for what other members send.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use crate::memberlist::{Message, Transport};
use crate::{Config, Endpoint, Keyring, Member, MemberName, Output, PORT};

/// Runs on arbitrary bytes and panics if an invariant does not hold.
pub type Target = fn(&[u8]);

/// The targets with their names.
pub const TARGETS: &[(&str, Target)] = &[("gossip", message)];

/// Without the key, nothing has an effect. With the key, the member still sends only what others can read.
fn message(plain: &[u8]) {
    let now = Instant::now();
    let keys = Keyring::try_from(vec![[1; 16]]).expect("a key");
    let address = SocketAddr::from(([10, 77, 0, 9], PORT));
    let name = MemberName::of_random([9; 6]);
    let mut member =
        Member::new(now, Config { name, address, keys: keys.clone(), clock: 1, seed: [0; 32] });
    let own = Endpoint {
        id: "task".into(),
        address: "10.0.9.9/24".parse().expect("an address"),
        mac: [2; 6],
        tunnel_end: address.ip(),
        listing: None,
    };
    member.publish(now, &BTreeMap::from([("net".into(), vec![own])]));

    let version = member.version();
    assert!(member.receive_packet(now, address, plain).is_err());
    assert!(member.receive_stream(now, plain).is_err());
    assert_eq!((member.version(), member.take_output()), (version, Vec::new()));

    let stream = keys.seal_stream([0; 12], plain);
    let _ = member.receive_answer(now, &stream);
    let answer = member.receive_stream(now, &stream).ok().flatten();
    let _ = member.receive_packet(now, address, &keys.seal_packet([0; 12], plain));
    member.tick(now + Duration::from_secs(10));
    member.endpoints("net");
    for output in
        member.take_output().into_iter().chain(answer.map(|it| Output::Stream(address, it)))
    {
        let (plain, transport) = match &output {
            Output::Packet(_, bytes) => (keys.open_packet(bytes), Transport::Packet),
            Output::Stream(_, bytes) | Output::Request(_, bytes) => {
                (keys.open_stream(bytes), Transport::Stream)
            }
        };
        Message::decode(&plain.expect("the swarm's key"), transport).expect("a valid message");
    }
}

#[cfg(test)]
#[path = "../../../../tests/fuzz/replay.rs"]
mod replay;
