//! Decides which way the packets to each other node take: plain VXLAN, or VXLAN inside WireGuard. Pure.
//!
//! The swarm's setting and the nodes' addresses say which way a link should take (`swarm_proto::link`), and a network can
//! ask for encryption on all its links. The rules are:
//!
//! - A new link takes that way from its first packet on, even if the way is blocked. Nothing ever falls back. A link is
//!   also new when one of its nodes has changed its address, since its packets then cross other networks.
//! - A link that is in use keeps its way until the other daemon has answered on the new one. It then sends on the new
//!   way, and accepts the old one until the other daemon says that it has switched too.

pub(crate) mod file;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use swarm_proto::id::NetworkId;
use swarm_proto::liveness::Switch as Message;

use crate::definition::Path;
use crate::node_number::NodeNumber;
use crate::view::OverlayView;

/// The networks for which a link switches.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Scope {
    /// All that don't ask for encryption.
    Ordinary,
    /// One that has begun to ask for it.
    Network(NetworkId),
}

/// A link on its way from one path to the other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Switch {
    pub(crate) to: Path,
    /// Whether this node sends on the new path already.
    pub(crate) is_sending: bool,
}

type Switches = BTreeMap<NodeNumber, Switch>;

/// A switch that has not got an answer on its new path yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Unanswered {
    pub(crate) scope: Scope,
    pub(crate) node: NodeNumber,
    pub(crate) to: Path,
}

#[derive(Debug, Default)]
pub(crate) struct Links {
    /// The path that the swarm's setting gives each link.
    wanted: BTreeMap<NodeNumber, Path>,
    /// The address of each node, including this one.
    addresses: BTreeMap<NodeNumber, String>,
    ordinary: Switches,
    /// No map is empty.
    by_network: BTreeMap<NetworkId, Switches>,
    has_encrypted_link: bool,
}

/// The paths of one network's links.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Ways<'a> {
    /// `None` if all links should be encrypted.
    wanted: Option<&'a BTreeMap<NodeNumber, Path>>,
    switches: Option<&'a Switches>,
}

impl Ways<'_> {
    /// The path on which this node sends to another.
    pub(crate) fn to(&self, node: NodeNumber) -> Path {
        match self.switch(node) {
            Some(Switch { to, is_sending: false }) => to.other(),
            _ => self.wanted(node),
        }
    }

    /// Whether packets of another node may come on this path.
    pub(crate) fn uses(&self, node: NodeNumber, path: Path) -> bool {
        self.switch(node).is_some() || self.wanted(node) == path
    }

    pub(crate) fn switch(&self, node: NodeNumber) -> Option<Switch> {
        self.switches?.get(&node).copied()
    }

    fn wanted(&self, node: NodeNumber) -> Path {
        let of_setting = |wanted: &BTreeMap<_, _>| *wanted.get(&node).unwrap_or(&Path::Plain);
        self.wanted.map_or(Path::Encrypted, of_setting)
    }
}

impl Links {
    /// Continues the switches of an earlier daemon that had not got an answer yet.
    pub(crate) fn resume(unanswered: impl IntoIterator<Item = Unanswered>) -> Self {
        let mut links = Self::default();
        for Unanswered { scope, node, to } in unanswered {
            links.switches_mut(&scope).insert(node, Switch { to, is_sending: false });
        }
        links
    }

    /// What the next daemon needs for [`Links::resume`].
    pub(crate) fn unanswered(&self) -> Vec<Unanswered> {
        let networks = self.by_network.keys().cloned().map(Scope::Network);
        let mut unanswered = Vec::new();
        for scope in networks.chain([Scope::Ordinary]) {
            for (node, switch) in self.switches(&scope).filter(|(_, it)| !it.is_sending) {
                unanswered.push(Unanswered { scope: scope.clone(), node, to: switch.to });
            }
        }
        unanswered
    }

    fn switches_mut(&mut self, scope: &Scope) -> &mut Switches {
        match scope {
            Scope::Ordinary => &mut self.ordinary,
            Scope::Network(id) => self.by_network.entry(id.clone()).or_default(),
        }
    }

    pub(crate) fn on(&self, scope: &Scope) -> Ways<'_> {
        match scope {
            Scope::Ordinary => Ways { wanted: Some(&self.wanted), switches: Some(&self.ordinary) },
            Scope::Network(id) => Ways { wanted: None, switches: self.by_network.get(id) },
        }
    }

    /// Whether ordinary networks need WireGuard.
    pub(crate) fn needs_wireguard(&self) -> bool {
        self.has_encrypted_link || !self.ordinary.is_empty()
    }

    /// Follows a change of the peers. Returns the nodes whose links have changed.
    pub(crate) fn follow(&mut self, view: &OverlayView) -> Vec<NodeNumber> {
        let before = std::mem::take(&mut self.wanted);
        self.has_encrypted_link = false;
        // A node without networks is told of no peers.
        let Some(own) = view.peers.get(&view.own) else { return Vec::new() };
        let moved = self.follow_addresses(view);
        let is_new = |node: &NodeNumber| moved.contains(node) || moved.contains(&view.own);
        let mut changed = Vec::new();
        for (&node, peer) in view.peers.iter().filter(|(node, _)| **node != view.own) {
            let to = if own.encrypts_link_to(peer) { Path::Encrypted } else { Path::Plain };
            self.wanted.insert(node, to);
            self.has_encrypted_link |= to == Path::Encrypted;
            if before.get(&node).is_none_or(|before| *before == to) {
                continue;
            }
            changed.push(node);
            let has_never_left = self.ordinary.remove(&node).is_some_and(|it| !it.is_sending);
            if !has_never_left && own.can_switch_with(peer) && view.is_in_use(node) {
                self.ordinary.insert(node, Switch { to, is_sending: false });
            }
        }
        // The view outdates the links of a node that has moved.
        self.ordinary
            .retain(|node, switch| !is_new(node) && self.wanted.get(node) == Some(&switch.to));
        self.by_network.retain(|id, switches| {
            switches.retain(|node, _| !is_new(node));
            view.networks.contains_key(id) && !switches.is_empty()
        });
        changed
    }

    /// Returns the nodes that had another address before.
    fn follow_addresses(&mut self, view: &OverlayView) -> BTreeSet<NodeNumber> {
        self.addresses.retain(|node, _| view.peers.contains_key(node));
        let mut moved = BTreeSet::new();
        for (&node, peer) in &view.peers {
            let known = self.addresses.entry(node).or_insert_with(|| peer.address.clone());
            if *known != peer.address {
                known.clone_from(&peer.address);
                moved.insert(node);
            }
        }
        moved
    }

    /// Begins to encrypt a running network, which reaches these nodes.
    pub(crate) fn encrypt_network(&mut self, id: &str, nodes: impl Iterator<Item = NodeNumber>) {
        let ordinary = self.on(&Scope::Ordinary);
        let switch = |node| {
            let is_sending = ordinary.to(node) == Path::Encrypted;
            (node, Switch { to: Path::Encrypted, is_sending })
        };
        let switches: Switches =
            nodes.filter(|node| ordinary.uses(*node, Path::Plain)).map(switch).collect();
        self.by_network.extend((!switches.is_empty()).then(|| (id.into(), switches)));
    }

    /// Ends a network's switches, except those to the nodes that it still reaches.
    pub(crate) fn keep_network(&mut self, id: &str, reaches: impl Fn(NodeNumber) -> bool) {
        let Some(switches) = self.by_network.get_mut(id) else { return };
        switches.retain(|node, _| reaches(*node));
        if switches.is_empty() {
            self.by_network.remove(id);
        }
    }

    /// The switches of a scope that are under way.
    pub(crate) fn switches(&self, scope: &Scope) -> impl Iterator<Item = (NodeNumber, Switch)> {
        self.on(scope).switches.into_iter().flatten().map(|(node, switch)| (*node, *switch))
    }

    /// What this node tells another on a path.
    pub(crate) fn message(&self, scope: &Scope, node: NodeNumber, path: Path) -> Message {
        Message { is_reply: false, has_switched: self.on(scope).to(node) == path }
    }

    /// Handles a message that has come on a path. Returns whether the link has changed.
    pub(crate) fn receive(
        &mut self,
        scope: &Scope,
        from: NodeNumber,
        path: Path,
        message: Message,
    ) -> bool {
        let Some(switch) = self.on(scope).switch(from).filter(|it| it.to == path) else {
            return false;
        };
        // A request alone shows only one direction, even if its sender takes this path: it may never have had another.
        let next = match message {
            Message { is_reply: true, has_switched: true } => None,
            Message { is_reply: true, .. } => Some(Switch { is_sending: true, ..switch }),
            Message { is_reply: false, .. } => return false,
        };
        match (scope, next) {
            (_, Some(next)) => _ = self.switches_mut(scope).insert(from, next),
            (Scope::Ordinary, None) => _ = self.ordinary.remove(&from),
            (Scope::Network(id), None) => self.keep_network(id, |node| node != from),
        }
        next != Some(switch)
    }
}
