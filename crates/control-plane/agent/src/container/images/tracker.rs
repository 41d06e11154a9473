//! The node's connection to the leader's service `Images`.

use std::time::Duration;

use swarm_proto::Channel;
use swarm_proto::images::images_client::ImagesClient;
use swarm_proto::images::{Holder, LocateRequest, Source};
use tokio::sync::watch;
use tonic::{Code, Streaming};

/// How long a fetch waits for a leader. An election takes less.
const LEADER_WAIT_MAX: Duration = Duration::from_secs(3);
/// The pause before a request is repeated that the end of a session has cut.
const RETRY: Duration = Duration::from_millis(200);
/// How long a request stays open after its fetch. Until the leader has the new inventory, it would otherwise send the
/// next node to the registry.
const LINGER: Duration = Duration::from_secs(1);

#[derive(Clone, Default)]
pub(super) enum Link {
    #[default]
    NoSession,
    /// The leader is a stock manager.
    Unsupported,
    Up(Channel),
}

/// Clones share the connection.
#[derive(Clone, Default)]
pub(super) struct Tracker(pub(super) watch::Sender<Link>);

/// The leader's answer. The source is reserved until this is dropped.
pub(super) struct Turn {
    /// `None` for the registry, or if there is no source.
    pub(super) holder: Option<Holder>,
    /// See `Source::last_digest`.
    pub(super) last_digest: String,
    /// See `Source::standby_image_id`.
    pub(super) standby_image_id: String,
    call: Option<Streaming<Source>>,
}

/// Why the leader has not answered.
#[derive(Debug, thiserror::Error)]
pub(super) enum LocateError {
    #[error("waiting for a manager to say which node has the image")]
    NoLeader,
    #[error("{0}")]
    Refused(String),
}

impl Turn {
    /// The answer if there is nobody to ask.
    pub(super) fn alone() -> Self {
        Self {
            holder: None,
            last_digest: String::new(),
            standby_image_id: String::new(),
            call: None,
        }
    }

    /// Frees the source after the image has arrived.
    pub(super) fn finish(self) {
        if let Some(call) = self.call {
            tokio::spawn(async move {
                tokio::time::sleep(LINGER).await;
                drop(call);
            });
        }
    }
}

impl Tracker {
    /// Waits until a source is free. A new leader is asked again.
    pub(super) async fn locate(&self, request: &LocateRequest) -> Result<Turn, LocateError> {
        let mut links = self.0.subscribe();
        loop {
            let linked = links.wait_for(|link| !matches!(link, Link::NoSession));
            let link = match tokio::time::timeout(LEADER_WAIT_MAX, linked).await {
                Ok(Ok(link)) => link.clone(),
                _ => return Err(LocateError::NoLeader),
            };
            let Link::Up(channel) = link else { return Ok(Turn::alone()) };
            let ask = async {
                let mut call =
                    ImagesClient::new(channel).locate(request.clone()).await?.into_inner();
                let source = call.message().await?;
                Ok::<_, tonic::Status>(source.map(|it| Turn {
                    holder: it.holder,
                    last_digest: it.last_digest,
                    standby_image_id: it.standby_image_id,
                    call: Some(call),
                }))
            };
            let answer = tokio::select! {
                answer = ask => answer,
                // A former leader may keep the call open.
                _ = links.changed() => continue,
            };
            match answer {
                Ok(Some(turn)) => return Ok(turn),
                Err(status) if is_final(status.code()) => {
                    return Err(LocateError::Refused(status.message().to_owned()));
                }
                Ok(None) | Err(_) => tokio::time::sleep(RETRY).await,
            }
        }
    }
}

fn is_final(code: Code) -> bool {
    !matches!(code, Code::Unavailable | Code::Cancelled | Code::Unknown | Code::Internal)
}
