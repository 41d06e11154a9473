//! Sends log lines to clients, with one stream per subscription.

use std::sync::Arc;
use std::time::SystemTime;

use swarm_proto::timestamp::from_system_time;
use swarm_proto::v1::{LogContext, LogMessage, LogStream, SubscribeLogsMessage};
use tokio::sync::mpsc;
use tonic::Status;

use super::registry::Gap;
use super::term::Term;

/// The error for a client whose node was removed or demoted while it reads logs.
const NO_MANAGER: &str = "Permission denied: the node is not a manager of this swarm any more";

/// Removes a subscription when its stream ends for any reason.
pub(super) struct SubscriptionGuard {
    pub(super) term: Arc<Term>,
    pub(super) id: String,
}

impl Drop for SubscriptionGuard {
    fn drop(&mut self) {
        self.term.unsubscribe(&self.id);
    }
}

/// Forwards messages until the subscription is complete, the client disconnects or its node is no longer a manager.
pub(super) async fn serve(
    subscription: SubscriptionGuard,
    mut outbox: mpsc::Receiver<Vec<LogMessage>>,
    client: mpsc::Sender<Result<SubscribeLogsMessage, Status>>,
    is_manager: impl Fn() -> bool + Send,
) {
    let SubscriptionGuard { term, id } = &subscription;
    let mut changes = term.changes();
    loop {
        let is_over = *changes.borrow_and_update();
        if !is_manager() {
            let _ = client.send(Err(Status::permission_denied(NO_MANAGER))).await;
            return;
        }
        let outcome =
            if is_over { Some(Ok(())) } else { term.read(|registry| registry.outcome(id)) };
        if let Some(outcome) = outcome {
            // A node is only done after all its messages are in the outbox.
            while let Ok(messages) = outbox.try_recv() {
                if client.send(Ok(SubscribeLogsMessage { messages })).await.is_err() {
                    return;
                }
            }
            let result = if is_over {
                Err(stopped())
            } else {
                outcome.map_err(|error| Status::unknown(error.to_string()))
            };
            if let Err(status) = result {
                // A client that has disconnected needs no reason.
                let _ = client.send(Err(status)).await;
            }
            return;
        }
        let gaps: Vec<LogMessage> =
            term.take(|registry| registry.take_gaps(id)).into_iter().map(warning).collect();
        if !gaps.is_empty()
            && client.send(Ok(SubscribeLogsMessage { messages: gaps })).await.is_err()
        {
            return;
        }
        tokio::select! {
            Some(messages) = outbox.recv() => {
                if client.send(Ok(SubscribeLogsMessage { messages })).await.is_err() {
                    return;
                }
            }
            () = client.closed() => return,
            changed = changes.changed() => if changed.is_err() { return },
        }
    }
}

/// A gap as a log line, since the stream continues. The API recognizes such lines by their prefix.
fn warning(gap: Gap) -> LogMessage {
    LogMessage {
        context: Some(LogContext {
            service_id: gap.source.service_id.into(),
            node_id: gap.node_id.into(),
            task_id: gap.source.task_id.into(),
        }),
        timestamp: Some(from_system_time(SystemTime::now())),
        stream: LogStream::Stderr.into(),
        data: format!("warning: incomplete log stream: {}\n", gap.reason).into_bytes(),
        ..LogMessage::default()
    }
}

/// The error for streams when this manager is no longer the leader.
pub(super) fn stopped() -> Status {
    Status::aborted("broker is not running")
}
