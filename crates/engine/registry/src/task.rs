//! Pulls for tasks: with the node's credential helpers, and without much delay if the node has an image already.

use std::time::Duration;

use swarm_base::error::{Error, Result};
use swarm_image::{Digest, Progress};

use super::failure::Failure;
use super::session::{Session, with_session};
use crate::auth::RegistryAuth;
use crate::client::RegistryClient;
use crate::pull::PullRequest;

/// How long a task that could start waits to learn whether its tag has moved. That takes three requests on up to two
/// connections, about two seconds from the other side of the world.
const CHECK_TIME_MAX: Duration = Duration::from_secs(4);

impl RegistryClient {
    /// Pulls the image of a task.
    pub async fn pull_for_task(&self, request: PullRequest) -> Result<()> {
        let pull = |request| async { self.pull(request, &Progress::discard()).await.map(drop) };
        self.with_task_credentials(&request, pull).await
    }

    /// Pulls the image of a task if its tag has moved since the node's image came from the registry. It does nothing for
    /// a digest, or for an image that was only built or loaded here. After an error the node's image is still there.
    pub async fn update_for_task(&self, request: PullRequest) -> Result<()> {
        let request = PullRequest { reference: request.reference.or_latest(), ..request };
        let own = self.images.registry_digests(&request.reference);
        if own.is_empty() || request.reference.digest().is_some() {
            return Ok(());
        }
        let check = self.with_task_credentials(&request, |request| self.look_up(request));
        let Ok(checked) = tokio::time::timeout(CHECK_TIME_MAX, check).await else {
            let seconds = CHECK_TIME_MAX.as_secs();
            return Err(Error::system(format!("the registry did not answer in {seconds} seconds")));
        };
        let (digest, accepted) = checked?;
        if !own.contains(&digest) {
            self.pull(accepted, &Progress::discard()).await?;
        }
        Ok(())
    }

    /// Returns the digest that a tag has now, and the request, whose credentials have worked.
    async fn look_up(&self, request: PullRequest) -> Result<(Digest, PullRequest)> {
        let config = self.config();
        let digest = with_session(&config, &request.reference, &request.auth, digest).await?;
        Ok((digest, request))
    }

    /// Runs `work`. If the task has no credentials, or it fails with them, it gets those of the registry's helper.
    async fn with_task_credentials<T, F: Future<Output = Result<T>>>(
        &self,
        request: &PullRequest,
        work: impl Fn(PullRequest) -> F,
    ) -> Result<T> {
        let config = self.config();
        let domain = request.reference.domain();
        let Some(helper) = config.helpers.iter().rfind(|helper| helper.domain == domain) else {
            return work(request.clone()).await;
        };
        let mut own_failure = None;
        if request.auth != RegistryAuth::Anonymous {
            match work(request.clone()).await {
                Ok(done) => return Ok(done),
                Err(failure) => own_failure = Some(failure),
            }
        }
        let helper_failure = match helper.credentials().await {
            Ok(auth) => return work(PullRequest { auth, ..request.clone() }).await,
            Err(failure) => failure,
        };
        tracing::warn!(registry = domain, error = %helper_failure, "a credential helper failed");
        // The image may be public.
        let outcome = match own_failure {
            None => work(request.clone()).await,
            Some(failure) => Err(failure),
        };
        outcome
            .map_err(|failure| Error::new(failure.class(), format!("{failure}; {helper_failure}")))
    }
}

async fn digest(session: Session) -> std::result::Result<Digest, Failure> {
    match session.digest().await? {
        Some(digest) => Ok(digest),
        None => Ok(session.manifest(None).await?.digest),
    }
}
