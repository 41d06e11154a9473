use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};
use swarm_proto::endpoints::{Frame, NetworkUpdate, Peer};
use swarm_proto::v1::LinkEncryption;

use super::file::SwitchFile;
use super::*;
use crate::plan::tests::{ID, network};

const ORDINARY: &Scope = &Scope::Ordinary;

/// One of the nodes 1 and 2, which have public addresses.
struct Node {
    view: OverlayView,
    links: Links,
    other: NodeNumber,
}

impl Node {
    /// With the ingress network, the link is in use.
    fn new(number: u32, setting: LinkEncryption, has_ingress: bool) -> Self {
        let definition = Some(network(has_ingress, false));
        let update = NetworkUpdate { id: ID.into(), definition, ..NetworkUpdate::default() };
        let mut view = OverlayView::default();
        view.apply(Frame { own_number: number, networks: vec![update], ..Frame::default() });
        let mut node = Self { view, links: Links::default(), other: NodeNumber::of(3 - number) };
        node.hear(setting);
        node
    }

    fn hear(&mut self, setting: LinkEncryption) {
        let peer = |number| Peer {
            number,
            address: format!("192.0.2.{number}"),
            link_version: 1,
            link_encryption: setting.into(),
            ..Peer::default()
        };
        self.view.apply(Frame { peers: [1, 2].map(peer).into(), ..Frame::default() });
        self.links.follow(&self.view);
    }

    fn move_to(&mut self, number: u16, address: &str) {
        let peer = Peer { address: address.into(), ..self.view.peers[&NodeNumber(number)].clone() };
        self.view.apply(Frame { peers: vec![peer], ..Frame::default() });
        self.links.follow(&self.view);
    }

    fn restart(&mut self) {
        self.links = Links::resume(self.links.unanswered());
        self.links.follow(&self.view);
    }

    fn sends(&self) -> Path {
        self.links.on(ORDINARY).to(self.other)
    }

    fn accepts(&self, path: Path) -> bool {
        self.links.on(ORDINARY).uses(self.other, path)
    }

    /// Sends a request if a switch is under way, and takes the reply.
    fn ask(&mut self, other: &Self) {
        let Some(Switch { to, .. }) = self.links.on(ORDINARY).switch(self.other) else { return };
        if other.accepts(to) {
            let reply =
                Message { is_reply: true, ..other.links.message(ORDINARY, other.other, to) };
            self.links.receive(ORDINARY, self.other, to, reply);
        }
    }
}

#[test]
fn a_link_without_traffic_to_lose_is_encrypted_at_once() {
    let new = Node::new(1, LinkEncryption::Public, true);
    let mut unused = Node::new(1, LinkEncryption::Unset, false);
    unused.hear(LinkEncryption::Public);
    for node in [new, unused] {
        assert_eq!((node.sends(), node.accepts(Path::Plain)), (Path::Encrypted, false));
    }
}

#[test]
fn a_link_in_use_stays_plain_until_the_encrypted_path_answers_even_after_a_reboot() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("links.json");
    let mut node = Node::new(1, LinkEncryption::Unset, true);
    node.hear(LinkEncryption::Public);
    SwitchFile::open(path.clone()).save(node.links.unanswered());
    node.links = Links::resume(SwitchFile::open(path.clone()).switches);
    node.links.follow(&OverlayView::default());
    node.links.follow(&node.view);
    for (path, is_reply) in [(Path::Plain, true), (Path::Encrypted, false)] {
        node.links.receive(ORDINARY, node.other, path, Message { is_reply, has_switched: true });
    }
    assert_eq!(node.sends(), Path::Plain);

    node.ask(&Node::new(2, LinkEncryption::Public, true));
    assert_eq!((node.sends(), node.accepts(Path::Plain)), (Path::Encrypted, false));
    SwitchFile::open(path.clone()).save(node.links.unanswered());
    assert!(!path.exists());
}

#[test]
fn a_link_is_encrypted_at_once_when_either_node_moves_to_a_public_address() {
    for moving in [1, 2] {
        let mut node = Node::new(1, LinkEncryption::Public, true);
        node.move_to(1, "10.0.0.1");
        node.move_to(2, "10.0.0.2");
        assert_eq!(node.sends(), Path::Plain);
        node.move_to(moving, "192.0.2.9");
        assert_eq!((node.sends(), node.accepts(Path::Plain)), (Path::Encrypted, false));
    }
}

#[test]
fn a_network_switches_only_its_own_links_and_continues_after_a_restart() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("links.json");
    let Node { mut links, other, view } = Node::new(1, LinkEncryption::None, true);
    let scope = Scope::Network(ID.into());
    links.encrypt_network(ID, [other].into_iter());
    SwitchFile::open(path.clone()).save(links.unanswered());
    let mut links = Links::resume(SwitchFile::open(path).switches);
    links.follow(&view);
    assert_eq!(links.on(&scope).to(other), Path::Plain);
    assert_eq!(links.on(&scope).to(NodeNumber(9)), Path::Encrypted, "a node that comes later");
    links.receive(&scope, other, Path::Encrypted, Message { is_reply: true, has_switched: true });
    assert!(!links.on(&scope).uses(other, Path::Plain));
    assert_eq!(links.on(ORDINARY).to(other), Path::Plain);
}

proptest! {
    #![proptest_config(Config { rng_seed: RngSeed::Fixed(114), ..Config::default() })]

    /// The nodes hear of a new setting at different times, and ask in any order.
    #[test]
    fn no_packet_is_refused_during_a_switch_and_the_switch_ends(
        encrypts: bool,
        steps in prop::collection::vec((0..2usize, 0..3u8), 0..20),
    ) {
        let (old, new, to) = if encrypts {
            (LinkEncryption::Unset, LinkEncryption::All, Path::Encrypted)
        } else {
            (LinkEncryption::Public, LinkEncryption::None, Path::Plain)
        };
        let mut nodes = [1, 2].map(|number| Node::new(number, old, true));
        let ending = [(0, 0), (1, 0), (0, 1), (1, 1), (0, 1), (1, 1)];
        for (first, step) in steps.into_iter().chain(ending) {
            let [one, other] = nodes.get_disjoint_mut([first, 1 - first]).expect("two nodes");
            let sent = one.sends();
            match step {
                0 => one.hear(new),
                1 => one.ask(other),
                _ if sent != to => one.restart(),
                _ => {}
            }
            prop_assert!(one.accepts(other.sends()) && other.accepts(one.sends()));
            prop_assert!(sent != to || one.sends() == to, "the link has fallen back");
        }
        prop_assert!(nodes.iter().all(|node| node.sends() == to && !node.accepts(to.other())));
    }
}
