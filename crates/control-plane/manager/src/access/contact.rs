//! Follows whether this manager's tables are current.

use std::time::{Duration, Instant};

use swarm_raft::RaftNode;
use tokio::sync::watch;

/// The pause between two attempts to catch up with a leader.
const RETRY: Duration = Duration::from_millis(100);

/// A manager's contact with its leader.
#[derive(Debug, Clone, Copy)]
pub(super) enum Contact {
    /// The tables come from the disk, and may be of any age.
    Never,
    Present,
    LostAt(Instant),
}

impl Contact {
    pub(super) fn time_without_leader(self) -> Option<Duration> {
        match self {
            Self::Never => None,
            Self::Present => Some(Duration::ZERO),
            Self::LostAt(at) => Some(at.elapsed()),
        }
    }
}

/// Runs until the Raft member stops.
pub(super) async fn follow(raft: &RaftNode, contact: &watch::Sender<Contact>) {
    let mut status = raft.watch();
    while status.wait_for(|now| now.leader.is_some()).await.is_ok() {
        // A manager that returns knows its leader before it knows which users were removed.
        if !matches!(raft.read_index().await, Ok(Ok(_))) {
            tokio::time::sleep(RETRY).await;
            continue;
        }
        contact.send_replace(Contact::Present);
        let _ = status.wait_for(|now| now.leader.is_none() || now.is_stuck).await;
        contact.send_replace(Contact::LostAt(Instant::now()));
    }
}
