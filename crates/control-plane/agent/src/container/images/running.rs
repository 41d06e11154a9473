//! The fetches that are under way. Concurrent tasks with the same image share one, with its progress and its result.

use std::collections::HashMap;
use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared, WeakShared};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::progress::Shown;
use super::sources::{FetchError, Fetched};
use crate::remarks::Remarks;

/// A fetch. It stops when nobody waits for it any more.
type Fetch = BoxFuture<'static, Result<Fetched, FetchError>>;

/// What is fetched.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) enum Key {
    /// An image that no registry has, by its ID.
    Local(String),
    Named {
        reference: String,
        auth: String,
    },
}

struct Entry {
    fetch: WeakShared<Fetch>,
    progress: watch::Receiver<String>,
}

/// Clones share the fetches.
#[derive(Clone, Default)]
pub(super) struct Running(Arc<Mutex<HashMap<Key, Entry>>>);

impl Running {
    /// Waits for the running fetch with this key, or starts one. Its progress goes to `remarks`.
    pub(super) async fn join(
        &self,
        key: Key,
        remarks: &Remarks,
        start: impl FnOnce(Shown) -> Fetch,
    ) -> Result<Fetched, FetchError> {
        let (mut fetch, mut progress) = self.find_or_start(key, start);
        progress.mark_changed();
        loop {
            tokio::select! {
                outcome = &mut fetch => {
                    remarks.progress("");
                    return outcome;
                }
                Ok(()) = progress.changed() => remarks.progress(progress.borrow_and_update().clone()),
            }
        }
    }

    fn find_or_start(
        &self,
        key: Key,
        start: impl FnOnce(Shown) -> Fetch,
    ) -> (Shared<Fetch>, watch::Receiver<String>) {
        let mut running = self.0.lock();
        running.retain(|_, entry| entry.fetch.upgrade().is_some());
        if let Some(entry) = running.get(&key)
            && let Some(fetch) = entry.fetch.upgrade()
        {
            return (fetch, entry.progress.clone());
        }
        let (sender, progress) = watch::channel(String::new());
        let fetch = start(Shown(sender)).shared();
        running.extend(
            fetch.downgrade().map(|fetch| (key, Entry { fetch, progress: progress.clone() })),
        );
        (fetch, progress)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::sync::Notify;

    use super::*;

    #[tokio::test]
    async fn concurrent_tasks_share_a_fetch() {
        let running = Running::default();
        let started = Arc::new(AtomicUsize::new(0));
        let go = Arc::new(Notify::new());
        let fetch = |reference: &str, auth: &str| {
            let started = started.clone();
            let go = go.clone();
            let running = running.clone();
            let key = Key::Named { reference: reference.to_owned(), auth: auth.to_owned() };
            let fetch = async move {
                started.fetch_add(1, Ordering::Relaxed);
                go.notified().await;
                Err(FetchError::Failed("gone".to_owned()))
            };
            tokio::spawn(
                async move { running.join(key, &Remarks::default(), |_| fetch.boxed()).await },
            )
        };
        let same = [fetch("web", ""), fetch("web", "")];
        let others = [fetch("web", "somebody"), fetch("db", "")];
        while started.load(Ordering::Relaxed) < 3 {
            tokio::task::yield_now().await;
        }
        go.notify_waiters();
        for fetch in same.into_iter().chain(others) {
            let error = fetch.await.expect("no panic").expect_err("the fetch fails");
            assert_eq!(error.to_string(), "gone");
        }
        assert_eq!(started.load(Ordering::Relaxed), 3);

        // A finished or cancelled fetch is not shared.
        let cancelled = fetch("web", "");
        while started.load(Ordering::Relaxed) < 4 {
            tokio::task::yield_now().await;
        }
        cancelled.abort();
        assert!(cancelled.await.is_err());
        let again = fetch("web", "");
        while started.load(Ordering::Relaxed) < 5 {
            tokio::task::yield_now().await;
        }
        go.notify_waiters();
        assert!(again.await.expect("no panic").is_err());
    }
}
