//! Signs a node's answers with a key that only it and the asking node have.

use std::collections::BTreeMap;

use prost::Message as _;
use ring::hmac;
use swarm_proto::liveness::Answer;
use swarm_wireguard::PrivateKey;

use super::Carrier;
use crate::node_number::NodeNumber;

/// Keeps these signatures apart from any other use of the same keys.
const PURPOSE: &[u8] = b"swarm liveness answer 1";

#[derive(Debug)]
pub(super) struct Signatures {
    own: Option<PrivateKey>,
    /// For each node: its public key, and the key that was derived from that.
    derived: BTreeMap<NodeNumber, (Vec<u8>, hmac::Key)>,
}

impl Signatures {
    pub(super) fn new(own: Option<PrivateKey>) -> Self {
        Self { own, derived: BTreeMap::new() }
    }

    /// Signs an answer to a node; `None` if either has no key.
    pub(super) fn sign(
        &mut self,
        carrier: &Carrier<'_>,
        to: NodeNumber,
        answer: Answer,
    ) -> Option<Answer> {
        let signature =
            hmac::sign(self.key(carrier, to)?, &text(carrier, carrier.view.own, &answer));
        Some(Answer { signature: signature.as_ref().to_vec(), ..answer })
    }

    /// Whether this node has given the answer.
    pub(super) fn is_from(
        &mut self,
        carrier: &Carrier<'_>,
        from: NodeNumber,
        answer: &Answer,
    ) -> bool {
        let text = text(carrier, from, answer);
        self.key(carrier, from)
            .is_some_and(|key| hmac::verify(key, &text, &answer.signature).is_ok())
    }

    fn key(&mut self, carrier: &Carrier<'_>, node: NodeNumber) -> Option<&hmac::Key> {
        let peers = &carrier.view.peers;
        let public = &peers.get(&node)?.wireguard_key;
        if self.derived.get(&node).is_none_or(|(known, _)| known != public) {
            let secret = self.own.as_ref()?.shared_secret(public)?;
            if self.derived.len() > peers.len() {
                self.derived.retain(|node, _| peers.contains_key(node));
            }
            self.derived.insert(node, (public.clone(), hmac::Key::new(hmac::HMAC_SHA256, &secret)));
        }
        self.derived.get(&node).map(|(_, key)| key)
    }
}

/// What is signed. A network's ID has no zero byte.
fn text(carrier: &Carrier<'_>, from: NodeNumber, answer: &Answer) -> Vec<u8> {
    let unsigned = Answer { signature: Vec::new(), ..answer.clone() }.encode_to_vec();
    [PURPOSE, carrier.id.as_bytes(), &[0], &from.0.to_be_bytes(), &unsigned].concat()
}
