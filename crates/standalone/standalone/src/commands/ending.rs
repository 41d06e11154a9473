//! Graceful shutdown of a manager: it accepts no new requests and finishes the pending ones.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::{CancellationToken, WaitForCancellationFuture};
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

/// Whether the manager is shutting down, and the number of pending requests.
#[derive(Debug, Clone, Default)]
pub(super) struct Ending {
    begun: CancellationToken,
    unanswered: TaskTracker,
}

/// The latest request of a connection. It is pending until the connection closes or sends the next request.
#[derive(Debug, Default)]
pub(super) struct Current(Mutex<Option<TaskTrackerToken>>);

impl Ending {
    /// Starts the shutdown: connections accept no further requests.
    pub(super) fn begin(&self) {
        self.begun.cancel();
    }

    /// Waits until the shutdown starts.
    pub(super) fn begun(&self) -> WaitForCancellationFuture<'_> {
        self.begun.cancelled()
    }

    /// Records a new request on a connection. The shutdown waits for it if `is_counted` is set.
    pub(super) fn note(&self, current: &Current, is_counted: bool) {
        // Nothing can panic while the lock is held.
        let mut current = current.0.lock();
        *current = is_counted.then(|| self.unanswered.token());
    }

    /// Waits for the pending requests, until the time limit or another signal to stop.
    pub(super) async fn finish(&self, limit: Duration) {
        self.unanswered.close();
        if self.unanswered.is_empty() {
            return;
        }
        tracing::info!(requests = self.unanswered.len(), "Waiting for pending requests");
        let told_again = async {
            let signals = [SignalKind::terminate(), SignalKind::interrupt()].map(signal);
            match signals {
                [Ok(mut terminated), Ok(mut interrupted)] => tokio::select! {
                    _ = terminated.recv() => {}
                    _ = interrupted.recv() => {}
                },
                // Without signal handlers, only the time limit applies.
                _ => std::future::pending().await,
            }
        };
        tokio::select! {
            () = self.unanswered.wait() => {}
            () = told_again => {}
            () = tokio::time::sleep(limit) => {
                let requests = self.unanswered.len();
                tracing::warn!(requests, "Shutting down with unfinished requests");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_requests_that_end_are_waited_for() {
        let ending = Ending::default();
        let one = Current::default();
        let other = Current::default();
        let counts = [(&one, true), (&other, false), (&other, true), (&one, false)].map(
            |(connection, is_counted)| {
                ending.note(connection, is_counted);
                ending.unanswered.len()
            },
        );
        assert_eq!(counts, [1, 1, 2, 1]);
        drop(other);
        // The test would hang if a request were still pending.
        ending.finish(Duration::MAX).await;
    }
}
