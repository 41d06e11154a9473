//! Receives log lines from agents, with one call per subscription and node.

use std::pin::pin;
use std::sync::Arc;

use futures::{Stream, TryStreamExt as _};
use swarm_ca::rpc_error_text;
use swarm_proto::id::{NodeId, SubscriptionId};
use swarm_proto::v1::PublishLogsMessage;
use tonic::Status;

use super::subscribe::stopped;
use super::term::{Outbox, Term};

/// A publishing node. Marks the node as done when the call ends for any reason.
pub(super) struct Publisher {
    term: Arc<Term>,
    node_id: NodeId,
    current: Option<(SubscriptionId, Outbox)>,
    /// The error to report. Until anything else is known, it is a dropped call.
    error: Option<String>,
}

impl Drop for Publisher {
    fn drop(&mut self) {
        if let Some((id, _)) = self.current.take() {
            self.term.change(|registry| registry.done(&id, &self.node_id, self.error.take()));
        }
    }
}

impl Publisher {
    pub(super) fn new(term: Arc<Term>, node_id: NodeId) -> Self {
        let error = Some(format!("node {node_id} disconnected unexpectedly"));
        Self { term, node_id, current: None, error }
    }

    /// Receives messages until the agent closes the subscription, the call ends or the node is removed.
    pub(super) async fn receive(
        mut self,
        messages: impl Stream<Item = Result<PublishLogsMessage, Status>>,
        is_member: impl Fn() -> bool,
    ) -> Result<(), Status> {
        let result = self.pump(messages, is_member).await;
        self.error = result.as_ref().err().map(rpc_error_text);
        result
    }

    async fn pump(
        &mut self,
        messages: impl Stream<Item = Result<PublishLogsMessage, Status>>,
        is_member: impl Fn() -> bool,
    ) -> Result<(), Status> {
        let term = self.term.clone();
        let mut over = pin!(term.over());
        let mut messages = pin!(messages);
        loop {
            let message = tokio::select! {
                message = messages.try_next() => message?,
                () = &mut over => return Err(stopped()),
            };
            let Some(message) = message else { return Ok(()) };
            if !is_member() {
                let text =
                    format!("Permission denied: node {} was removed from swarm", self.node_id);
                return Err(Status::permission_denied(text));
            }
            let outbox = self.outbox(&message.subscription_id)?;
            if message.close {
                return Ok(());
            }
            self.check_origin(&message)?;
            tokio::select! {
                sent = outbox.send(message.messages) => sent.map_err(|_| unknown_subscription())?,
                () = &mut over => return Err(stopped()),
            }
        }
    }

    /// The outbox of this subscription. A call serves only one.
    fn outbox(&mut self, id: &str) -> Result<Outbox, Status> {
        if id.is_empty() {
            return Err(Status::invalid_argument("missing subscription ID"));
        }
        match &self.current {
            Some((current, outbox)) if current.as_str() == id => Ok(outbox.clone()),
            Some(_) => {
                Err(Status::invalid_argument("different subscription IDs in the same session"))
            }
            None => {
                let outbox =
                    self.term.outbox(id, &self.node_id).ok_or_else(unknown_subscription)?;
                self.current = Some((id.into(), outbox.clone()));
                Ok(outbox)
            }
        }
    }

    /// Checks that every message contains the ID of the node that sends it.
    fn check_origin(&self, message: &PublishLogsMessage) -> Result<(), Status> {
        for log in &message.messages {
            let claimed = log.context.as_ref().map_or("", |context| &context.node_id);
            if *claimed != *self.node_id {
                let text = format!("invalid NodeID: expected={};received={claimed}", self.node_id);
                return Err(Status::permission_denied(text));
            }
        }
        Ok(())
    }
}

fn unknown_subscription() -> Status {
    Status::not_found("unknown subscription ID")
}
