//! Counts the store's changes, and lets a command wait until the leader of the swarm has heard of its change.
//!
//! The leader decides which build a service gets. A script that builds on one manager may deploy on another at once.

use std::time::Duration;

use tokio::sync::{Notify, watch};

use super::store::ImageStore;

/// A command on local images must work without a leader, so it waits no longer than a round trip with lost packets.
const REPORT_MAX: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(crate) struct Reports {
    revision: watch::Sender<u64>,
    /// The revision that the leader has confirmed, if a leader confirms any.
    confirmed: watch::Sender<Option<u64>>,
    awaited: Notify,
}

impl ImageStore {
    /// The store's revision, which grows after images or their names have changed.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.reports().revision.subscribe()
    }

    pub(crate) fn note_change(&self) {
        self.reports().revision.send_modify(|revision| *revision += 1);
    }

    /// Records the revision that the leader knows. With `None`, nobody waits for the leader.
    pub fn confirm_report(&self, revision: Option<u64>) {
        self.reports().confirmed.send_replace(revision);
    }

    /// Waits until the leader knows all changes so far, if it confirms this node's reports.
    pub async fn await_report(&self) {
        let Reports { revision, confirmed, awaited } = self.reports();
        let revision = *revision.borrow();
        awaited.notify_one();
        let mut confirmed = confirmed.subscribe();
        let known = confirmed.wait_for(|known| known.is_none_or(|known| known >= revision));
        let _ = tokio::time::timeout(REPORT_MAX, known).await;
    }

    /// Returns when a command waits for the next report.
    pub async fn report_awaited(&self) {
        self.reports().awaited.notified().await;
    }
}
