//! Tells each agent, through one stream per node, which logs to send.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_dispatcher::Waiting;
use swarm_proto::id::{NodeId, SubscriptionId};
use swarm_proto::v1::SubscriptionMessage;
use tokio::sync::mpsc;

use super::registry::ListenerId;
use super::subscribe::stopped;
use super::term::Term;

/// A node's subscription stream. When it ends, the broker considers the node disconnected.
pub(super) struct Listener {
    term: Arc<Term>,
    node_id: NodeId,
    id: ListenerId,
    /// The subscriptions that the node knows.
    sent: BTreeSet<SubscriptionId>,
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.term.change_if(|registry| registry.disconnect(&self.node_id, self.id));
    }
}

impl Listener {
    pub(super) fn connect(term: Arc<Term>, node_id: NodeId, id: ListenerId) -> Self {
        term.change_if(|registry| registry.connect(&node_id, id));
        Self { term, node_id, id, sent: BTreeSet::new() }
    }

    /// Sends new and ended subscriptions to the node until either side disconnects.
    pub(super) async fn serve(mut self, agent: mpsc::Sender<Waiting<SubscriptionMessage>>) {
        let mut changes = self.term.changes();
        loop {
            let is_over = *changes.borrow_and_update();
            if is_over || !self.term.read(|registry| registry.is_listening(&self.node_id, self.id))
            {
                // An agent that has disconnected needs no reason.
                let _ = agent.try_send(Err(stopped()));
                return;
            }
            for message in self.advance() {
                if agent.send(Ok(Box::new(message))).await.is_err() {
                    return;
                }
            }
            tokio::select! {
                () = agent.closed() => return,
                changed = changes.changed() => if changed.is_err() { return },
            }
        }
    }

    /// The changes that the node does not know yet.
    fn advance(&mut self) -> Vec<SubscriptionMessage> {
        let wanted = self.term.read(|registry| registry.for_node(&self.node_id));
        let (kept, ended): (BTreeSet<_>, BTreeSet<_>) =
            std::mem::take(&mut self.sent).into_iter().partition(|id| wanted.contains_key(id));
        let close = |id: SubscriptionId| SubscriptionMessage {
            id: id.into(),
            close: true,
            ..SubscriptionMessage::default()
        };
        let mut messages: Vec<SubscriptionMessage> = ended.into_iter().map(close).collect();
        self.sent = wanted.keys().cloned().collect();
        messages.extend(
            wanted.into_iter().filter(|(id, _)| !kept.contains(id)).map(|(_, message)| message),
        );
        messages
    }
}
