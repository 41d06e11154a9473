//! Nodes that exchange datagrams in memory.

use super::*;

struct Node {
    key: PrivateKey,
    number: u8,
    peers: Peers,
    output: Recorded,
}

#[derive(Default)]
struct Recorded {
    sent: Vec<Vec<u8>>,
    destinations: Vec<SocketAddr>,
    delivered: Vec<Vec<u8>>,
}

impl Output for Recorded {
    fn send(&mut self, to: SocketAddr, datagram: &[u8]) {
        self.destinations.push(to);
        self.sent.push(datagram.to_vec());
    }

    fn deliver(&mut self, packet: &[u8]) {
        self.delivered.push(packet.to_vec());
    }
}

impl Node {
    fn new(number: u8) -> Self {
        let key = PrivateKey::generate();
        Self { peers: Peers::new(&key), key, number, output: Recorded::default() }
    }

    fn peer(&self) -> Peer {
        Peer {
            public_key: self.key.public_key(),
            endpoint: ([192, 0, 2, self.number], 7000).into(),
            address: [10, 0, 0, self.number].into(),
            nat: None,
        }
    }

    fn know(&mut self, peers: &[Peer]) -> Vec<Peer> {
        let mut config = crate::Config {
            netns: "".into(),
            address: self.peer().address.into(),
            mtu: 1420,
            port: 7000,
            source: None,
            private_key: self.key.clone(),
            peers: peers.to_vec(),
        };
        let ignored = config.remove_duplicates();
        self.peers.set(config.address.addr(), &config.peers);
        ignored
    }

    fn send(&mut self, packet: &[u8]) {
        self.peers.send(Instant::now(), packet, &mut self.output);
    }

    fn receive(&mut self, from: SocketAddr, datagram: &[u8]) {
        self.peers.receive(Instant::now(), from, datagram, &mut self.output);
    }

    fn tick_after(&mut self, milliseconds: u64) {
        self.peers.tick(Instant::now() + Duration::from_millis(milliseconds), &mut self.output);
    }
}

fn pair() -> (Node, Node) {
    let mut a = Node::new(1);
    let mut b = Node::new(2);
    a.know(&[b.peer()]);
    b.know(&[a.peer()]);
    (a, b)
}

fn packet(from: u8, to: u8) -> Vec<u8> {
    vec![0x45, 0, 0, 20, 0, 0, 0, 0, 64, 17, 0, 0, 10, 0, 0, from, 10, 0, 0, to]
}

/// Carries datagrams until both are silent; returns them.
fn exchange(a: &mut Node, b: &mut Node) -> Vec<Vec<u8>> {
    let from_a = a.peer().endpoint;
    let from_b = b.peer().endpoint;
    let mut wire = Vec::new();
    while !a.output.sent.is_empty() || !b.output.sent.is_empty() {
        let to_b = std::mem::take(&mut a.output.sent);
        let to_a = std::mem::take(&mut b.output.sent);
        to_b.iter().for_each(|datagram| b.receive(from_a, datagram));
        to_a.iter().for_each(|datagram| a.receive(from_b, datagram));
        wire.extend(to_b.into_iter().chain(to_a));
        assert!(wire.len() < 100, "the nodes never stop");
    }
    wire
}

#[test]
fn first_packets_wait_for_the_handshake_even_if_both_start_it() {
    let (mut a, mut b) = pair();
    a.send(&packet(1, 2));
    a.send(&packet(1, 2));
    b.send(&packet(2, 1));
    exchange(&mut a, &mut b);
    assert_eq!(b.output.delivered, [packet(1, 2), packet(1, 2)]);
    assert_eq!(a.output.delivered, [packet(2, 1)]);
}

#[test]
fn a_handshake_that_came_too_early_is_repeated_soon() {
    let (mut a, mut b) = pair();
    b.know(&[]);
    a.send(&packet(1, 2));
    assert_eq!(exchange(&mut a, &mut b).len(), 1);
    b.know(&[a.peer()]);
    a.tick_after(250);
    exchange(&mut a, &mut b);
    assert_eq!(b.output.delivered, [packet(1, 2)]);
}

#[test]
fn another_source_and_a_replay_are_dropped() {
    let (mut a, mut b) = pair();
    b.know(&[a.peer(), Node::new(3).peer()]);
    a.send(&packet(3, 2));
    a.send(&packet(1, 2));
    for datagram in exchange(&mut a, &mut b) {
        b.receive(a.peer().endpoint, &datagram);
    }
    assert_eq!(b.output.delivered, [packet(1, 2)]);
}

#[test]
fn a_peer_that_stays_keeps_its_session_and_a_removed_one_loses_it() {
    let (mut a, mut b) = pair();
    a.send(&packet(1, 2));
    exchange(&mut a, &mut b);
    b.know(&[Node::new(3).peer(), a.peer()]);
    a.send(&packet(1, 2));
    assert_eq!(exchange(&mut a, &mut b).len(), 1);
    b.know(&[]);
    a.send(&packet(1, 2));
    exchange(&mut a, &mut b);
    assert_eq!(b.output.delivered.len(), 2);
}

#[test]
fn a_node_that_lost_its_sessions_starts_a_handshake() {
    let (mut a, mut b) = pair();
    a.send(&packet(1, 2));
    exchange(&mut a, &mut b);
    b.peers = Peers::new(&b.key);
    b.know(&[a.peer()]);
    for _ in 0..2 {
        a.send(&packet(1, 2));
        exchange(&mut a, &mut b);
    }
    assert_eq!(b.output.delivered.len(), 2, "only the packet that revealed the loss is dropped");
}

#[test]
fn repeated_keys_and_addresses_are_ignored() {
    let (mut a, b) = pair();
    let repeats = [
        Peer { public_key: b.peer().public_key, ..Node::new(3).peer() },
        Peer { public_key: a.peer().public_key, ..Node::new(4).peer() },
        Node::new(2).peer(),
        Node::new(1).peer(),
    ];
    assert_eq!(a.know(&[&[b.peer()], &repeats[..]].concat()), repeats);
}

#[test]
fn garbage_gets_no_answer_and_leaves_no_state() {
    let (_, mut b) = pair();
    for kind in 0..6 {
        for length in [0, 3, 4, 31, 32, 64, 92, 148, 1500, BUFFER_BYTES] {
            let mut datagram = [vec![kind, 0, 0, 0], vec![0xa5; length]].concat();
            datagram.truncate(length);
            b.receive(([192, 0, 2, 99], 1).into(), &datagram);
        }
    }
    assert!(b.output.sent.is_empty() && b.output.delivered.is_empty() && !b.peers.has_sessions());
}

#[test]
fn under_load_a_handshake_needs_a_cookie() {
    let (mut a, mut b) = pair();
    // A limit of 0 is a permanent load.
    b.peers.limiter = Arc::new(RateLimiter::new(&b.peers.public, 0));
    a.send(&packet(1, 2));
    let kinds: Vec<u8> = exchange(&mut a, &mut b).iter().map(|datagram| datagram[0]).collect();
    assert_eq!(kinds, [1, 3], "an initiation and a cookie");
    assert!(!b.peers.has_sessions());
    a.tick_after(250);
    exchange(&mut a, &mut b);
    assert_eq!(b.output.delivered, [packet(1, 2)]);
}

#[test]
fn handshakes_from_unknown_addresses_are_spaced() {
    let (mut a, mut b) = pair();
    let mut stranger = Node::new(9);
    stranger.know(&[b.peer()]);
    stranger.send(&packet(9, 2));
    a.send(&packet(1, 2));
    let now = Instant::now();
    let elsewhere = stranger.peer().endpoint;
    b.peers.receive(now, elsewhere, &stranger.output.sent[0], &mut b.output);
    b.peers.receive(now, elsewhere, &a.output.sent[0], &mut b.output);
    assert!(b.output.sent.is_empty());
    b.peers.receive(now + STRANGER_INTERVAL, elsewhere, &a.output.sent[0], &mut b.output);
    assert_eq!(b.output.sent.len(), 1);
}

#[test]
fn beyond_a_nat_a_node_calls_all_endpoints_and_follows_only_authentic_datagrams() {
    let [outside, mapped, stranger] = [(9, 7000), (9, 40_000), (66, 1)]
        .map(|(host, port)| SocketAddr::from(([203, 0, 113, host], port)));
    let (mut public, mut home) = (Node::new(1), Node::new(2));
    public.know(&[Peer { nat: Some(crate::Nat { outside: Some(outside) }), ..home.peer() }]);
    home.know(&[Peer { nat: Some(crate::Nat::default()), ..public.peer() }]);
    public.tick_after(0);
    assert_eq!(public.output.destinations, [outside, home.peer().endpoint]);

    // The NAT has dropped those. The node at home calls by itself.
    home.tick_after(0);
    let initiation = home.output.sent.remove(0);
    public.output = Recorded::default();
    public.receive(mapped, &initiation);
    home.receive(public.peer().endpoint, &public.output.sent.remove(0));
    let keepalive = home.output.sent.remove(0);
    public.receive(mapped, &keepalive);
    for replayed in [&initiation, &keepalive] {
        public.receive(stranger, replayed);
    }
    public.peers.send_to(Instant::now(), 0, &[], &mut public.output);
    assert!(public.output.destinations.len() > 1);
    assert!(public.output.destinations.iter().all(|to| *to == mapped));
}
