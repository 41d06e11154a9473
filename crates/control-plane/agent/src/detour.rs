//! Finds a way to our leader that does not pass a stock manager.
//!
//! A stock manager forwards a session to the leader, but drops the fields that only we have, and refuses the services
//! that only we have.

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use swarm_proto::endpoints::AcknowledgeRequest;
use swarm_proto::endpoints::endpoints_client::EndpointsClient;
use swarm_proto::v1::SessionMessage;

use crate::connector::{Connection, Connector};
use crate::leader_query::ANSWER_MAX;

/// Whether a stock manager has sent or forwarded the first message of a session.
pub(crate) fn has_passed_stock(first: &SessionMessage) -> bool {
    let status = first.node.as_ref().and_then(|node| node.status.as_ref());
    status.is_some_and(|status| !status.swift)
}

/// The address of another manager through which our leader answers. A new leader ends the session, so once is enough.
pub(crate) async fn find(
    connector: &dyn Connector,
    current: &str,
    session_id: &str,
) -> Option<String> {
    let ask = async |Connection { address, channel }| {
        // It acknowledges no frame.
        let request = AcknowledgeRequest { session_id: session_id.to_owned(), sequence: 0 };
        let mut client = EndpointsClient::new(channel);
        tokio::time::timeout(ANSWER_MAX, client.acknowledge(request)).await.ok()?.ok()?;
        Some(address)
    };
    let others = connector.connections().into_iter().filter(|other| other.address != current);
    let mut answers: FuturesUnordered<_> = others.map(ask).collect();
    while let Some(answer) = answers.next().await {
        if answer.is_some() {
            return answer;
        }
    }
    None
}
