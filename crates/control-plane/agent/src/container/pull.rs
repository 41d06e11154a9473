//! Pulls a task's image with the task's registry credentials, or with those of the node's credential helper.
//!
//! An image that the node already has is used whatever its registry does; see `docs/decisions/0003`.
//! Concurrent tasks with the same image share one pull and its result.

use std::collections::HashMap;
use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared, WeakShared};
use parking_lot::Mutex;
use swarm_base::error::Error;
use swarm_image::Reference;
use swarm_registry::{PullRequest, RegistryClient, parse_auth};

use crate::controller::ControllerError;

/// A pull. It stops when nobody waits for it any more. All waiting tasks share its error.
type Pull = BoxFuture<'static, Result<(), Arc<Error>>>;

/// The pulls of a node's tasks. Clones share them.
#[derive(Clone)]
pub(crate) struct Pulls {
    pub(super) registries: RegistryClient,
    running: Running,
}

/// The running pulls.
#[derive(Clone, Default)]
struct Running(Arc<Mutex<HashMap<Key, WeakShared<Pull>>>>);

/// A reference and credentials.
type Key = (String, String);

impl Pulls {
    pub(crate) fn new(registries: RegistryClient) -> Self {
        Self { registries, running: Running::default() }
    }

    /// Pulls `reference`. `auth` is the encoded `X-Registry-Auth` from the service's creation, or empty.
    pub(crate) async fn pull(&self, reference: &str, auth: &str) -> Result<(), ControllerError> {
        let request = request(reference, auth).map_err(|error| failed(reference, &error))?;
        let registries = self.registries.clone();
        let pull = async move { registries.pull_for_task(request).await.map_err(Arc::new) };
        let pulled = self.running.join(reference, auth, pull.boxed()).await;
        pulled.map_err(|error| failed(reference, &error))
    }

    /// Brings the node's image up to date with its registry, if the registry allows that.
    pub(crate) async fn update(&self, reference: &str, auth: &str) {
        // The reference may be the ID of an image.
        let Ok(request) = request(reference, auth) else { return };
        let registries = self.registries.clone();
        let update = async move { registries.update_for_task(request).await.map_err(Arc::new) };
        if let Err(error) = self.running.join(reference, auth, update.boxed()).await {
            tracing::warn!(
                image = reference,
                error = error.to_string(),
                "the task uses the node's image, which may be outdated"
            );
        }
    }
}

impl Running {
    /// Returns the running pull for the same image and credentials, or starts this one.
    fn join(&self, reference: &str, auth: &str, pull: Pull) -> Shared<Pull> {
        // The map is consistent even after a panic.
        let mut running = self.0.lock();
        running.retain(|_, pull| pull.upgrade().is_some());
        let key = (reference.to_owned(), auth.to_owned());
        if let Some(pull) = running.get(&key).and_then(WeakShared::upgrade) {
            return pull;
        }
        let pull = pull.shared();
        running.extend(pull.downgrade().map(|weak| (key, weak)));
        pull
    }
}

fn request(reference: &str, auth: &str) -> Result<PullRequest, Error> {
    let reference = Reference::parse(reference)?;
    Ok(PullRequest { reference, platform: None, auth: parse_auth(auth)? })
}

/// Docker's message for a missing image, with the reason why it could not be pulled.
fn failed(reference: &str, error: &impl std::fmt::Display) -> ControllerError {
    ControllerError::Fatal(format!("No such image: {reference} ({error})"))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::sync::Notify;

    use super::*;

    #[tokio::test]
    async fn concurrent_tasks_share_a_pull() {
        let running = Running::default();
        let started = Arc::new(AtomicUsize::new(0));
        let go = Notify::new();
        let go = Arc::new(go);
        let pull = |reference: &str, auth: &str| {
            let started = started.clone();
            let go = go.clone();
            let pull = async move {
                started.fetch_add(1, Ordering::Relaxed);
                go.notified().await;
                Err(Arc::new(Error::not_found("gone")))
            };
            tokio::spawn(running.join(reference, auth, pull.boxed()))
        };
        let same = [pull("web", ""), pull("web", "")];
        let others = [pull("web", "somebody"), pull("db", "")];
        while started.load(Ordering::Relaxed) < 3 {
            tokio::task::yield_now().await;
        }
        go.notify_waiters();
        for pull in same.into_iter().chain(others) {
            let error = pull.await.expect("no panic").expect_err("the pull fails");
            assert_eq!(error.to_string(), "gone");
        }
        assert_eq!(started.load(Ordering::Relaxed), 3);

        // A finished or cancelled pull is not shared.
        let cancelled = pull("web", "");
        while started.load(Ordering::Relaxed) < 4 {
            tokio::task::yield_now().await;
        }
        cancelled.abort();
        assert!(cancelled.await.is_err());
        let again = pull("web", "");
        while started.load(Ordering::Relaxed) < 5 {
            tokio::task::yield_now().await;
        }
        go.notify_waiters();
        assert!(again.await.expect("no panic").is_err());
    }
}
