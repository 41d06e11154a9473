//! Tells the managers that this node is about to go away.

use std::time::Duration;

use swarm_proto::Channel;
use swarm_proto::absences::absences_client::AbsencesClient;
use swarm_proto::absences::{AnnounceRequest, Announcement};
use tokio::sync::watch;
use tonic::{Code, Status};
use tracing::warn;

/// How long an announcement may delay the daemon's end. It includes an election, or the wait for other nodes.
const DELIVERY_MAX: Duration = Duration::from_secs(5);

/// Hands announcements to the current session, or to the next one.
#[derive(Default)]
pub(crate) struct Announcer {
    wanted: watch::Sender<Announcement>,
    delivered: watch::Sender<Announcement>,
}

impl Announcer {
    /// Waits until a manager has the announcement. Gives up early if `last_error` says that no manager can be reached.
    pub(crate) async fn announce(
        &self,
        announcement: Announcement,
        mut last_error: watch::Receiver<String>,
    ) {
        self.wanted.send_replace(announcement);
        let mut delivered = self.delivered.subscribe();
        tokio::select! {
            biased;
            _ = delivered.wait_for(|delivered| *delivered == announcement) => return,
            _ = last_error.wait_for(|error| !error.is_empty()) => {}
            () = tokio::time::sleep(DELIVERY_MAX) => {}
        }
        warn!(?announcement, "no manager has confirmed this node's announcement");
    }

    pub(crate) fn is_shutting_down(&self) -> bool {
        matches!(*self.wanted.borrow(), Announcement::MachineShutsDown | Announcement::TasksStopped)
    }

    /// Whether the node has said its last word. Another session would make it ready again.
    pub(crate) fn is_final(&self) -> bool {
        let wanted = *self.wanted.borrow();
        wanted == Announcement::TasksStopped
            || (wanted == Announcement::DaemonRestarts && *self.delivered.borrow() == wanted)
    }

    /// Sends the announcements for the length of a session. A registration clears them, so each session repeats the
    /// latest.
    pub(crate) async fn deliver(&self, channel: Channel, session_id: &str) -> Result<(), Status> {
        let mut client = AbsencesClient::new(channel);
        let mut wanted = self.wanted.subscribe();
        wanted.mark_changed();
        while wanted.changed().await.is_ok() {
            let announcement = *wanted.borrow_and_update();
            if announcement == Announcement::Unspecified {
                continue;
            }
            let request = AnnounceRequest {
                session_id: session_id.to_owned(),
                announcement: announcement.into(),
            };
            // Stock managers and older ones of ours lack the service, and there is nothing more to tell them.
            if let Err(status) = client.announce(request).await
                && status.code() != Code::Unimplemented
            {
                return Err(status);
            }
            self.delivered.send_replace(announcement);
        }
        Ok(())
    }

    /// Notes that the session has ended. The managers close it themselves when they learn that the tasks have stopped,
    /// which may overtake their answer.
    pub(crate) fn session_ended(&self) {
        if *self.wanted.borrow() == Announcement::TasksStopped {
            self.delivered.send_replace(Announcement::TasksStopped);
        }
    }
}
