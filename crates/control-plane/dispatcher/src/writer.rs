//! Writes batches to the store, one transaction at a time. Everything that arrives during a transaction goes into the
//! next one.
//!
//! So a single write is never delayed, and under load the duration of a commit determines the batch size. A call is
//! answered only when its writes are committed, so an acknowledged status is not lost when the leader fails.

use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use swarm_store::Store;
use tokio::sync::{Notify, Semaphore, oneshot};

use crate::SessionError;
use crate::batch::Batch;
use crate::config::{CHANGES_PER_TRANSACTION_MAX, WRITES_WAITING_MAX};

/// The pause after a failed transaction while this manager still leads.
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// The queue of writes to the store.
#[derive(Debug)]
pub(crate) struct Writer {
    pending: Mutex<Pending>,
    added: Notify,
    admission: Semaphore,
}

#[derive(Debug, Default)]
struct Pending {
    /// Coalesced, so its size is bounded by the number of objects.
    batch: Batch,
    waiters: Vec<oneshot::Sender<()>>,
}

impl Writer {
    pub(crate) fn new() -> Self {
        Self {
            pending: Mutex::default(),
            added: Notify::new(),
            admission: Semaphore::new(WRITES_WAITING_MAX),
        }
    }

    /// Adds writes without waiting for the commit.
    pub(crate) fn queue(&self, add: impl FnOnce(&mut Batch)) {
        add(&mut self.pending().batch);
        self.added.notify_one();
    }

    /// Adds writes and waits until they are committed.
    pub(crate) async fn commit(&self, add: impl FnOnce(&mut Batch)) -> Result<(), SessionError> {
        let _permit = self.admission.acquire().await.map_err(|_| SessionError::Stopped)?;
        let (answer, committed) = oneshot::channel();
        {
            let mut pending = self.pending();
            add(&mut pending.batch);
            pending.waiters.push(answer);
        }
        self.added.notify_one();
        committed.await.map_err(|_| SessionError::Stopped)
    }

    /// Writes until the future is dropped. Only answers callers whose writes are committed; [`Writer::stop`] fails the
    /// others.
    pub(crate) async fn run(&self, store: &Store, applied_by: &str) {
        loop {
            self.added.notified().await;
            let Pending { mut batch, waiters } = std::mem::take(&mut *self.pending());
            while !batch.is_empty() {
                let part = batch.take(CHANGES_PER_TRANSACTION_MAX);
                let rest = loop {
                    match store.update(|transaction| part.apply(transaction, applied_by)).await {
                        Ok(rest) => break rest,
                        Err(error) => {
                            tracing::warn!(%error, "cannot write statuses, retrying");
                        }
                    }
                    tokio::time::sleep(RETRY_AFTER).await;
                };
                batch.put_back(rest);
            }
            for waiter in waiters {
                // The caller may have disconnected.
                let _ = waiter.send(());
            }
        }
    }

    /// Fails all pending and future calls.
    pub(crate) fn stop(&self) {
        self.admission.close();
        self.pending().waiters.clear();
    }

    // A panic inside `add` leaves at worst an incomplete batch, and agents report again.
    fn pending(&self) -> MutexGuard<'_, Pending> {
        self.pending.lock()
    }
}
